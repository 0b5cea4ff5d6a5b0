/// The invariants that a host enforces. A test can disable one to verify that the violation is detected.
package struct HostRules: OptionSet, Hashable, Sendable {
    package let rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }

    /// R17: replies, side effects and results wait until the records that they depend on are committed.
    package static let outputGate = Self(rawValue: 1 << 0)
    /// R17: a message to another actor is sent only after its record is committed.
    package static let outboxAfterCommit = Self(rawValue: 1 << 1)
    /// W60: a new owner restores the delivery position of each incoming message stream.
    package static let inboxPositions = Self(rawValue: 1 << 2)
    /// A13: an actor restores its deduplication entries when it wakes.
    package static let restoresDeduplication = Self(rawValue: 1 << 3)
    /// W30: a timer never fires early.
    package static let noEarlyTimers = Self(rawValue: 1 << 4)
    /// W10: a step whose result is recorded is not performed again.
    package static let recordedSteps = Self(rawValue: 1 << 5)
    /// W31: a message is removed from its queue in the same record that consumes it.
    package static let atomicDequeue = Self(rawValue: 1 << 6)
    /// W30: a partition's new owner restores the wake timers of its actors.
    package static let wakesDueActors = Self(rawValue: 1 << 7)
    /// D43: the host's wall clock follows jumps of the system clock at a limited rate.
    package static let steadyTime = Self(rawValue: 1 << 8)
    /// I21: an actor is quarantined after its code has trapped or blocked a thread three times.
    package static let quarantinesFaults = Self(rawValue: 1 << 9)

    package static let all = Self(rawValue: .max)
}
