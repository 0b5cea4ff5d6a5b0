import CApusTraps

/// Detects a thread that is filling the memory. The kernel gives no warning before it kills the process, so
/// the evidence must be collected while the memory grows.
struct MemoryGrowth {
    /// The growth within one call of user code that counts as evidence.
    private static let thresholdBytes: UInt64 = 32 << 20
    /// How long the evidence is valid after the growth has stopped, in microseconds.
    static let validityMicros: UInt64 = 300_000

    private var start: (process: apus_memory_use, threadFaults: UInt64)?
    private var peakBytes: UInt64 = 0

    /// Takes a sample; the first one is the baseline. Returns true if the process has grown since the last
    /// sample and by `thresholdBytes` in total, and the thread caused most of the page faults.
    mutating func isCaused(by thread: UnsafePointer<apus_actor_thread>, _ process: apus_memory_use) -> Bool {
        guard process.resident_bytes > peakBytes else { return false }
        peakBytes = process.resident_bytes
        let faults = apus_memory_use_of(thread).page_faults
        let start = start ?? (process, faults)
        self.start = start
        let hasGrownEnough = peakBytes >= start.process.resident_bytes + Self.thresholdBytes
        guard hasGrownEnough, faults > start.threadFaults else { return false }
        let threadFaults = faults - start.threadFaults
        let processFaults = process.page_faults &- start.process.page_faults
        return 2 * threadFaults > processFaults
    }
}
