import Apus
import ApusBase
import ApusProtocol

/// A placeholder instance for an actor whose user code must not run. It preserves the stored state and
/// supports destruction.
final class ParkedInstance: ActorInstance {
    /// The placeholder that a new actor uses until its real instance is created.
    static let uncreated: ParkedInstance = ParkedInstance(state: [], refusal: .codeTrapped)

    static let deletionDetail: String = "deleted without calling onDestroy, because its code cannot run"

    let encodedState: [UInt8]
    let unreadPaths: [String] = []
    /// The error for operations that need user code.
    private let rejection: ActorError

    init(state: [UInt8], refusal: ActorError) {
        encodedState = state
        self.rejection = refusal
    }

    func create(input: [UInt8]?, now: Timestamp, caller: RequestContext?) throws -> TurnEffects {
        throw rejection
    }
    func restore(state: [UInt8]?) {}
    func wake(now: Timestamp) -> TurnEffects { TurnEffects() }
    func sleep(now: Timestamp) -> TurnEffects { TurnEffects() }

    func destroy(now: Timestamp, caller: RequestContext?) -> TurnEffects {
        var effects = TurnEffects()
        effects.destroysActor = true
        return effects
    }

    func handleFailure(_ failure: RunFailure, now: Timestamp) -> TurnEffects { TurnEffects() }
    func handleCancellation(_ cancellation: RunCancellation, now: Timestamp) -> TurnEffects { TurnEffects() }

    func perform(
        _ action: String, input: [UInt8], origin: InputOrigin, now: Timestamp, scheduledAt: Timestamp?,
        caller: RequestContext?
    ) throws -> (output: [UInt8], effects: TurnEffects?) { throw rejection }

    @concurrent func perform(
        _ action: String, input: [UInt8], _ driver: any ActionDriver
    ) async throws -> [UInt8] { throw rejection }

    @concurrent func respond(to request: RawRequest, _ driver: any ActionDriver) async throws {
        throw rejection
    }

    @concurrent func run(_ driver: any RunDriver) async throws -> [UInt8] { throw RunClosed() }
}
