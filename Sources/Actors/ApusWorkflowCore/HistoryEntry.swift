import ApusBase

/// The recorded state of a step.
package enum StepState: Hashable, Sendable {
    /// An attempt has started. Most steps record this state only if their first attempt is slow.
    case started
    case completed(value: [UInt8])
    /// The step is retried at this time. `interruptions` counts the attempts cut short by a process exit or
    /// an ownership change. They may have had their effect, and do not count against the retry limit.
    case retrying(at: UInt64, interruptions: UInt64 = 0)
    /// The step failed permanently. `timedOut` is true if its last attempt timed out.
    indirect case failed(FailureRecord, timedOut: Bool)
    /// The step's body succeeded, but the turn that commits its result threw. If the failure's
    /// `isCommitPending` is true, a replay retries the turn. Otherwise, the step has failed, and its result
    /// is kept for compensation.
    indirect case uncommitted(value: [UInt8], FailureRecord)
}

/// The outcome of a run's turn. A turn that throws changes nothing, but its error is recorded so that a
/// replay takes the same path.
package enum TurnState: Hashable, Sendable {
    case completed(value: [UInt8])
    indirect case failed(FailureRecord)
}

/// A message that a run has received from a queue.
package struct TakenMessage: Hashable, Sendable {
    package var number: UInt64
    package var queue: String
    package var body: [UInt8]
    /// The deduplication ID of the request that awaits this message's completion, if any.
    package var requester: [UInt8]?
    /// The message's priority, from 0 to 9, which is needed if the message is requeued.
    package var priority: UInt8
    /// The delivery count, starting at 1.
    package var deliveryCount: UInt64
    /// A hash of the message's deduplication or idempotency key, or 0 if it has none.
    package var keyHash: UInt64
    /// The encoded `RequestContext` of the client that sent the message, if any.
    package var sender: [UInt8]?
    /// The message's number before its first move to or from a dead-letter queue, or nil if it never moved.
    package var originalNumber: UInt64?

    /// Identifies the message across moves to and from a dead-letter queue.
    package var firstNumber: UInt64 { originalNumber ?? number }

    package init(
        number: UInt64, queue: String, body: [UInt8], requester: [UInt8]?, priority: UInt8 = 0,
        delivery: UInt64 = 1, keyHash: UInt64 = 0, sender: [UInt8]? = nil, origin: UInt64? = nil
    ) {
        self.originalNumber = origin
        self.sender = sender
        self.keyHash = keyHash
        self.number = number
        self.queue = queue
        self.body = body
        self.requester = requester
        self.priority = priority
        self.deliveryCount = delivery
    }
}

/// A message that a run has sent. The target's partition and a sequence number identify it.
package struct SentMessage: Hashable, Sendable {
    /// The target actor, for display.
    package var target: String
    package var partition: UInt32
    package var number: UInt64

    package init(target: String, partition: UInt32, number: UInt64) {
        self.target = target
        self.partition = partition
        self.number = number
    }
}

/// The state of a call to another actor.
package enum CallState: Hashable, Sendable {
    case waiting
    /// The call received a reply, encoded as a `ReplyRecord`.
    case answered([UInt8])
    case timedOut
}

/// The recorded data of an operation.
///
/// Large and rare cases are indirect, because each entry in memory is as large as the largest case.
package enum HistoryOperation: Hashable, Sendable {
    /// A step. `attempts` includes attempts interrupted by a crash, and `failures` holds only the most recent
    /// failures.
    case step(StepState, attempts: UInt64, failures: [AttemptRecord], startedAt: UInt64)
    case turn(TurnState)
    case sleep(until: UInt64, done: Bool)
    /// A wait for messages. `taken` is nil while the wait is pending, and empty if it timed out.
    case next(deadline: UInt64?, taken: [TakenMessage]?)
    /// A loop, with its current iteration and that iteration's initial state. `result` is set once it ends.
    case loop(iteration: UInt64, state: [UInt8], result: [UInt8]?)
    case completion(message: UInt64)
    /// A call to another actor, which waits for the response until the deadline.
    indirect case call(SentMessage, deadline: UInt64?, CallState)
    indirect case send(SentMessage)
    /// A finished join, with its branches in declaration order.
    case join([BranchRecord])
    /// A finished race, in which at most one branch completed.
    case race([BranchRecord])
    /// A step's compensation. It is recorded like a step, and is pending until it has run.
    case rollback(StepState, attempts: UInt64, failures: [AttemptRecord], startedAt: UInt64)
    /// A checkpoint, which discards the compensations of earlier steps.
    case checkpoint
    /// A finished `attempt` scope, with its failure or nil if it succeeded.
    indirect case attempt(FailureRecord?)
    /// The start time and initial state of an iteration, kept while it has pending compensations.
    case iteration(startedAt: UInt64, state: [UInt8])
    /// The code version that the run follows from this point.
    case version(UInt64)
    /// The items of the enclosing `forEach`.
    indirect case items(FanOutItems)

    package var kind: OperationKind {
        switch self {
        case .step: .step
        case .turn: .turn
        case .sleep: .sleep
        case .next: .next
        case .loop: .loop
        case .completion: .completion
        case .call: .call
        case .send: .send
        case .join: .join
        case .race: .race
        case .rollback: .rollback
        case .checkpoint: .checkpoint
        case .attempt: .attempt
        case .iteration: .iteration
        case .version: .version
        case .items: .items
        }
    }
}

/// The kinds of operation in a run's history.
package enum OperationKind: UInt8, Sendable, CaseIterable {
    case step = 1, turn, sleep, next, loop, completion, call, send, join, race, rollback,
        checkpoint, attempt, iteration, version, items

    /// Whether entries of this kind are used only for replay, and are omitted when the history is displayed.
    package var isHidden: Bool { self == .iteration || self == .items }
    /// Whether entries of this kind annotate another operation rather than being workflow operations
    /// themselves.
    var isAttachment: Bool { self == .completion || self == .rollback || self == .items }
    /// Whether operations of this kind contain other operations.
    var isScope: Bool { self == .loop || self == .join || self == .race || self == .attempt }
    /// Whether a replay must visit entries of this kind.
    var isVisitedByCode: Bool { !isAttachment && self != .iteration }
}

/// One operation in the history of a run, found by its path and rewritten in place as the operation proceeds.
package struct HistoryEntry: Hashable, Sendable {
    /// The newest format version. An entry is written in the oldest version that can represent it.
    ///
    /// Each version added: 2, message priority and delivery count; 3, messages to other actors; 4,
    /// interrupted attempts; 5, branches and compensation; 6, results of failed steps; 7, code versions; 8,
    /// error values; 9, input digests; 10, message senders; 11, message origins; 12, fan-out items; 13,
    /// checkpoints of remote steps.
    package static let version: UInt8 = 13
    /// How many failed attempts a step's entry keeps.
    package static let failuresMax = 20

    /// The order in which the operation was first recorded. It is also the entry's identifier in storage.
    package var sequence: UInt64
    package var path: HistoryPath
    /// When the entry last changed, in microseconds since 1970 on the partition's clock.
    package var recordedAt: UInt64
    package var operation: HistoryOperation
    /// The digest of the input received before this operation. It is part of a step's idempotency key.
    package var inputDigest: InputDigest

    package init(
        sequence: UInt64, path: HistoryPath, recordedAt: UInt64, operation: HistoryOperation,
        inputDigest: InputDigest = .empty
    ) {
        self.inputDigest = inputDigest
        self.sequence = sequence
        self.path = path
        self.recordedAt = recordedAt
        self.operation = operation
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 96)
        encode(to: &writer)
        return writer.bytes
    }

    /// Encodes the entry into a reusable writer, replacing its contents.
    package func encode(to writer: inout ByteWriter) {
        writer.removeAll()
        let version = max(operation.version, inputDigest == .empty ? 1 : 9)
        writer.byte(version)
        writer.varint(sequence)
        path.write(to: &writer)
        writer.varint(recordedAt)
        if version > 8 { writer.fixed(inputDigest.rawValue) }
        writer.byte(operation.kind.rawValue)
        operation.write(to: &writer, version)
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> HistoryEntry {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "history entry", newest: Self.version)
        let sequence = try reader.varint().validatedCounter("an entry's sequence")
        let path = try HistoryPath.read(&reader)
        let recordedAt = try reader.varint()
        let inputDigest = version > 8 ? InputDigest(rawValue: try reader.fixed()) : .empty
        let rawKind = try reader.byte()
        guard let kind = OperationKind(rawValue: rawKind), kind.firstVersion <= version else {
            throw .unknown(what: "operation", value: UInt64(rawKind))
        }
        let operation = try HistoryOperation.read(kind, &reader, version)
        try reader.finish()
        return HistoryEntry(
            sequence: sequence, path: path, recordedAt: recordedAt, operation: operation,
            inputDigest: inputDigest)
    }
}

extension OperationKind {
    /// The format version that introduced this kind.
    fileprivate var firstVersion: UInt8 {
        switch self {
        case .step, .turn, .sleep, .next, .loop, .completion: 1
        case .call, .send: 3
        case .join, .race, .rollback, .checkpoint, .attempt, .iteration: 5
        case .version: 7
        case .items: 12
        }
    }
}

extension HistoryOperation {
    /// The oldest format version that can represent this operation.
    fileprivate var version: UInt8 {
        switch self {
        case .next(_, let taken?) where taken.contains(where: { $0.originalNumber != nil }): 11
        case .next(_, let taken?) where taken.contains(where: { $0.sender != nil }): 10
        case .next(_, let taken?): taken.contains { $0.priority != 0 || $0.deliveryCount != 1 } ? 2 : 1
        case .step(_, _, let failures, _) where failures.last?.checkpoint != nil: 13
        case .step(.retrying(_, let interruptions), _, _, _): interruptions > 0 ? 4 : 1
        case .step(.uncommitted, _, _, _), .rollback(.uncommitted, _, _, _): 6
        case .step(.failed(let failure, _), _, _, _), .rollback(.failed(let failure, _), _, _, _),
            .turn(.failed(let failure)):
            failure.value == nil ? kind.firstVersion : 8
        default: kind.firstVersion
        }
    }

    fileprivate func write(to writer: inout ByteWriter, _ version: UInt8) {
        switch self {
        case .step(let state, let attempts, let failures, let startedAt),
            .rollback(let state, let attempts, let failures, let startedAt):
            writer.varint(attempts)
            writer.varint(startedAt)
            writer.varint(failures.count)
            for failure in failures { failure.write(to: &writer, version) }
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
        case .completion(let message):
            writer.varint(message)
        case .call(let sent, let deadline, let state):
            sent.write(to: &writer)
            writer.optional(deadline) { $0.varint($1) }
            switch state {
            case .waiting: writer.byte(0)
            case .answered(let reply):
                writer.byte(1)
                writer.blob(reply)
            case .timedOut: writer.byte(2)
            }
        case .send(let sent):
            sent.write(to: &writer)
        case .join(let branches), .race(let branches):
            writer.varint(branches.count)
            for branch in branches { branch.write(to: &writer) }
        case .checkpoint: break
        case .attempt(let failure): writer.optional(failure) { $1.write(to: &$0) }
        case .iteration(let startedAt, let state):
            writer.varint(startedAt)
            writer.blob(state)
        case .version(let number): writer.varint(number)
        case .items(let items): items.write(to: &writer)
        }
    }

    fileprivate static func read(
        _ kind: OperationKind, _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> HistoryOperation {
        switch kind {
        case .step:
            let step = try readStep(&reader, version)
            return .step(
                step.state, attempts: step.attempts, failures: step.failures, startedAt: step.startedAt)
        case .rollback:
            let step = try readStep(&reader, version)
            return .rollback(
                step.state, attempts: step.attempts, failures: step.failures, startedAt: step.startedAt)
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
        case .completion: return .completion(message: try reader.varint())
        case .call:
            let sent = try SentMessage.read(&reader)
            let deadline = try reader.optional { reader throws(WireError) in try reader.varint() }
            switch try reader.byte() {
            case 0: return .call(sent, deadline: deadline, .waiting)
            case 1: return .call(sent, deadline: deadline, .answered(try reader.blob()))
            case 2: return .call(sent, deadline: deadline, .timedOut)
            case let tag: throw .unknown(what: "call state", value: UInt64(tag))
            }
        case .send: return .send(try SentMessage.read(&reader))
        case .join: return .join(try BranchRecord.readAll(&reader))
        case .race: return .race(try BranchRecord.readAll(&reader))
        case .checkpoint: return .checkpoint
        case .items: return .items(try FanOutItems(from: &reader))
        case .attempt:
            return .attempt(
                try reader.optional { reader throws(WireError) in try FailureRecord.read(&reader) })
        case .iteration:
            let startedAt = try reader.varint()
            return .iteration(startedAt: startedAt, state: try reader.blob())
        case .version: return .version(try reader.varint().validatedCounter("a version of the code"))
        }
    }

    private static func readStep(
        _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> (
        state: StepState, attempts: UInt64, failures: [AttemptRecord], startedAt: UInt64
    ) {
        let attempts = try reader.varint().validatedCounter("a step's attempts")
        let startedAt = try reader.varint()
        let count = try reader.count("failed attempts", limit: HistoryEntry.failuresMax)
        var failures: [AttemptRecord] = []
        for _ in 0..<count { failures.append(try AttemptRecord(from: &reader, version)) }
        let state: StepState
        switch try reader.byte() {
        case 0: state = .completed(value: try reader.blob())
        case 1:
            let at = try reader.varint()
            let interruptions =
                version > 3 ? try reader.varint().validatedCounter("a step's interruptions") : 0
            state = .retrying(at: at, interruptions: interruptions)
        case 2:
            let failure = try FailureRecord.read(&reader)
            state = .failed(failure, timedOut: try reader.bool())
        case 3: state = .started
        case 5 where version > 7:
            let failure = try FailureRecord.readWithValue(&reader)
            state = .failed(failure, timedOut: try reader.bool())
        case 4 where version > 5:
            let value = try reader.blob()
            state = .uncommitted(value: value, try FailureRecord.read(&reader))
        case let tag: throw .unknown(what: "step state", value: UInt64(tag))
        }
        return (state, attempts, failures, startedAt)
    }
}

extension StepState {
    fileprivate func write(to writer: inout ByteWriter, _ version: UInt8) {
        switch self {
        case .started: writer.byte(3)
        case .completed(let value):
            writer.byte(0)
            writer.blob(value)
        case .retrying(let at, let interruptions):
            writer.byte(1)
            writer.varint(at)
            if version > 3 { writer.varint(interruptions) }
        case .failed(let failure, let timedOut):
            writer.byte(failure.value == nil ? 2 : 5)
            failure.writeWithValue(to: &writer)
            writer.bool(timedOut)
        case .uncommitted(let value, let failure):
            writer.byte(4)
            writer.blob(value)
            failure.write(to: &writer)
        }
    }
}

extension SentMessage {
    fileprivate func write(to writer: inout ByteWriter) {
        writer.string(target)
        writer.fixed(partition)
        writer.varint(number)
    }

    fileprivate static func read(_ reader: inout ByteReader) throws(WireError) -> SentMessage {
        let target = try reader.string()
        let partition = try reader.fixed(UInt32.self)
        return SentMessage(target: target, partition: partition, number: try reader.varint())
    }
}

extension TakenMessage {
    fileprivate func write(to writer: inout ByteWriter, _ version: UInt8) {
        writer.varint(number)
        writer.string(queue)
        writer.blob(body)
        writer.optional(requester) { $0.blob($1) }
        guard version > 1 else { return }
        writer.byte(priority)
        writer.varint(deliveryCount)
        if version > 8 { writer.varint(keyHash) }
        if version > 9 { writer.optional(sender) { $0.blob($1) } }
        if version > 10 { writer.optional(originalNumber) { $0.varint($1) } }
    }

    fileprivate static func read(
        _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> TakenMessage {
        let number = try reader.varint()
        let queue = try reader.string()
        let body = try reader.blob()
        let requester = try reader.optional { reader throws(WireError) in try reader.blob() }
        var message = TakenMessage(number: number, queue: queue, body: body, requester: requester)
        if version > 1 {
            message.priority = try reader.byte()
            message.deliveryCount = try reader.varint()
        }
        if version > 8 { message.keyHash = try reader.varint() }
        if version > 9 {
            message.sender = try reader.optional { reader throws(WireError) in try reader.blob() }
        }
        if version > 10 {
            message.originalNumber = try reader.optional { reader throws(WireError) in try reader.varint() }
        }
        return message
    }
}
