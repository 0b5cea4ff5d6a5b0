import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Stores the rollbacks that an actor owes (W155). Each change joins the actor's next record, which must
/// also have the rollback's history entry.
///
/// Only the history shows a rollback that failed before format version 8.
struct RollbackLedger {
    typealias Node = WorkflowCore.Node

    struct State {
        /// The changes that the state store may lack, by ID.
        fileprivate var changes: [UInt64: OwedItems.Change] = [:]
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var rollbacks: Rollbacks { Rollbacks(in: shared.core.history) }

    var items: OwedItems {
        OwedItems(
            storage: host.storage, count: shared.core.record.owedRollbackCount, changes: shared.ledger.changes
        )
    }

    /// Stores the rollbacks at `nodes` as owed, or replaces their errors.
    func owe(_ nodes: [Node], because failure: FailureRecord) {
        let builder: OwedRollbackBuilder = builder
        for (node, work) in zip(nodes, rollbacks.work(of: nodes)) {
            store(builder.build(node, as: work, failure: failure, at: host.now.rawValue))
        }
    }

    private var builder: OwedRollbackBuilder {
        let lineage: RunLineage = shared.core.record.lineage
        return OwedRollbackBuilder(
            history: shared.core.history, lineage: lineage, runName: host.runName(lineage))
    }

    private func store(_ owed: OwedRollback) {
        if !contains(owed.id) {
            if shared.core.record.owedRollbackCount == 0 {
                host.addToCommit([.put(.attention, id: Self.attentionID, AttentionReason.itemValue)])
            }
            shared.core.countOwedRollback(owed.id)
        }
        write(.put(owed.encoded()), as: owed.id)
    }

    /// Fails pending rollbacks without another attempt, so that they become owed.
    func abandon(_ references: [RollbackReference], because reason: String) {
        let nodes: [Node] = references.compactMap(rollbacks.node).filter(rollbacks.isPending)
        let failure = FailureRecord(type: Self.abandonedType, message: reason)
        // A rollback that is already owed keeps its own error.
        owe(nodes.filter { !owes($0) }, because: failure)
        for node in nodes { set(node, to: .failed(failure, timedOut: false)) }
    }

    /// Makes the rollbacks that a loop has pruned owed, because the loop is being compensated (W282).
    func owe(_ pruned: PrunedRollbacks, at node: Node) {
        let reference: RollbackReference = rollbacks.reference(to: node)
        let loop = HistoryPath(reference.operation.components.dropLast())
        let count: String = (pruned.hasMore ? "more than " : "") + "\(pruned.operations.count)"
        let reason: String = """
            loop "\(loop)" has pruned the rollbacks of \(count) of its operations; reverse the operations of \
            its pruned iterations by hand
            """
        abandon([reference], because: reason)
        host.logger.error("\(host.address) failed to roll back: \(reason) (see `apus runs owed`)")
    }

    /// Removes the owed lists of pruned rollbacks whose loops a recovery or a rewind keeps (W282).
    func withdraw(_ lists: [RollbackReference]) {
        for list in lists { settle(list.id) }
    }

    /// Ends the background retries of a rollback that the code no longer has. It stays owed.
    func endDeferral(of node: Node) {
        guard case .rollback(_, _, let log, _)? = shared.core.history.recordedOperation(at: node) else {
            return
        }
        var failure: FailureRecord =
            log.lastError ?? FailureRecord(type: Self.abandonedType, message: "no attempt has ended")
        failure.message += "; it is no longer retried, because the replay did not reach its code"
        owe([node], because: failure)
        set(node, to: .failed(failure, timedOut: false))
    }

    /// Ends the retry of owed rollbacks that the code cannot replay, and adds `reason` to their errors. An
    /// ended run's deferred rollbacks also show it, but stay deferred, so that a deploy can repair them.
    func failRetry(of ids: Set<UInt64>, because reason: String) {
        let history: WorkflowCore = shared.core.history
        for node in history.rollbacks(under: .root) where ids.contains(rollbacks.reference(to: node).id) {
            let failure: FailureRecord = replayFailure(of: node, because: reason)
            owe([node], because: failure)
            set(node, to: .failed(failure, timedOut: false))
        }
        guard shared.core.record.hasWorkflowEnded else { return }
        for node in history.deferredRollbacks(under: .root) {
            owe([node], because: replayFailure(of: node, because: reason))
        }
    }

    private func replayFailure(of node: Node, because reason: String) -> FailureRecord {
        var failure = FailureRecord(type: Self.abandonedType, message: "no attempt has ended")
        if case .rollback(_, _, let log, _)? = shared.core.history.recordedOperation(at: node) {
            failure = log.lastFailure ?? failure
        }
        failure.message += "; the last retry could not replay the run: \(reason)"
        return failure
    }

    /// Makes the failed and deferred rollbacks among `references` pending. They stay owed until they succeed.
    func reopen(_ references: [RollbackReference]) {
        for node in references.compactMap(rollbacks.node) {
            guard
                case .rollback(let status, let attempts, _, _)? =
                    shared.core.history.recordedOperation(at: node), status.isOwed
            else { continue }
            set(node, to: .retrying(at: host.now.rawValue, interruptions: attempts))
        }
    }

    /// Records that an operator has reversed an operation by other means.
    func resolve(_ reference: RollbackReference, noting decision: String) {
        settle(reference.id)
        guard let node = rollbacks.node(of: reference) else { return }
        let note = FailureRecord(type: "Resolved", message: decision)
        set(node, to: .completed(value: Payload.null.bytes), noting: note)
    }

    /// Records that an operator has reversed the effect of a step, so that only its commit remains (W158).
    func confirmEffect(at node: Node, noting decision: String) {
        guard case .rollback(_, let attempts, _, _)? = shared.core.history.recordedOperation(at: node) else {
            return
        }
        let note = FailureRecord(type: FailureRecord.reversedByHand, message: decision)
        set(node, to: .retrying(at: host.now.rawValue, interruptions: attempts), noting: note)
        if owes(node) { owe([node], because: note) }
    }

    /// Records that an operator lets rollbacks send their expired keys again.
    func renewKeys(of nodes: [Node], noting decision: String) {
        let note = FailureRecord(type: FailureRecord.recovered, message: decision)
        for node in nodes {
            let now: Timestamp = host.now
            guard let entry = RollbackKeyAge.renew(node, noting: note, at: now, in: &shared.core) else {
                continue
            }
            host.addToCommit([TurnOperation(entry)])
            owe([node], because: note)
        }
    }

    /// Whether an earlier execution of an operation is owed. Only `--abandon` repeats such an operation.
    func owesRollback(of operation: HistoryPath) -> Bool {
        guard shared.core.record.owedRollbackCount > 0 else { return false }
        do {
            return try items.work().contains { $0.rollback.operation == operation }
        } catch {
            // The discarded activation writes nothing more, so the result has no effect.
            host.report(.readFailed)
            return false
        }
    }

    func owes(_ node: Node) -> Bool { contains(rollbacks.reference(to: node).id) }

    /// Removes a rollback that has succeeded, if it is owed.
    func settle(at node: Node) {
        if let id = shared.core.history.sequence(of: node) { settle(id) }
    }

    /// Stores the rollbacks that failed before format version 8, while the history still has them.
    func adoptEarlierFailures() {
        guard host.replayCheck == nil else { return }
        for owed in builder.buildFailed(except: contains) { store(owed) }
    }

    /// Returns the facts that identify the operation of a rollback at its provider.
    func identify(_ node: Node) -> PrunedRollbacks {
        var identified = PrunedRollbacks()
        guard let entry = shared.core.history.parent(of: node).flatMap(shared.core.history.entry) else {
            return identified
        }
        if case .pruned(let pruned) = entry.operation { return pruned }
        identified.append(builder.identify(entry))
        return identified
    }

    /// Leaves a trace of the rollbacks that are deleted with their actor: the owed ones, and the pending ones
    /// of a run that has not ended.
    func logDestruction(_ plan: RunPlan?) {
        func log(_ operations: [PrunedRollbacks.Operation], _ level: Logger.Level, _ circumstance: String) {
            for operation in operations {
                let key: String = operation.idempotencyKey.map { " (idempotency key \($0))" } ?? ""
                let target: String = operation.to.map { " (sent to \($0))" } ?? ""
                let subject: String = "the rollback of \"\(operation.path)\"\(key)\(target)"
                host.logger.log(level: level, "\(host.address) was destroyed \(circumstance) \(subject)")
            }
        }
        func operations(of references: [RollbackReference]?) -> [PrunedRollbacks.Operation] {
            (references ?? []).compactMap(rollbacks.node).flatMap { identify($0).operations }
        }
        var logged: Set<UInt64> = []
        do {
            try items.scan { owed in
                log(owed.operations, .error, "while it owed")
                logged.insert(owed.id)
                return .more
            }
        } catch {
            host.logger.error("\(host.address) was destroyed with unreadable owed rollbacks: \(error)")
        }
        log(operations(of: plan?.owed.filter { !logged.contains($0.id) }), .error, "while it owed")
        log(operations(of: plan?.abandoned.filter { !logged.contains($0.id) }), .error, "before it finished")
        log(operations(of: plan?.unreversed), .notice, "during its run, which discards")
    }

    private static let abandonedType: String = "Abandoned"
    private static let attentionID: [UInt8] = AttentionReason.owedRollback.itemID

    private func settle(_ id: UInt64) {
        guard contains(id) else { return }
        shared.core.countSettledRollback()
        write(.deleted, as: id)
        if shared.core.record.owedRollbackCount == 0 {
            host.addToCommit([.delete(.attention, id: Self.attentionID)])
        }
    }

    private func set(_ node: Node, to state: RollbackStatus, noting note: FailureRecord? = nil) {
        let entry = shared.core.setRollback(node, to: state, noting: note, at: host.now)
        if let entry { host.addToCommit([TurnOperation(entry)]) }
    }

    private func contains(_ id: UInt64) -> Bool {
        guard id <= shared.core.record.lastOwedRollback else { return false }
        do {
            return try items.contains(id)
        } catch {
            // The discarded activation writes nothing more, so the result has no effect.
            host.report(.readFailed)
            return false
        }
    }

    private func write(_ change: OwedItems.Change, as id: UInt64) {
        let itemID: [UInt8] = TurnOperation.itemID(id)
        switch change {
        case .put(let value): host.addToCommit([.put(.owedRollback, id: itemID, value)])
        case .deleted: host.addToCommit([.delete(.owedRollback, id: itemID)])
        }
        shared.ledger.changes[id] = change
        host.afterRecordsAreApplied {
            // The change can still be pending, or have a successor, so look before releasing it.
            guard shared.ledger.changes[id] == change, (try? items.storedState(of: id)) == change else {
                return
            }
            shared.ledger.changes[id] = nil
        }
    }
}

extension HistoryOperation {
    /// The JSON that a step, a turn or a call has returned.
    var recordedResult: [UInt8]? {
        switch self {
        case .step(.completed(let value), _, _, _), .step(.uncommitted(let value, _), _, _, _),
            .step(.commitPending(let value, _), _, _, _), .turn(.completed(let value)):
            return value
        case .call(_, _, .answered(let reply)):
            guard case .success(.output(let output))? = try? ReplyRecord.decode(reply) else { return nil }
            return output.bytes
        default: return nil
        }
    }
}
