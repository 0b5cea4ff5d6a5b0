import CApusTraps

/// Detects a thread that is filling the memory. The kernel gives no warning before it kills the process, so
/// the evidence must be collected while the memory grows.
struct MemoryGrowth {
    /// The growth within one call of user code that counts as evidence.
    private static let thresholdBytes: UInt64 = 32 << 20
    /// How long the evidence is valid after the growth has stopped, in microseconds.
    static let validityMicros: UInt64 = 1_000_000

    private var start: (process: apus_memory_use, threadFaults: UInt64)?

    /// Returns true each time the process has grown by `thresholdBytes`, if the thread caused most of the
    /// page faults in that time.
    mutating func isCaused(by thread: UnsafePointer<apus_guest_thread>, _ process: apus_memory_use) -> Bool {
        if let start, process.resident_bytes < start.process.resident_bytes + Self.thresholdBytes {
            return false
        }
        let faults = apus_memory_use_of(thread).page_faults
        defer { start = (process, faults) }
        guard let start, faults > start.threadFaults else { return false }
        return 2 * (faults - start.threadFaults) > process.page_faults &- start.process.page_faults
    }
}
