import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// The effects of a turn, ready to be recorded.
struct RecordableTurn {
    var operations: [TurnOperation] = []
    var broadcasts: [(event: String, payload: [UInt8])] = []
    /// The decisions to write to the audit log after the commit.
    var decisions: [(text: String, person: String)] = []
    /// Messages to other actors. They are numbered when the turn is recorded.
    var posts: [OutgoingPost] = []
    /// The connection changes to deliver to clients after the commit.
    var connections: [ConnectionChange] = []
    var changesState: Bool = false
    var hasMessages = false
    var hasSchedules = false
    /// Whether the turn has added stream changes to the pending operations.
    var changesStreams = false
    var destroysActor = false
    /// Whether a client has requested the destruction, which therefore waits for no rollback.
    var isDeletedByClient: Bool = false
    /// The operation of the run to which the turn belongs, if any.
    var operation: WorkflowCore.Node?
    /// Whether the turn was read-only.
    var isQuery = false

    var isEmpty: Bool {
        operations.isEmpty && broadcasts.isEmpty && posts.isEmpty && connections.isEmpty && !changesStreams
            && !destroysActor
    }

    /// Combines two consecutive turns for one record.
    func followed(by next: RecordableTurn) -> RecordableTurn {
        var both = self
        both.operations += next.operations
        both.decisions += next.decisions
        both.broadcasts += next.broadcasts
        both.posts += next.posts
        both.connections += next.connections
        both.changesState = changesState || next.changesState
        both.hasMessages = hasMessages || next.hasMessages
        both.hasSchedules = hasSchedules || next.hasSchedules
        both.changesStreams = changesStreams || next.changesStreams
        both.destroysActor = destroysActor || next.destroysActor
        return both
    }
}

/// Runs the turns of an actor atomically (W20), and converts their errors.
///
/// All turns take this path: actions, hooks, the turns of runs and the commit turns of steps.
struct TurnRunner {
    private let parts: ActorParts
    private let host: any TurnHost

    init(_ parts: ActorParts, _ host: any TurnHost) {
        self.parts = parts
        self.host = host
    }

    /// Runs a turn and applies its effects in memory. The caller must record the returned turn.
    ///
    /// If the code throws or an `ActorPart` rejects an effect, the state and the database are rolled back.
    /// - Parameters:
    ///   - trace: The trace context of the operation that started the turn.
    ///   - operation: The run's turn, step or rollback to which the turn belongs.
    ///   - others: The number of bytes that the caller adds to the record, excluding the returned value.
    ///   - mayExceedOutboxLimit: Whether to accept the turn's messages even if the outbox or one of the
    ///     actor's queues is full. Pass true if the turn cannot be retried.
    ///   - body: Runs the user code, and returns its result and effects. The effects are nil for a read-only
    ///     turn. It does not own the shard, so read the time and other shard state before the call.
    func perform<Value>(
        _ place: TurnSite, in trace: TraceContext? = nil, of operation: WorkflowCore.Node? = nil,
        others: Int = 0, mayExceedOutboxLimit: Bool = false,
        _ body: () throws -> (Value, TurnEffects?)
    ) throws -> (value: Value, turn: RecordableTurn) {
        host.turnWillBegin()
        // The request or the firing of any other action is itself marked as a use.
        if place.isAction, !parts.schedules.isFiringDeclaration { host.markUsedByAction() }
        let database = parts.database.connection
        let before = host.instance.encodedState
        var change: [UInt8]?
        do {
            database.begin(at: host.now)
            let followsDestruction: Bool = host.isBeingDestroyed
            let (value, effects) = try host.runUserCode(place) {
                let result = try parts.traces.perform(place, in: trace, host) {
                    try followsDestruction ? Self.afterDestruction(body) : body()
                }
                change = try database.endTransaction(committing: result.1 != nil)
                return result
            }
            guard let effects else { return (value, RecordableTurn(isQuery: true)) }
            var bytes = (effects.state?.count ?? 0) + host.pendingByteCount + others + (change?.count ?? 0)
            var turn = RecordableTurn(
                destroysActor: effects.destroysActor, isDeletedByClient: effects.isDeletedByClient,
                operation: operation)
            if turn.destroysActor, !turn.isDeletedByClient {
                try host.admitDestruction(by: operation, at: place)
            }
            if let state = effects.state {
                turn.operations = [.set(.state, state)]
                turn.changesState = true
            }
            if effects.concernsParts {
                parts.visit { bytes += $0.byteCount(of: effects, host) }
                guard EventPart.deliveredByteCount(of: effects) <= RecordAdmission.turnBytesMax else {
                    throw ActorError.recordTooLarge(
                        "the total size of one turn's events", limit: RecordAdmission.turnBytesMax)
                }
                try checkSize(bytes, returning: value)
                if !effects.messages.isEmpty {
                    try parts.queues.checkRoom(
                        for: effects.messages, mayUseBacklog: mayExceedOutboxLimit, host)
                }
                try parts.visit { try $0.check(effects, host) }
                if !effects.posts.isEmpty {
                    try parts.outbox.checkRoom(for: effects.posts, mayExceedLimit: mayExceedOutboxLimit, host)
                }
                parts.visit { $0.apply(effects, to: &turn, host) }
            } else {
                try checkSize(bytes, returning: value)
            }
            if !effects.cleanupPosts.isEmpty { turn.posts += effects.cleanupPosts }
            effects.commitMemory?()
            parts.refreshTimes()
            if let change { turn.operations.append(.changeDatabase(change)) }
            return (value, turn)
        } catch {
            if change != nil { database.revertCommit() }
            _ = try? database.endTransaction(committing: false)
            if host.instance.encodedState != before {
                host.runUserCode(.state) { try? host.instance.restore(state: before) }
            }
            throw error
        }
    }

    /// Runs a turn of an actor that remains only for its rollbacks. It can neither schedule an action nor
    /// call `onDestroy` again.
    private static func afterDestruction<Value>(
        _ body: () throws -> (Value, TurnEffects?)
    ) throws -> (Value, TurnEffects?) {
        var (value, effects) = try TurnCleanup.$followsDestruction.withValue(true, operation: body)
        effects?.schedules = []
        return (value, effects)
    }

    /// Runs a lifecycle hook as a turn. If the hook fails, logs the error, passes it to `failed` and returns
    /// nil.
    /// - Parameter isRepeatable: Whether the caller retries the hook after `outbox.full`, which is then not
    ///   logged. If false, the hook may exceed the outbox limit.
    func performHook(
        _ name: String, in trace: TraceContext? = nil, isRepeatable: Bool = false,
        failed: (any Error) -> Void = { _ in },
        _ body: () throws -> TurnEffects
    ) -> RecordableTurn? {
        do {
            return try perform(.hook(name), in: trace, mayExceedOutboxLimit: !isRepeatable) {
                ((), try body())
            }.turn
        } catch {
            if !isRepeatable || !(ActorError.Code.outboxFull ~= error) {
                host.logger.error("\(name) of \(host.address) failed: \(error)")
            }
            failed(error)
            return nil
        }
    }

    /// Reads the database in a turn of its own.
    func rows(_ sql: SQL, in place: TurnSite) throws -> [SQLRow] {
        let database = parts.database.connection
        return try perform(place) { (try database.rows(sql, .read, in: database.turnNumber), nil) }.value
    }

    /// Throws if the turn would exceed `RecordAdmission.turnBytesMax`. Called while it can still be rolled
    /// back.
    private func checkSize<Value>(_ byteCount: Int, returning value: Value) throws {
        var bytes = byteCount
        // Skip the slow casts below unless the return value could push the turn over the limit.
        guard bytes + 2 * RecordedValue.bytesMax > RecordAdmission.turnBytesMax else { return }
        // Count a recorded value twice, because it can be stored both in the history and as a message's
        // reply.
        if let value = value as? RecordedValue { bytes += 2 * value.bytes.count }
        if case .output(let output)? = value as? ActorReply { bytes += output.bytes.count }
        guard bytes <= RecordAdmission.turnBytesMax else {
            throw ActorError.recordTooLarge(
                "the data that one turn writes", limit: RecordAdmission.turnBytesMax)
        }
    }

    /// Runs a validation with trap protection, because it calls a user-defined decoder.
    func validate(_ body: () throws -> Void) throws(ActorError) {
        do {
            try host.runUserCode(.value, body)
        } catch {
            throw error as? ActorError ?? .internalError
        }
    }

    // MARK: Errors

    /// Converts an error for storage. User-defined errors are converted with trap protection.
    func failureRecord(of error: any Error) -> FailureRecord {
        let isBuiltIn = error is StepFailure || error is ActorError || error is CancellationError
        return isBuiltIn
            ? FailureRecord(withDescriptionOf: error)
            : host.runUserCode(.value) { FailureRecord(withDescriptionOf: error) }
    }

    /// Converts an error for the caller. Unexpected errors are logged and replaced by a generic error (A14).
    func publicError(_ error: any Error, of subject: String) -> ActorError {
        if let error = error as? ActorError ?? Self.rejection(wrappedIn: error) {
            // Limit the size, because the error may be stored and sent to other nodes.
            let bytes = error.metadata.reduce(error.group.utf8.count + error.code.utf8.count) {
                $0 + $1.key.utf8.count + $1.value.utf8.count
            }
            guard bytes + error.message.utf8.count > RecordedValue.bytesMax else { return error }
            return .tooLarge("the error of \(subject)", limit: RecordedValue.bytesMax)
        }
        // Pass database limit errors to the caller. They can occur at commit, where user code cannot catch
        // them.
        if let error = error as? DatabaseError, error.reason == .limit {
            return ActorError(error.reason.rawValue, error.message, group: "database")
        }
        let failure = failureRecord(of: error)
        host.logger.error("\(subject) of \(host.address) failed: \(failure.summary)")
        return .hostFailure(error)
    }

    /// Returns the `ActorError` of a failed step, turn or branch, unless a client would resend its request.
    private static func rejection(wrappedIn error: any Error) -> ActorError? {
        guard let cause = error.actorErrorCause, cause.isPublic, !cause.isTransient else { return nil }
        return cause
    }
}
