import ApusBase

@testable import ApusReplicationCore

// Accessors that only tests need.

extension Replica {
    /// Processes an event and returns the effects to perform. `now` is a monotonic time in microseconds.
    mutating func handle(_ event: ReplicaEvent, now: UInt64) -> [ReplicaEffect] {
        var effects: [ReplicaEffect] = []
        handle(event, now: now, &effects)
        return effects
    }
}
