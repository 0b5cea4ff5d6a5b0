import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

extension DescribedActor {
    func owedItems() throws -> OwedItems {
        if let actor = liveActor { return actor.run.ledger.items }
        return OwedItems(storage: storage, count: try runRecord()?.owedRollbackCount ?? 0)
    }

    /// Also returns the rollbacks that failed before format version 8, which only the history may contain.
    fileprivate func owedItems(including history: WorkflowCore, _ lineage: RunLineage) throws -> OwedItems {
        let name: [UInt8] = LiveActor.runName(store.identity, address, id, lineage)
        var items: OwedItems = try owedItems()
        let builder = OwedRollbackBuilder(history: history, lineage: lineage, runName: name)
        items.include(try builder.buildFailed(except: items.contains))
        return items
    }

    /// Returns the first owed rollbacks of each message, by the message's first number.
    func owedRollbacks(of messages: Set<UInt64>) throws -> [UInt64: [ListOwedRollbacks.Rollback]] {
        var found: [UInt64: [ListOwedRollbacks.Rollback]] = [:]
        guard !messages.isEmpty, let record = try runRecord() else { return found }
        try owedItems(including: history(of: record), record.lineage).scan { owed in
            for number in messages.intersection(owed.work.messages)
            where found[number, default: []].count < PlanText.listedMax {
                found[number, default: []].append(ListOwedRollbacks.Rollback(summaryOf: owed))
            }
            return .more
        }
        return found
    }

    /// Returns the history for a plan or a report. A large one may lack the values of finished work.
    func history(of record: RunRecord) throws -> WorkflowCore {
        if let live = liveActor?.run.history, live.entryCount > 0 || !record.status.hasEnded { return live }
        var history: WorkflowCore = record.emptyHistory
        history.restore(all: try StoredHistory(in: storage, record.lineage).entries)
        return history
    }
}

extension ListOwedRollbacks: ActorReader {
    private static let countMax: Int = 1_000
    private static let bytesMax: Int = 1 << 20

    func read(_ actor: DescribedActor) throws -> Output {
        var page = Output()
        guard let record = try actor.runRecord() else { return page }
        let history: WorkflowCore = try actor.history(of: record)
        let rollbacks = Rollbacks(in: history)
        var byteCount: Int = 0
        try actor.owedItems(including: history, record.lineage).scan(after: after) { owed in
            page.more = page.rollbacks.count >= Self.countMax || byteCount >= Self.bytesMax
            if page.more { return .stop }
            var document = Rollback(summaryOf: owed)
            document.input = owed.input.map(JSONValue.encoded)
            document.result = owed.result.map(JSONValue.encoded)
            document.canRetry = rollbacks.canRetry(owed.work.rollback)
            if let node = rollbacks.node(of: owed.work.rollback), rollbacks.isPending(node),
                case .rollback(_, _, let log, _)? = history.recordedOperation(at: node)
            {
                var failure: FailureRecord = log.lastError ?? owed.failure
                if failure.type == FailureRecord.reversedByHand {
                    failure.message += "; do not reverse the operation again"
                    if record.status == .paused {
                        failure.message += ", but resume the run to finish the rollback"
                    }
                } else if failure.type != FailureRecord.expiredKey {
                    failure.message +=
                        "; the rollback is being retried, so pause the run before you finish it by hand"
                    let isOfMessage: Bool =
                        rollbacks.isOfConsumer(owed.work.rollback)
                        || SkippedIterations(in: history).contains(node)
                    if isOfMessage, !record.hasWorkflowEnded, !record.isReversingAllWork {
                        failure.message += """
                            ; the queue's other messages wait until the rollback succeeds, or you use \
                            `runs fail` or `runs complete`
                            """
                    }
                }
                document.error = failure.document()
            } else if !document.hasExpiredKey,
                rollbacks.node(of: owed.work.rollback).map(rollbacks.isDeferred) == true
            {
                document.isDeferred = true
                // A run that has ended continues these retries, and cannot be paused.
                document.error.message += """
                    ; the rollback is retried in the background, so a reversal by hand can double it; first \
                    stop the retries with `runs resolve --id \(owed.id)`, and check that none has succeeded
                    """
            }
            page.rollbacks.append(document)
            byteCount += owed.encoded().count
            return .more
        }
        return page
    }
}

extension ListOwedRollbacks.Rollback {
    fileprivate init(summaryOf owed: OwedRollback) {
        self.init()
        id = owed.id
        operation = owed.work.rollback.operation.description
        idempotencyKey = owed.idempotencyKey
        to = owed.target
        error = owed.failure.document()
        failedAt = owed.failedAt.instant
    }
}
