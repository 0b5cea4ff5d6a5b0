import ApusBase

/// Parking and quarantine, which stop all of an actor's code from running.
extension RunCore {
    /// The number of strikes within `strikeWindow` at which an actor is quarantined.
    package static let strikesMax = 3
    private static let strikeWindow = Duration.seconds(3_600)

    /// Records that the actor's code trapped or blocked a thread.
    /// - Returns: whether the actor has reached the strike limit.
    package mutating func addStrike(_ reason: String, at time: Timestamp) -> Bool {
        record.strikes.removeAll { Timestamp(rawValue: $0.time) + Self.strikeWindow < time }
        record.strikes.append(Strike(time: time.rawValue, reason: reason))
        // Cap the list, because decoding rejects a longer one and many branches can trap at once.
        if record.strikes.count > Strike.countMax { record.strikes.removeFirst() }
        isChanged = true
        return record.strikes.count >= Self.strikesMax
    }

    /// Prevents the actor's code from running until `unpark` is called.
    package mutating func park(_ parking: Parking) {
        record.parking = parking
        isChanged = true
    }

    /// Unparks the actor, clears its strikes and schedules a replay, in which a stalled run rechecks its code
    /// against its history.
    package mutating func unpark() {
        record.parking = nil
        record.strikes = []
        isChanged = true
        scheduleReplay()
    }

    /// Replaces the run record when the actor is restored or destroyed.
    package mutating func replaceRecord(by other: RunRecord) {
        record = other
        isChanged = true
    }
}
