extension HostSettings {
    /// The most freed memory that the allocator may keep for reuse, however many cores the machine has.
    var retainedBytesMax: Int { (memoryBytesMax ?? .max) / 4 }

    /// Sets `memoryBytesMax`, and lowers the limits on steps, actors and records that would not fit into it.
    /// Set `shards` first.
    package mutating func fit(memoryBytes: Int) {
        memoryBytesMax = memoryBytes
        // Budget a quarter of the memory each for running steps and in-memory actors, and leave one spare.
        let share = memoryBytes / 4
        let bytesPerRunningStep = 32 << 10
        let bytesPerActor = 8 << 10
        runningStepsMax = min(runningStepsMax, max(1, share / bytesPerRunningStep))
        liveActorsMax = min(liveActorsMax, max(1, share / bytesPerActor / shards))
        // Records get half of the remaining quarter, and outboxes half of the rest.
        backlogBytesMax = min(backlogBytesMax, share / 2)
        outboxMemoryBytesMax = min(outboxMemoryBytesMax, share / 4)
    }
}
