import Apus
import ApusBase
import ApusWorkflowCore

/// Collects from a history the facts that an operator needs to reverse an operation by hand.
struct OwedRollbackBuilder {
    let history: WorkflowCore
    let lineage: RunLineage
    let runName: [UInt8]

    /// Describes the failed rollbacks that only the history has.
    func buildFailed(except isStored: (_ id: UInt64) throws -> Bool) rethrows -> [OwedRollback] {
        let rollbacks = Rollbacks(in: history)
        let nodes: [WorkflowCore.Node] = try rollbacks.failed(except: isStored)
        return zip(nodes, rollbacks.work(of: nodes)).compactMap { node, work in
            guard let entry = history.entry(at: node),
                case .failed(let failure, _)? = entry.operation.rollbackStatus?.stored
            else { return nil }
            return build(node, as: work, failure: failure, at: entry.recordedAt)
        }
    }

    func build(
        _ node: WorkflowCore.Node, as work: OwedWork, failure: FailureRecord, at time: UInt64
    ) -> OwedRollback {
        let isReversed: Bool = Rollbacks(in: history).hasReversedEffect(node)
        var owed = OwedRollback(work, failure: isReversed ? failure.ofRollbackCommit() : failure, at: time)
        guard let parent = history.parent(of: node), let entry = history.entry(at: parent) else {
            return owed
        }
        owed.input = entry.operation.recordedInput
        owed.result = entry.operation.recordedResult
        if case .pruned(let pruned) = entry.operation {
            owed.input = try? PayloadCoding.encode(pruned.operations)
        }
        let operation: PrunedRollbacks.Operation = identify(entry)
        owed.idempotencyKey = operation.idempotencyKey
        owed.target = operation.to
        return owed
    }

    func identify(_ entry: HistoryEntry) -> PrunedRollbacks.Operation {
        var key: String?
        var target: String?
        switch entry.operation {
        case .step:
            key = entry.idempotencyKey(run: lineage.stepKeySeed(runName: runName, sequence: entry.sequence))
        case .call(let sent, _, _), .send(let sent): target = sent.target
        default: break
        }
        return PrunedRollbacks.Operation(path: entry.path.description, idempotencyKey: key, to: target)
    }
}

extension OwedRollback {
    /// The operation that is owed, or the listed operations of a loop that has pruned their rollbacks.
    var operations: [PrunedRollbacks.Operation] {
        if work.rollback.isPruned, let input,
            let listed = try? PayloadCoding.decode([PrunedRollbacks.Operation].self, from: input)
        {
            return listed
        }
        let path: String = work.rollback.operation.description
        return [PrunedRollbacks.Operation(path: path, idempotencyKey: idempotencyKey, to: target)]
    }
}
