import CApusTraps

/// Detects a thread that is filling the memory. The kernel gives no warning before it kills the process, so
/// the evidence must be collected while the memory grows.
struct MemoryGrowth {
    /// The growth within one call of user code that counts as evidence.
    private static let thresholdBytes: UInt64 = 32 << 20
    /// How long the evidence is valid after the growth has stopped, in microseconds.
    static let validityMicros: UInt64 = 300_000

    /// The counters of the process and of the watched thread at one time.
    private struct Sample {
        let process: apus_memory_use
        let thread: apus_memory_use

        /// Whether the process has grown by `thresholdBytes`, and the thread caused most of the page faults.
        func blamesThread(since baseline: Sample) -> Bool {
            let hasGrownEnough = process.resident_bytes >= baseline.process.resident_bytes + thresholdBytes
            guard hasGrownEnough, thread.page_faults > baseline.thread.page_faults else { return false }
            let threadFaults = thread.page_faults - baseline.thread.page_faults
            let processFaults = process.page_faults &- baseline.process.page_faults
            return 2 * threadFaults > processFaults
        }
    }

    private var baseline: Sample?
    private var peakBytes: UInt64 = 0

    /// Takes a sample if the process has reached a new peak, and returns whether it blames the thread. The
    /// first sample is the baseline.
    mutating func isCaused(by thread: UnsafePointer<apus_actor_thread>, _ process: apus_memory_use) -> Bool {
        guard process.resident_bytes > peakBytes else { return false }
        peakBytes = process.resident_bytes
        let sample = Sample(process: process, thread: apus_memory_use_of(thread))
        if let baseline { return sample.blamesThread(since: baseline) }
        baseline = sample
        return false
    }
}
