import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// The interface of the actor that all parts use. A part that needs more refines this protocol.
protocol PartHost: AnyObject {
    var address: ActorAddress { get }
    /// The actor's ID, or `ActorID.partition` until its creation record is written.
    var id: ActorID { get }
    var kind: any ActorKindDefinition { get }
    var settings: HostSettings { get }
    var logger: Logger { get }
    var now: Timestamp { get }
    /// The size and format checks for this actor's records, including the current format version.
    var admission: RecordAdmission { get }
    /// Whether the actor can accept work. It is false once the actor is being unloaded or its node is
    /// stopping.
    var isActive: Bool { get }
    var storage: any ActorStorage { get }
    /// The partition's loader, or nil if the host has no partition.
    var loader: ActorLoader? { get }
    /// How long the actor's code has waited for stored data in this activation. Timeouts exclude it (D282).
    var readWaitTime: Duration { get }
    /// Whether a node that stores the actor has less free disk space than its reserve.
    var isLowOnDisk: Bool { get }
    /// The actor's remote steps, whose streams and blobs outlast an activation.
    var jobs: [JobRecord] { get }
    /// Whether the host will repeat a stored call or a firing, whose records must therefore not expire
    /// (A213).
    func isUnfinished(_ request: RequestIdentityID) -> Bool
    /// Returns the keys of the stored calls that await the reply to a message.
    func storedCalls(awaiting message: UInt64) -> [RequestIdentityID]

    /// Writes a record that also contains the pending operations, and calls `then` when it is committed. If
    /// the epoch ends first, `then` is never called.
    func record(_ operations: [TurnOperation], _ then: @escaping () -> Void)
    /// Adds pending operations, which are written with the next record.
    func addToCommit(_ operations: [TurnOperation])
    /// The size of the pending operations.
    var pendingByteCount: Int { get }
    /// Calls `then` once all records written so far are committed (R17). It is not called if the epoch ends
    /// first.
    func whenCommitted(_ then: @escaping () -> Void)
    /// Calls `then` once the state store has applied the records that the current job writes. It is not
    /// called if the epoch ends first.
    func afterRecordsAreApplied(_ then: @escaping () -> Void)
    /// Replies to a read-only request, once the state that it read is committed.
    func replyToRead(_ request: ShardRequest, with result: Result<ActorReply, ActorError>)

    /// Resets the actor's idle time, which postpones hibernation.
    func touch()
    /// Restarts the retention period, because an action starts or ends (A211).
    func markUsedByAction()
    /// Sets the actor's timer after a change to the `deadline` of a part.
    func deadlinesChanged()
    /// Calls `body` in a later round of the shard, between turns.
    func scheduleNextRound(_ body: @escaping () -> Void)
    /// Increments a metric.
    func increment(_ counter: WritableKeyPath<HostCounters, UInt64>, by amount: UInt64)
}

extension PartHost {
    var isLowOnDisk: Bool { false }
    var loader: ActorLoader? { nil }
    var readWaitTime: Duration { .zero }

    func isUnfinished(_ request: RequestIdentityID) -> Bool { false }
    func storedCalls(awaiting message: UInt64) -> [RequestIdentityID] { [] }
    func markUsedByAction() {}
    func increment(_ counter: WritableKeyPath<HostCounters, UInt64>) { increment(counter, by: 1) }

    /// Logs a probable mistake in the actor's code.
    func warn(_ message: String) {
        logger.log(level: settings.workflowWarningLevel, "\(address): \(message)")
    }

    /// Logs a probable mistake in the actor's code, once for each kind and subject.
    func warnOnce(about subject: String, _ message: @autoclosure () -> String) {
        let isFirst: Bool = kind.stateCoding.markReported(path: "\(subject) in \(address.kind.name)")
        if isFirst { warn(message()) }
    }

    /// Writes operations that need not be atomic, starting a new record whenever the pending size limit is
    /// exceeded.
    func recordInBatches(_ operations: [TurnOperation]) {
        for operation in operations {
            addToCommit([operation])
            flushIfOverLimit()
        }
    }

    /// Writes a record only if there are operations, and calls `then` after the commit.
    func recordIfAny(_ operations: [TurnOperation], _ then: @escaping () -> Void) {
        if operations.isEmpty {
            whenCommitted(then)
        } else {
            record(operations, then)
        }
    }

    func flushIfOverLimit() {
        if pendingByteCount > ActorCommit.pendingBytesMax { record([]) {} }
    }
}

/// The interface of the actor for parts that run turns or apply their effects.
protocol TurnHost: PartHost {
    var instance: any ActorInstance { get }
    var turns: TurnRunner { get }
    /// The position of the partition's last record.
    var logPosition: LogPosition { get }
    /// Whether new messages are rejected because the run has ended and would never receive them.
    var rejectsMessages: Bool { get throws(ActorError) }
    /// The target of a message with which the actor exceeded the outbox limit, or nil if the outbox has room.
    var overflowTarget: ActorAddress? { get }
    /// Whether code has destroyed the actor, which remains only for its rollbacks.
    var isBeingDestroyed: Bool { get }

    /// Throws if the actor would have to remain for its rollbacks, and the format version cannot store that.
    /// Also throws while an irreversible step other than `operation` is unsettled, and if `onFailure`
    /// would delete the rollbacks that the failure may need.
    func admitDestruction(by operation: WorkflowCore.Node?, at site: TurnSite) throws(ActorError)
    /// Runs synchronous user code. Until it returns, all other work of the actor waits.
    func runUserCode<Value>(_ place: TurnSite, _ body: () throws -> Value) rethrows -> Value

    /// Shows the previous turn's state to the conditions that the run awaits (W130).
    func turnWillBegin()
    /// Reports that the input of an action or a message was decoded and accepted.
    func didAcceptInput(of request: ShardRequest)
    /// Throws if the partition's outbox has no room for the messages.
    func checkRoom(for messages: [ActorMessage]) throws(ActorError)
    /// Writes a turn and `extra` as one record, and calls `then` when it is committed.
    func record(_ turn: RecordableTurn, also extra: [TurnOperation], _ then: @escaping () -> Void)
}
