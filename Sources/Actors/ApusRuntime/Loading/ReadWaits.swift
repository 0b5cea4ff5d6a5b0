import ApusBase

/// Measures the time during which at least one asynchronous read is in progress.
struct ReadWaits {
    /// Bounds an extension, because the reads of an actor's other code must not keep hung code alive.
    private static let extensionMax: Duration = .seconds(300)
    /// Extensions are rounded up to this unit, so that a read in progress cannot keep a timer firing.
    private static let extensionUnitMicros: Int64 = 10_000

    private var pendingCount: Int = 0
    private var lastChange: UInt64 = 0
    private var earlierMicros: UInt64 = 0

    /// Returns the time to add to a timeout during which the actor's code has waited for reads.
    static func timeoutExtension(for waited: Duration) -> Duration {
        let micros = Int64(clamping: min(waited, extensionMax).wholeMicroseconds)
        let unitCount = (micros + extensionUnitMicros - 1) / extensionUnitMicros
        return .microseconds(unitCount * extensionUnitMicros)
    }

    /// Returns the total time, including the reads in progress.
    func micros(at time: Timestamp) -> UInt64 {
        guard pendingCount > 0, time.rawValue > lastChange else { return earlierMicros }
        return earlierMicros + time.rawValue - lastChange
    }

    mutating func begin(at time: Timestamp) { changeCount(by: 1, at: time) }
    mutating func end(at time: Timestamp) { changeCount(by: -1, at: time) }

    private mutating func changeCount(by difference: Int, at time: Timestamp) {
        earlierMicros = micros(at: time)
        lastChange = time.rawValue
        pendingCount += difference
    }
}

extension ActorParts {
    /// Returns how long the actor's code has waited for its database and its blobs.
    func readWaitTime(_ host: any PartHost) -> Duration {
        // Page reads are measured in real time, which must not move the deadlines of a virtual clock.
        let pageMicros = host.settings.runningClock == nil ? 0 : database.pages.readMicros
        return .microseconds(pageMicros + blobs.readWaits.micros(at: host.now))
    }
}
