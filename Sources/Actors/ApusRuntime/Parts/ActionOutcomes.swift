import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import Logging

/// Decides and stores the outcomes of asynchronous actions, streaming actions and `onRequest` (A11).
///
/// An action's first change stores `actor.action_interrupted` as the outcome of its request, and only the
/// action's answer replaces it. A retry therefore never starts an action that has made a change.
final class ActionOutcomes {
    /// The error that ends an action, and the operations that store it. Without operations, a retry is new.
    struct Failure {
        var error: ActorError
        var operations: [TurnOperation] = []
    }

    private let deduplication: DeduplicationPart
    /// Whether storage may have turns that a release up to 0.11 recorded for its retries.
    var mayHaveStoredTurns: Bool = false

    init(_ deduplication: DeduplicationPart) { self.deduplication = deduplication }

    /// Returns the operations that store an interruption. Write them in the same record as a change.
    func mark(_ action: RunningAction, _ host: any PartHost) -> [TurnOperation] {
        guard let identity = action.identity, !action.hasCompleteResponse else { return [] }
        return deduplication.storeOutcome(identity, .result(.failure(action.interruption())), host)
    }

    func store(
        _ result: Result<ActorReply, ActorError>, of action: RunningAction, _ host: any PartHost
    ) -> [TurnOperation] {
        guard action.identity != nil else { return [] }
        return deduplication.storeOutcome(action.requests[0].request, .result(result), host)
    }

    /// Classifies an error that the action's code has thrown as its answer or as an interruption.
    func failure(of action: RunningAction, throwing cause: any Error, _ host: any TurnHost) -> Failure {
        var error: ActorError = host.turns.publicError(cause, of: action.subject)
        let isOwnError: Bool = cause is ActorError || cause.actorErrorCause != nil
        guard isOwnError, error.isAnswer, !action.hasResponded else {
            return failure(of: action, interruptedBy: error, host)
        }
        if action.mustFinish { error.followsChange = true }
        return Failure(error: error, operations: store(.failure(error), of: action, host))
    }

    func failure(of action: RunningAction, interruptedBy cause: ActorError, _ host: any PartHost) -> Failure {
        guard action.mustFinish else { return Failure(error: cause) }
        let error: ActorError = action.interruption(by: cause.typedCode)
        return Failure(error: error, operations: store(.failure(error), of: action, host))
    }

    /// Whether a request has a stored outcome. It is also true after a failed read.
    func exists(for request: RequestIdentityID, _ host: any PartHost) -> Bool {
        do {
            try convertStoredTurns(host)
            return try deduplication.lookUp(request, host) != .new
        } catch {
            return true
        }
    }

    // MARK: Turns that earlier releases stored

    /// Converts the stored turns if they could belong to `request`. Call it before the request is looked up.
    func convertStoredTurns(for request: ActorRequest, _ host: any PartHost) throws(ActorError) {
        guard mayHaveStoredTurns, request.identity != nil else { return }
        switch request.operation {
        case .action(let name, _) where !host.kind.queries.contains(name): try convertStoredTurns(host)
        case .http: try convertStoredTurns(host)
        default: break
        }
    }

    /// Replaces each request's stored turns with an interruption.
    private func convertStoredTurns(_ host: any PartHost) throws(ActorError) {
        guard mayHaveStoredTurns else { return }
        let requests: [StoredTurns]
        do {
            requests = try StoredTurns.grouping(in: host.storage)
        } catch {
            host.logger.error("cannot read the stored turns of the actions of \(host.address): \(error)")
            throw .hostFailure(error)
        }
        for turns in requests {
            let deletions: [TurnOperation] = turns.ids.map { .delete(.actionTurn, id: $0) }
            host.recordInBatches(try mark(turns, host) + deletions)
        }
        mayHaveStoredTurns = false
        if !requests.isEmpty { host.record([]) {} }
    }

    /// Returns the operations that store an interruption for the stored calls that have such turns. The
    /// tombstone itself rejects a client's retry.
    func marksForTombstone(_ host: any PartHost) -> [TurnOperation] {
        // A failed read must not prevent the deletion of a damaged actor.
        guard mayHaveStoredTurns, let requests = try? StoredTurns.grouping(in: host.storage) else {
            return []
        }
        let calls: [StoredTurns] = requests.filter { host.isUnfinished($0.request) }
        return calls.flatMap { (try? mark($0, host)) ?? [] }
    }

    private func mark(_ turns: StoredTurns, _ host: any PartHost) throws(ActorError) -> [TurnOperation] {
        let canBeRetried: Bool = !turns.hasExpired(at: host.now) || host.isUnfinished(turns.request)
        guard canBeRetried, try deduplication.lookUp(turns.request, host) == .new else { return [] }
        let error: ActorError = .actionInterrupted("the action", by: nil, changeCount: turns.ids.count)
        return deduplication.storeOutcome(turns.request, .result(.failure(error)), host)
    }
}

/// The turns that a release up to 0.11 has stored for one request.
struct StoredTurns {
    let request: RequestIdentityID
    private(set) var ids: [[UInt8]] = []
    /// The time of the newest turn, or `.max` if a turn cannot be read.
    private var newestTime: UInt64 = 0

    private init(of request: RequestIdentityID) { self.request = request }

    /// Groups the items of the space `actionTurn`, and skips those that name no request.
    static func grouping(_ items: [StoredItem]) -> [StoredTurns] {
        var groups: [StoredTurns] = []
        for item in items { add(item, to: &groups) }
        return groups
    }

    /// Reads the items in batches, because each can have a result of several MiB.
    static func grouping(in storage: any ActorStorage) throws -> [StoredTurns] {
        var groups: [StoredTurns] = []
        try storage.forEachItem(in: .actionTurn) { item in
            add(item, to: &groups)
            return .more
        }
        return groups
    }

    private static func add(_ item: StoredItem, to groups: inout [StoredTurns]) {
        guard let request = try? ActionTurn.request(inID: item.id) else { return }
        if groups.last?.request != request { groups.append(StoredTurns(of: request)) }
        groups[groups.count - 1].add(item)
    }

    private mutating func add(_ item: StoredItem) {
        ids.append(item.id)
        let turn: ActionTurn? = try? ActionTurn.decode(item.body)
        newestTime = max(newestTime, turn?.committedAt ?? .max)
    }

    func hasExpired(at now: Timestamp) -> Bool {
        now.rawValue > newestTime && now.rawValue - newestTime > DeduplicationCore.retentionMicros
    }
}
