import ApusBase

/// The recorded data of an operation.
///
/// Large and rare cases are indirect, because each entry in memory is as large as the largest case.
package enum HistoryOperation: Hashable, Sendable {
    /// A step. `attempts` includes attempts interrupted by a crash.
    case step(StepState, attempts: UInt64, log: AttemptLog, startedAt: UInt64)
    case turn(TurnState)
    case sleep(until: UInt64, done: Bool)
    /// A wait for messages. `taken` is nil while the wait is pending, and empty if it timed out.
    case next(deadline: UInt64?, taken: [TakenMessage]?)
    /// A loop, with its current iteration and that iteration's initial state. `result` is set once it ends.
    case loop(iteration: UInt64, state: [UInt8], result: [UInt8]?)
    /// The code has answered a message. Before format version 9, and for a queue without replies, this also
    /// stands for `release`.
    case completion(message: UInt64)
    /// A message has left the run without an answer, for its queue or a dead-letter queue.
    case release(message: UInt64)
    /// A call to another actor, which waits for the response until the deadline.
    indirect case call(SentMessage, deadline: UInt64?, CallState)
    indirect case send(SentMessage)
    /// A finished join, with its branches in declaration order.
    case join([BranchRecord])
    /// A finished race, in which at most one branch completed.
    case race([BranchRecord])
    /// A step's compensation. It is recorded like a step, and is pending until it has run.
    case rollback(RollbackStatus, attempts: UInt64, log: AttemptLog, startedAt: UInt64)
    /// A checkpoint, which discards the compensations of earlier steps.
    case checkpoint
    /// A finished `attempt` scope, with its failure or nil if it succeeded.
    indirect case attempt(FailureRecord?)
    /// A mark on the enclosing operation, branch or iteration.
    indirect case mark(ScopeMark)
    /// The start time and initial state of an iteration, kept while it has pending compensations.
    case iteration(startedAt: UInt64, state: [UInt8])
    /// The code version that the run follows from this point.
    case version(UInt64)
    /// The items of the enclosing `forEach`.
    indirect case items(FanOutItems)
    /// A wait for a condition on the actor's state.
    case wait(deadline: UInt64?, ConditionState)
    /// Marks the messages of a `next` operation whose branch has succeeded while its join continues. Under
    /// another reserved name, it is a `ScopeNote`.
    case processed
    /// The rollbacks that the enclosing loop has pruned.
    indirect case pruned(PrunedRollbacks)

    package var kind: OperationKind {
        switch self {
        case .step: .step
        case .turn: .turn
        case .sleep: .sleep
        case .next: .next
        case .loop: .loop
        case .completion, .release: .completion
        case .call: .call
        case .send: .send
        case .join: .join
        case .race: .race
        case .rollback: .rollback
        case .checkpoint: .checkpoint
        case .attempt, .mark: .attempt
        case .iteration: .iteration
        case .version: .version
        case .items: .items
        case .wait: .wait
        case .processed: .processed
        case .pruned: .pruned
        }
    }

    /// Whether the operation has no recorded outcome yet. An operation in a cancelled branch remains open.
    package var isOpen: Bool {
        switch self {
        case .step(.started, _, _, _), .step(.retrying, _, _, _), .step(.leased, _, _, _),
            .step(.commitPending, _, _, _), .step(.inDoubt, _, _, _), .sleep(_, done: false),
            .next(_, taken: nil), .loop(_, _, result: nil), .call(_, _, .waiting), .call(_, _, .inDoubt),
            .wait(_, .waiting):
            true
        case .rollback(let status, _, _, _): status.isPending
        default: false
        }
    }

    private var hasErrorDescription: Bool {
        switch self {
        case .rollback(let status, let attempts, let log, let startedAt):
            return Self.step(status.stored, attempts: attempts, log: log, startedAt: startedAt)
                .hasErrorDescription
        case .step(let state, _, let log, _):
            switch state {
            case .failed(let failure, _), .uncommitted(_, let failure):
                if failure.errorDescription != nil { return true }
            default: break
            }
            return log.failures.contains { $0.failure.errorDescription != nil }
        case .turn(.failed(let failure)), .attempt(let failure?): return failure.errorDescription != nil
        case .join(let branches), .race(let branches):
            return branches.contains { branch in
                guard case .failed(let failure) = branch.outcome else { return false }
                return failure.errorDescription != nil
            }
        default: return false
        }
    }

    /// The version of the operation, if it needs 15 or later and can contain an error description.
    private var lateVersion: UInt8? {
        switch self {
        case .step(.uncommitted(_, let failure), _, let log, _) where failure.value != nil:
            log.entryVersion ?? 15
        case .step(_, _, let log, _), .rollback(_, _, let log, _): log.entryVersion
        case .join(let branches) where branches.contains(where: \.storesRole),
            .race(let branches) where branches.contains(where: \.storesRole):
            BranchRecord.versionWithRoles
        case .join(let branches), .race(let branches): branches.contains(where: \.hasErrorValue) ? 18 : nil
        case .release: 18
        case .items(let items): items.randomEncodings.isEmpty ? nil : 20
        default: nil
        }
    }

    /// The oldest format version that can represent this operation.
    var version: UInt8 {
        if let lateVersion { return lateVersion }
        if hasErrorDescription { return 14 }
        return switch self {
        case .next(_, let taken?) where taken.contains(where: { $0.originalNumber != nil }): 11
        case .next(_, let taken?) where taken.contains(where: { $0.sender != nil }): 10
        case .next(_, let taken?): taken.contains { $0.priority != 0 || $0.deliveryCount != 1 } ? 2 : 1
        case .step(_, _, let log, _) where log.hasJobData: log.origin == nil ? 13 : 14
        case .step(.leased, _, _, _): 4
        case .step(.retrying(_, let interruptions), _, _, _): interruptions > 0 ? 4 : 1
        case .step(.uncommitted, _, _, _), .step(.commitPending, _, _, _), .rollback(.uncommitted, _, _, _): 6
        case .step(.failed(let failure, _), _, _, _), .rollback(.failed(let failure, _), _, _, _),
            .turn(.failed(let failure)):
            failure.value == nil ? kind.firstVersion : 8
        case .call(_, _, .inDoubt): 16
        case .call(let sent, _, _), .send(let sent): sent.request == nil ? kind.firstVersion : 16
        default: kind.firstVersion
        }
    }

    func write(to writer: inout ByteWriter, _ version: UInt8) {
        switch self {
        case .rollback(let status, let attempts, let log, let startedAt):
            Self.step(status.stored, attempts: attempts, log: log, startedAt: startedAt).write(
                to: &writer, version)
        case .step(let state, let attempts, let log, let startedAt):
            writer.varint(attempts)
            writer.varint(startedAt)
            Self.write(log, of: state, to: &writer, version)
            state.write(to: &writer, version)
        case .turn(.completed(let value)):
            writer.byte(0)
            writer.blob(value)
        case .turn(.failed(let failure)):
            writer.byte(failure.value == nil ? 1 : 2)
            failure.writeWithValue(to: &writer)
        case .sleep(let until, let done):
            writer.varint(until)
            writer.bool(done)
        case .next(let deadline, let taken):
            writer.optional(deadline) { $0.varint($1) }
            writer.optional(taken) { writer, messages in
                writer.varint(messages.count)
                for message in messages { message.write(to: &writer, version) }
            }
        case .loop(let iteration, let state, let result):
            writer.varint(iteration)
            writer.blob(state)
            writer.optional(result) { $0.blob($1) }
        case .completion(let message), .release(let message):
            writer.varint(message)
            if version > 17 { writer.bool(self == .release(message: message)) }
        case .call(let sent, let deadline, let state):
            sent.stored(with: state).write(to: &writer, version)
            writer.optional(deadline) { $0.varint($1) }
            switch state {
            case .waiting, .inDoubt: writer.byte(0)
            case .answered(let reply):
                writer.byte(1)
                writer.blob(reply)
            case .timedOut: writer.byte(2)
            }
        case .send(let sent):
            sent.write(to: &writer, version)
        case .join(let branches), .race(let branches):
            writer.varint(branches.count)
            for branch in branches { branch.write(to: &writer, version) }
        case .checkpoint, .processed: break
        case .attempt(let failure): writer.optional(failure) { $1.write(to: &$0) }
        case .mark(let mark): Self.attempt(mark.stored).write(to: &writer, version)
        case .iteration(let startedAt, let state):
            writer.varint(startedAt)
            writer.blob(state)
        case .version(let number): writer.varint(number)
        case .items(let items): items.write(to: &writer, version)
        case .pruned(let pruned): pruned.write(to: &writer)
        case .wait(let deadline, let state):
            writer.optional(deadline) { $0.varint($1) }
            writer.byte(state.rawValue)
        }
    }

    static func read(
        _ kind: OperationKind, _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> HistoryOperation {
        switch kind {
        case .step, .rollback: return try readStep(kind, &reader, version)
        case .turn:
            switch try reader.byte() {
            case 0: return .turn(.completed(value: try reader.blob()))
            case 1: return .turn(.failed(try FailureRecord.read(&reader)))
            case 2 where version > 7: return .turn(.failed(try FailureRecord.readWithValue(&reader)))
            case let tag: throw .unknown(what: "turn state", value: UInt64(tag))
            }
        case .sleep:
            let until = try reader.varint()
            return .sleep(until: until, done: try reader.bool())
        case .next:
            let deadline = try reader.optional { reader throws(WireError) in try reader.varint() }
            let taken = try reader.optional { reader throws(WireError) in
                let count = try reader.count("taken messages", limit: 100_000)
                var messages: [TakenMessage] = []
                for _ in 0..<count { messages.append(try TakenMessage.read(&reader, version)) }
                return messages
            }
            return .next(deadline: deadline, taken: taken)
        case .loop:
            let iteration = try reader.varint().validatedCounter("an iteration")
            let state = try reader.blob()
            let result = try reader.optional { reader throws(WireError) in try reader.blob() }
            return .loop(iteration: iteration, state: state, result: result)
        case .completion: return try readCompletion(&reader, version)
        case .call:
            let sent = try SentMessage.read(&reader, version)
            let deadline = try reader.optional { reader throws(WireError) in try reader.varint() }
            switch try reader.byte() {
            case 0: return sent.unansweredCall(until: deadline)
            case 1: return .call(sent, deadline: deadline, .answered(try reader.blob()))
            case 2: return .call(sent, deadline: deadline, .timedOut)
            case let tag: throw .unknown(what: "call state", value: UInt64(tag))
            }
        case .send: return .send(try SentMessage.read(&reader, version))
        case .join: return .join(try BranchRecord.readAll(&reader, version))
        case .race:
            let branches: [BranchRecord] = try BranchRecord.readAll(&reader, version)
            return .race(
                version < BranchRecord.versionWithRoles ? branches.withRolesOfOlderEntry() : branches)
        case .checkpoint: return .checkpoint
        case .processed: return .processed
        case .items: return .items(try FanOutItems(from: &reader, version))
        case .pruned: return .pruned(try PrunedRollbacks(from: &reader))
        case .attempt:
            let failure = try reader.optional { reader throws(WireError) in try FailureRecord.read(&reader) }
            return failure.flatMap(ScopeMark.init(stored:)).map(Self.mark) ?? .attempt(failure)
        case .iteration:
            let startedAt = try reader.varint()
            return .iteration(startedAt: startedAt, state: try reader.blob())
        case .version: return .version(try reader.varint().validatedCounter("a version of the code"))
        case .wait:
            let deadline = try reader.optional { reader throws(WireError) in try reader.varint() }
            return .wait(deadline: deadline, try ConditionState.read(&reader))
        }
    }

    private static func readCompletion(
        _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> HistoryOperation {
        let message: UInt64 = try reader.varint()
        guard version > 17, try reader.bool() else { return .completion(message: message) }
        return .release(message: message)
    }

    /// The format has no fields for leases and checkpoints. It stores a lease as a retry after an interrupted
    /// attempt, whose failure has this type and the worker as its message. The last attempt carries the
    /// checkpoint. A marker without a worker is not a lease, and only carries the checkpoint.
    private static let leaseMarker: String = "leased to a worker"

    private static func write(
        _ log: AttemptLog, of state: StepState, to writer: inout ByteWriter, _ version: UInt8
    ) {
        var records = log.failures
        if case .leased(let lease, _) = state {
            let marker = FailureRecord(type: leaseMarker, message: lease.worker)
            records.append(
                AttemptRecord(startedAt: lease.startedAt, endedAt: lease.startedAt, failure: marker))
        } else if records.isEmpty, log.checkpoint != nil {
            // A deploy ended the lease without a failure. Keep the checkpoint in case the deploy is reverted.
            let marker = FailureRecord(type: leaseMarker, message: "")
            records.append(AttemptRecord(startedAt: 0, endedAt: 0, failure: marker))
        }
        var remaining = records.count
        writer.varint(remaining)
        for record in records {
            record.write(to: &writer)
            remaining -= 1
            if version > 12 { writer.optional(remaining == 0 ? log.checkpoint : nil) { $0.blob($1) } }
            if version > 13 { writer.optional(record.job) { $1.write(to: &$0) } }
        }
        if version > 13 { writer.optional(log.origin) { $1.write(to: &$0, version) } }
        if version > 14 { writer.optional(log.input) { $0.blob($1) } }
        if version > 16 { writer.optional(log.tail) { $1.write(to: &$0) } }
        if version > 20 { writer.optional(log.storedUnknownOutcome) { $0.bool($1) } }
        if version > 22 { writer.optional(log.phase) { $0.byte($1.rawValue) } }
        if version > 23 { writer.optional(log.singleAttempt) { $0.bool($1) } }
    }

    private static func readStep(
        _ kind: OperationKind, _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> HistoryOperation {
        let attempts = try reader.varint().validatedCounter("a step's attempts")
        let startedAt = try reader.varint()
        let count = try reader.count("failed attempts", limit: HistoryEntry.failuresMax)
        var records: [AttemptRecord] = []
        var checkpoint: [UInt8]?
        for _ in 0..<count {
            var record = try AttemptRecord(from: &reader)
            if version > 12 {
                checkpoint = try reader.optional { reader throws(WireError) in try reader.blob() }
            }
            if version > 13 { record.job = try reader.optional(FailedJob.init(from:)) }
            records.append(record)
        }
        var origin: JobOrigin?
        if version > 13 {
            origin = try reader.optional { reader throws(WireError) in try JobOrigin(from: &reader, version) }
        }
        var input: [UInt8]?
        if version > 14 { input = try reader.optional { reader throws(WireError) in try reader.blob() } }
        let tail: LogTail? = version > 16 ? try reader.optional(LogTail.init(from:)) : nil
        var unknownOutcome: Bool?
        if version > 20 {
            unknownOutcome = try reader.optional { reader throws(WireError) in try reader.bool() }
        }
        let phase: IrreversiblePhase? = version > 22 ? try readPhase(of: kind, &reader) : nil
        var singleAttempt: Bool?
        if version > 23 {
            singleAttempt = try reader.optional { reader throws(WireError) in try reader.bool() }
        }
        let mayHaveJobs = kind == .step && origin != nil
        guard mayHaveJobs || records.allSatisfy({ $0.job == nil }) else {
            throw .invalid("a failed job has no origin")
        }
        var state = try readStepState(kind, &reader, version)
        let failures = records.filter { $0.failure.type != leaseMarker }
        guard kind == .step else {
            return .rollback(
                RollbackStatus(stored: state), attempts: attempts,
                log: AttemptLog(failures: failures, tail: tail, unknownOutcome: unknownOutcome),
                startedAt: startedAt)
        }
        if case .retrying(let time, let interruptions) = state, let last = records.last,
            last.failure.type == leaseMarker, !last.failure.message.isEmpty
        {
            let lease = AttemptLease(worker: last.failure.message, startedAt: last.startedAt, updatedAt: time)
            state = .leased(lease, interruptions: interruptions - min(1, interruptions))
        }
        if state == .retrying(at: StepState.doubtRetryTime) { state = .inDoubt }
        let log = AttemptLog(
            failures: failures, checkpoint: checkpoint, origin: origin, input: input, tail: tail,
            unknownOutcome: unknownOutcome, phase: phase, singleAttempt: singleAttempt)
        return .step(state, attempts: attempts, log: log, startedAt: startedAt)
    }

    private static func readPhase(
        of kind: OperationKind, _ reader: inout ByteReader
    ) throws(WireError) -> IrreversiblePhase? {
        guard try reader.bool() else { return nil }
        guard kind == .step else { throw .invalid("a rollback is marked as irreversible") }
        return try reader.tag("phase of an irreversible step") as IrreversiblePhase
    }

    private static func readStepState(
        _ kind: OperationKind, _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> StepState {
        switch try reader.byte() {
        case 0: return .completed(value: try reader.blob())
        case 1:
            let at = try reader.varint()
            let interruptions =
                version > 3 ? try reader.varint().validatedCounter("a step's interruptions") : 0
            return .retrying(at: at, interruptions: interruptions)
        case 2:
            let failure = try FailureRecord.read(&reader)
            return .failed(failure, timedOut: try reader.bool())
        case 3: return .started
        case 5 where version > 7:
            let failure = try FailureRecord.readWithValue(&reader)
            return .failed(failure, timedOut: try reader.bool())
        case 4 where version > 5:
            let value = try reader.blob()
            return StepState(storedResult: value, try FailureRecord.read(&reader))
        case 6 where version > 14 && kind == .step:
            let value = try reader.blob()
            return .uncommitted(value: value, try FailureRecord.readWithValue(&reader))
        case let tag: throw .unknown(what: "step state", value: UInt64(tag))
        }
    }
}
