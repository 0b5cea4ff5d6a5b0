import ApusBase
import ApusExecutor

/// The in-memory entry for one actor address: the actor, its lifecycle and its queue of waiting work.
///
/// Each activation has its own slot, so code that outlives an activation cannot affect the next one. A vacant
/// slot exists only while requests wait for an actor that is not in memory.
final class ActorSlot: OpenEntry {
    let address: ActorAddress
    let exitMark: ExitMark
    let queue = WaitQueue()
    var lifecycle: Lifecycle
    /// The actor in this slot. It retains the slot, and `ActorDirectory` breaks the cycle when the activation
    /// ends.
    var actor: LiveActor?
    /// The slot's index in `LiveActors`.
    var openSetIndex: Int?
    var load = LoadMeter()

    init(_ address: ActorAddress, _ lifecycle: Lifecycle = .unloaded(.enabled)) {
        self.address = address
        exitMark = address.exitMark
        self.lifecycle = lifecycle
    }
}
