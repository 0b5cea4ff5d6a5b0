import CApusVFS

/// Measures how long one thread has waited for state stores: for their files, and for their locks. The time
/// limits of turns and SQL statements exclude this time (D232).
package struct ReadClock {
    /// The calling thread's clock. Any thread may read it until the calling thread exits.
    package static var current: ReadClock { ReadClock(address: apus_read_clock_current()) }

    package let address: UnsafeRawPointer

    package init(address: UnsafeRawPointer) { self.address = address }

    /// The total time in microseconds, including a wait in progress.
    package var micros: UInt64 { apus_read_clock_micros(address) }
    /// The duration of the wait in progress, in microseconds; 0 if there is none.
    package var pendingMicros: UInt64 { apus_read_clock_pending_micros(address) }
}
