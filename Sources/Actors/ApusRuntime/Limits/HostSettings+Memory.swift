import Apus

extension HostSettings {
    /// The most freed memory that the allocator may keep for reuse, however many cores the machine has.
    var retainedBytesMax: Int { (memoryBytesMax ?? .max) / 4 }

    /// The size limit of a history that is sent as one document. Building it takes several times its size.
    var unpagedHistoryBytesMax: Int { max(16 << 20, (memoryBytesMax ?? .max) / 16) }

    /// Lowers a kind's `historyBytesMax`, so that the node can load every history that it has recorded.
    func fitting(_ options: ActorOptions) -> ActorOptions {
        guard let memoryBytesMax else { return options }
        var fitted: ActorOptions = options
        fitted.historyBytesMax = min(options.historyBytesMax, memoryBytesMax / 4)
        return fitted
    }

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
