import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage

/// The stored turns of an actor's unfinished asynchronous actions, which a retried request does not execute
/// again (A13).
final class RecordedTurns {
    /// The turns by request ID and then by turn ID. Nil until an action with an identity starts.
    private var turns: [[UInt8]: [[UInt8]: ActionTurn]]?
    /// The requests whose turns were read from storage, so that other code may have committed them.
    private var loadedRequests: Set<[UInt8]> = []
    /// Whether an earlier activation, which can have run another program, may have left turns.
    var mayHaveEarlierTurns: Bool = false

    /// Loads the turns, and deletes those of requests that can no longer be retried.
    func load(_ host: any PartHost) throws {
        guard turns == nil else { return }
        var loaded: [[UInt8]: [[UInt8]: ActionTurn]] = [:]
        for item in try host.storage.items(in: .actionTurn) {
            let turn = try ActionTurn.decode(item.body)
            let request: [UInt8] = try ActionTurn.request(inID: item.id)
            if Self.hasExpired(turn, host), !host.isUnfinished(try RequestIdentityID.decode(request)) {
                host.recordInBatches([.delete(.actionTurn, id: item.id)])
            } else {
                loaded[request, default: [:]][item.id] = turn
            }
        }
        turns = loaded
        loadedRequests = Set(loaded.keys)
    }

    func wasLoaded(_ request: RequestIdentityID) -> Bool { loadedRequests.contains(request.encoded) }

    /// Warns if the request that a synchronous action is about to execute has committed turns. The action
    /// still executes, because it can be idempotent, or complete the work of those turns.
    func warnIfCommitted(
        by request: RequestIdentityID?, beforeSynchronous action: String, _ host: any PartHost
    ) {
        guard mayHaveEarlierTurns, let request, !host.kind.queries.contains(action) else { return }
        // A failed read must not fail an action that needs no turns.
        try? load(host)
        mayHaveEarlierTurns = !loadedRequests.isEmpty
        guard wasLoaded(request), let stored = turns?[request.encoded] else { return }
        let isKeyReused: Bool =
            stored.values.contains { Self.hasExpired($0, host) } && !host.isUnfinished(request)
        if isKeyReused { return }
        host.warn(
            """
            a retry of action \(action) executes synchronously, but has already committed turns as an \
            asynchronous action; their changes stay in effect, so check the actor for repeated changes
            """)
    }

    /// Returns the names of a request's turns that its current attempt has not reached.
    func names(of request: RequestIdentityID?, notIn reached: ActionProgress.Names) -> [ActionTurn.Name] {
        guard let request, let stored = turns?[request.encoded] else { return [] }
        let ids: [[UInt8]] = stored.keys.sorted { $0.lexicographicallyPrecedes($1) }
        return ids.compactMap { try? ActionTurn.name(inID: $0) }.filter { !reached.contains($0) }
    }

    func turn(_ name: ActionTurn.Name, of request: RequestIdentityID) -> ActionTurn? {
        turns?[request.encoded]?[ActionTurn.id(request, name)]
    }

    /// Returns the outcomes of the waits that a request has recorded.
    func waits(of request: RequestIdentityID?) throws -> RecordedWaits {
        var waits = RecordedWaits()
        guard let request, let stored = turns?[request.encoded] else { return waits }
        for (id, turn) in stored where !turn.waits.isEmpty {
            waits.add(turn.waits, of: try ActionTurn.name(inID: id))
        }
        return waits
    }

    /// Adds a turn, and returns the operation that stores it.
    func add(_ turn: ActionTurn, named name: ActionTurn.Name, to request: RequestIdentityID) -> TurnOperation
    {
        let id: [UInt8] = ActionTurn.id(request, name)
        turns?[request.encoded, default: [:]][id] = turn
        return .put(.actionTurn, id: id, turn.encoded())
    }

    /// Returns the operations that remove the waits that timed out from a request's turns.
    func removeTimeouts(of request: RequestIdentityID?) -> [TurnOperation] {
        guard let request, let stored = turns?[request.encoded] else { return [] }
        var operations: [TurnOperation] = []
        for (id, turn) in stored.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            var changed: ActionTurn = turn
            changed.waits.removeAll { !$0.wasMet }
            guard changed != turn else { continue }
            turns?[request.encoded]?[id] = changed
            operations.append(.put(.actionTurn, id: id, changed.encoded()))
        }
        return operations
    }

    /// Returns the operations that delete a request's turns.
    func delete(of request: RequestIdentityID?) -> [TurnOperation] {
        guard let request, turns?.removeValue(forKey: request.encoded) != nil else { return [] }
        loadedRequests.remove(request.encoded)
        let range = ActionTurn.range(of: request)
        return [.deleteRange(.actionTurn, from: range.from, through: range.through)]
    }

    /// Returns the operations that delete a request's expired turns, so that its idempotency key can be
    /// reused. Unexpired turns are kept. They come from an earlier attempt of the same request that did not
    /// reserve the key, because it was forwarded or ran before format version 3.
    func deleteExpired(of request: RequestIdentityID?, _ host: any PartHost) -> [TurnOperation] {
        guard let request, let stored = turns?[request.encoded],
            stored.values.contains(where: { Self.hasExpired($0, host) })
        else { return [] }
        return delete(of: request)
    }

    private static func hasExpired(_ turn: ActionTurn, _ host: any PartHost) -> Bool {
        turn.committedAt &+ DeduplicationCore.retentionMicros < host.now.rawValue
    }
}
