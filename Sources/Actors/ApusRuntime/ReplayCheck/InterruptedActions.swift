import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage

/// An actor's unfinished calls and firings whose turns a release up to 0.11 has stored. This release fails
/// them with `actor.action_interrupted`. A client's request is omitted, because its action is not stored.
struct InterruptedActions {
    private var names: Set<String> = []

    /// Skips unreadable data, which must not end the check of the other actors.
    init(of actor: ActorID, in file: StateStoreCopy) {
        let turns: [StoredTurns] = StoredTurns.grouping(
            (try? file.items(of: actor, space: .actionTurn)) ?? [])
        names = Set(turns.compactMap { try? Self.action(of: $0.request, to: actor, in: file) })
    }

    private static func action(
        of request: RequestIdentityID, to actor: ActorID, in file: StateStoreCopy
    ) throws -> String? {
        if let (_, number) = request.numbers(after: RequestIdentityID.firingKeyPrefix) {
            let table = try ScheduleTable(file.items(of: actor, space: .schedule))
            return table.firings.first { $0.number == number && $0.outcome == .running }?.action
        }
        guard let (source, number) = request.numbers(after: RequestIdentityID.callKeyPrefix) else {
            return nil
        }
        let id: [UInt8] = InboxPosition.id(ofCall: number, from: source)
        guard let item = try file.items(of: .partition, space: .call, from: id, through: id).first,
            case .call(let action, _) = try ActorMessage.decode(item.body).content
        else { return nil }
        return action
    }

    /// Reports the actions that do not start again in `kind`.
    func findings(in kind: any ActorKindDefinition) -> [DeployFinding] {
        let failing: Set<String> = Set(names.map(kind.storedNames.action)).subtracting(kind.idempotentActions)
        return failing.sorted().map { name in
            DeployFinding(
                """
                an unfinished call or firing of action "\(name)" has committed turns, and will fail with \
                actor.action_interrupted
                """, .undecided(name), advice: "let it finish before you upgrade")
        }
    }
}
