import Apus
import ApusBase
import ApusProtocol

/// One feature of an actor in memory, such as its queues or its schedules.
///
/// A part keeps its state private and stores no reference to its actor. Each method receives the actor as a
/// `PartHost`, so there is no retain cycle, and a test can pass a fake host. All requirements except
/// `expiryBlocker` have defaults.
protocol ActorPart: AnyObject {
    /// Loads the part's state when the actor is activated. Not called for a new actor.
    func restore(_ host: any PartHost) throws

    // A turn calls `byteCount`, `check` and `apply` only if `TurnEffects.concernsParts` is true.

    /// Returns an upper bound on the number of bytes that `apply` adds to the turn's record.
    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int
    /// Throws if the part cannot apply the effects of a turn. Must not change any state.
    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError)
    /// Applies effects that all parts have checked, and adds the operations that store them to `turn`.
    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost)

    /// The next time at which the actor must be woken for this part. It is stored with the part's next
    /// operations, so it survives hibernation and failover.
    var wakeTime: Timestamp? { get }
    /// The time at which `timerFired` must be called. Call `PartHost.deadlinesChanged` after changing it.
    var deadline: Timestamp? { get }
    /// Called when the deadline of any part has passed, which may be before this part's deadline.
    func timerFired(at time: Timestamp, _ host: any PartHost)
    /// Whether hibernation would interrupt work of the part.
    func isBusy(at time: Timestamp) -> Bool

    /// Returns the unfinished work that the actor's expiry would delete. The result must not depend on
    /// whether the actor is in memory, and its cost must not grow with the actor's data (A211).
    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker?

    /// Fails the part's open requests. Called when the actor is destroyed or moved, or when its node stops.
    func stop(with error: ActorError, _ host: any PartHost)
    /// Drops work in progress at the end of the partition's epoch. Nothing more can be recorded.
    func epochEnded()
}

extension ActorPart {
    func restore(_ host: any PartHost) throws {}
    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int { 0 }
    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError) {}
    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {}
    var wakeTime: Timestamp? { nil }
    var deadline: Timestamp? { nil }
    func timerFired(at time: Timestamp, _ host: any PartHost) {}
    func isBusy(at time: Timestamp) -> Bool { false }
    func stop(with error: ActorError, _ host: any PartHost) {}
    func epochEnded() {}
}
