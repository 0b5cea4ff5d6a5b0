import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage

/// The actions of an actor's unfinished calls and firings that have committed turns. A client's request is
/// omitted, because the name of its action is not stored.
struct InterruptedActions {
    private var names: Set<String> = []

    /// Skips unreadable data, which must not end the check of the other actors.
    init(of actor: ActorID, in file: StateStoreCopy) {
        let turns: [StoredItem] = (try? file.items(of: actor, space: .actionTurn)) ?? []
        let requests: Set<[UInt8]> = Set(turns.compactMap { try? ActionTurn.request(inID: $0.id) })
        names = Set(requests.compactMap { try? Self.action(of: .decode($0), to: actor, in: file) })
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

    /// Reports the actions that are synchronous in `kind`, whose retries therefore ignore those turns.
    func findings(in kind: any ActorKindDefinition) -> [DeployFinding] {
        names.map(kind.storedNames.action).sorted().compactMap { name in
            let isAsynchronous: Bool = kind.asyncActions.contains(name) || kind.streamActions.contains(name)
            guard kind.actions.contains(name), !isAsynchronous, !kind.queries.contains(name) else {
                return nil
            }
            return DeployFinding(
                """
                action "\(name)" is synchronous, but an unfinished call or firing has committed turns, whose \
                changes its retry can repeat
                """, .undecided(name), advice: "keep it an `AsyncAction` with the same turns")
        }
    }
}
