import ApusActorCore
import ApusBase
import ApusReplicationCore
import ApusRuntime
import ApusStorage
import ApusWorkflowCore

/// The checker's copy of the committed state of all partitions. It verifies I12 to I16 for each committed
/// record.
struct CommittedState {
    struct Partition {
        var position = LogPosition.zero
        var epoch = Epoch(rawValue: 0)
        var hash: UInt64 = 0
        var rows = PartitionRows()
        /// The last message number applied from each incoming stream. `outboxPositions` is the equivalent for
        /// outgoing streams.
        var inboxPositions: [[UInt8]: UInt64] = [:]
        var outboxPositions: [[UInt8]: UInt64] = [:]
        /// Each actor's last history sequence number. `paths` maps each history path to its sequence number.
        var sequences: [ActorID: UInt64] = [:]
        var paths: [ActorID: [HistoryPath: UInt64]] = [:]
        /// The highest message number enqueued for each actor.
        var lastMessageNumbers: [ActorID: UInt64] = [:]
        /// The messages that were completed without being requeued.
        var completedMessages: [ActorID: Set<UInt64>] = [:]
    }

    /// The committed state of a step.
    struct CommittedStep {
        var partition: PartitionID
        var epoch: Epoch
        var isDone: Bool
        /// The earliest retry time, in microseconds since 1970.
        var retryAt: UInt64?
    }

    let identity: StoreIdentity
    private(set) var partitions: [Partition]
    /// Maps each session request's deduplication ID to the first committed record that stored its reply.
    private(set) var replies: [[UInt8]: (partition: PartitionID, position: LogPosition, hash: UInt64)] = [:]
    private(set) var steps: [String: CommittedStep] = [:]
    private(set) var failure: String?
    private(set) var recordCount = 0

    /// The maximum clock error of a process.
    private let timeErrorMicros: UInt64

    init(_ identity: StoreIdentity, timeErrorMicros: UInt64) {
        self.identity = identity
        self.timeErrorMicros = timeErrorMicros
        partitions = Array(repeating: Partition(), count: identity.ring.partitionCount)
    }

    subscript(_ partition: PartitionID) -> Partition { partitions[Int(partition.rawValue)] }

    private mutating func fail(_ reason: String) { if failure == nil { failure = reason } }

    /// Checks and applies a partition's next record. `now` is the true wall-clock time.
    mutating func commit(_ record: LogRecord, of partition: PartitionID, now: UInt64) {
        let index = Int(partition.rawValue)
        partitions[index].position = record.mark.position
        partitions[index].epoch = record.mark.epoch
        partitions[index].hash = record.mark.hash
        guard let turn = DecodedTurn(record) else { return }
        recordCount += 1
        for operation in Self.orderingEntries(in: turn.operations) {
            check(operation, in: turn, at: index, now)
        }
        partitions[index].rows.apply(turn)
        checkConsumed(turn, at: index)
        for operation in turn.operations {
            guard case .put(.deduplication, let id, let value) = operation, id.first == 1,
                Self.outcomeTag(value) == 0
            else { continue }
            // Keep the first record for each reply. A recreated actor writes its predecessor's stored replies
            // again.
            guard replies[id] == nil else { continue }
            replies[id] = (partition, record.mark.position, record.mark.hash)
        }
    }

    /// Sorts a record's history entries by sequence number. A record is atomic, so it may list them in any
    /// order. The other operations keep their places.
    private static func orderingEntries(in operations: [TurnOperation]) -> [TurnOperation] {
        var entries: [(place: Int, sequence: UInt64)] = []
        for case (let place, .put(.history, let id, _)) in operations.enumerated() {
            entries.append((place, (try? TurnOperation.itemNumber(id)) ?? 0))
        }
        var ordered: [TurnOperation] = operations
        for (target, source) in zip(entries, entries.sorted { $0.sequence < $1.sequence }) {
            ordered[target.place] = operations[source.place]
        }
        return ordered
    }

    private mutating func check(
        _ operation: TurnOperation, in turn: DecodedTurn, at index: Int, _ now: UInt64
    ) {
        switch operation {
        case .put(.history, _, let value):
            guard let entry = try? HistoryEntry.decode(value) else {
                return fail("I16: p\(index) \(turn.position.rawValue) has an entry that cannot be read")
            }
            check(entry, of: turn, at: index, now)
        case .delete(.history, let id):
            let old = partitions[index].rows.items(of: turn.subject, .history)[id]
            guard let old, let entry = try? HistoryEntry.decode(old) else { return }
            // Only finished loop iterations and checkpointed compensations may be pruned.
            if entry.operation.kind != .rollback,
                !entry.path.components.contains(where: { if case .iteration = $0 { true } else { false } })
            {
                fail("I16: the history of actor \(turn.subject.rawValue) of p\(index) loses \(entry.path)")
            }
        case .put(.deduplication, let id, let value) where id.first == 1:
            checkReply(id, value, turn, index)
        case .put(.message, let id, _):
            let number = (try? TurnOperation.itemNumber(id)) ?? 0
            checkArrival(number, turn, index)
        case .ofPartition(.put(.outbox, let id, _)) where id.count == 13:
            let (stream, number) = (Array(id[..<5]), Self.number(id[5...]))
            guard number > 0 else { return }
            if !MessageEra.isSuccessor(number, of: partitions[index].outboxPositions[stream] ?? 0) {
                fail("I13: p\(index) posts message \(number) of stream \(stream) out of order")
            }
            partitions[index].outboxPositions[stream] = number
        case .ofPartition(.put(.inbox, let id, let value)):
            let number = Self.inboxNumber(value)
            if !MessageEra.isSuccessor(number, of: partitions[index].inboxPositions[id] ?? 0) {
                fail(
                    "I13: p\(index) performs message \(number) of stream \(id) after message "
                        + "\(partitions[index].inboxPositions[id] ?? 0)")
            }
            partitions[index].inboxPositions[id] = number
        default: break
        }
    }

    /// I15: checks that a message is enqueued only once. The exception is a requeue by the record that ends
    /// the message's current delivery.
    private mutating func checkArrival(_ number: UInt64, _ turn: DecodedTurn, _ index: Int) {
        let actor = turn.subject
        // A write to a message that is still queued is not a duplicate, because the host may update the
        // message's `requester` field.
        let waiting = partitions[index].rows.items(of: actor, .message)
        guard waiting[TurnOperation.itemID(number)] == nil else { return }
        let settlements: [HistoryOperation] = [.completion(message: number), .release(message: number)]
        if number > partitions[index].lastMessageNumbers[actor] ?? 0 {
            partitions[index].lastMessageNumbers[actor] = number
        } else if partitions[index].completedMessages[actor]?.contains(number) ?? false
            || !turn.entries.contains(where: { settlements.contains($0.operation) })
        {
            fail("I15: message \(number) of actor \(actor.rawValue) of p\(index) comes again")
        }
    }

    /// I12: checks that a request takes effect and stores its reply only once.
    private mutating func checkReply(_ id: [UInt8], _ value: [UInt8], _ turn: DecodedTurn, _ index: Int) {
        guard !turn.createsActor else { return }
        let old = partitions[index].rows.items(of: turn.subject, .deduplication)[id]
        if replies[id] != nil || old.map({ Self.outcomeTag($0) == Self.outcomeTag(value) }) ?? false {
            fail("I12: request \(id.suffix(8)) of session \(id[1..<17]) has two effects on p\(index)")
        }
    }

    /// I15: a consumed message leaves its queue, and is never consumed after its completion.
    private mutating func checkConsumed(_ turn: DecodedTurn, at index: Int) {
        let actor = turn.subject
        for entry in turn.entries {
            switch entry.operation {
            case .next(_, let taken?):
                for number in taken.map(\.number) {
                    if partitions[index].rows.items(of: actor, .message)[TurnOperation.itemID(number)] != nil
                    {
                        fail("I15: message \(number) of p\(index) stays in its queue after it was taken")
                    }
                    if partitions[index].completedMessages[actor]?.contains(number) ?? false {
                        fail("I15: message \(number) of p\(index) is taken after it was completed")
                    }
                }
            case .completion(let number), .release(let number):
                if partitions[index].rows.items(of: actor, .message)[TurnOperation.itemID(number)] == nil {
                    partitions[index].completedMessages[actor, default: []].insert(number)
                }
            default: break
            }
        }
    }

    private mutating func check(
        _ entry: HistoryEntry, of turn: DecodedTurn, at index: Int, _ now: UInt64
    ) {
        let actor = turn.subject
        let rows = partitions[index].rows
        let name = "\(entry.path) of actor \(actor.rawValue) of p\(index)"
        let old = rows.items(of: actor, .history)[TurnOperation.itemID(entry.sequence)]
            .flatMap { try? HistoryEntry.decode($0) }
        if let old {
            if old.path != entry.path || old.operation.kind != entry.operation.kind {
                fail("I16: \(name) takes the place of \(old.path)")
            }
            if Self.isFinal(old.operation),
                Self.removingRequesters(old.operation) != Self.removingRequesters(entry.operation)
            {
                fail("I16: \(name) was \(old.operation), and is \(entry.operation) now")
            }
        } else {
            if entry.sequence <= partitions[index].sequences[actor] ?? 0, entry.sequence > 0 {
                fail("I16: \(name) is written at \(entry.sequence), which was used before")
            }
            partitions[index].sequences[actor] = entry.sequence
            if partitions[index].paths[actor]?[entry.path] != nil { fail("I16: \(name) happens again") }
            partitions[index].paths[actor, default: [:]][entry.path] = entry.sequence
        }
        checkTime(entry.operation, old?.operation, name, turn.time, now)
        recordStep(entry, turn, rows.rows[actor]?.stored)
    }

    private static func isFinal(_ operation: HistoryOperation) -> Bool {
        switch operation {
        case .step(.completed, _, _, _), .step(.failed, _, _, _), .turn, .sleep(_, done: true): true
        case .next(_, let taken): taken != nil
        case .call(_, _, let state): state != .waiting
        case .loop(_, _, let result): result != nil
        case .completion, .release, .send, .join, .race, .checkpoint, .attempt, .iteration: true
        default: false
        }
    }

    /// Returns the operation with `requester` cleared in each received message. Comparisons ignore that
    /// field, because the host may set it later.
    private static func removingRequesters(_ operation: HistoryOperation) -> HistoryOperation {
        guard case .next(let deadline, let taken?) = operation else { return operation }
        let messages = taken.map { message in
            var message = message
            message.requester = nil
            return message
        }
        return .next(deadline: deadline, taken: messages)
    }

    /// I14: no deadline fires early.
    private mutating func checkTime(
        _ operation: HistoryOperation, _ old: HistoryOperation?, _ name: String, _ time: UInt64, _ now: UInt64
    ) {
        var due: UInt64?
        switch operation {
        case .sleep(let until, true): due = until
        case .next(let deadline, let taken?) where taken.isEmpty: due = deadline
        case .call(_, let deadline, .timedOut): due = deadline
        default: break
        }
        if let due, due > time || due > now + timeErrorMicros {
            fail("I14: \(name) ends at \(time), before \(due)")
        }
        if case .sleep(let until, _) = operation, case .sleep(let before, _)? = old, until != before {
            fail("I14: \(name) was to end at \(before), and now at \(until)")
        }
    }

    private mutating func recordStep(_ entry: HistoryEntry, _ turn: DecodedTurn, _ actor: StoredActor?) {
        guard case .step(let state, _, _, _) = entry.operation, let actor else { return }
        let run: RunRecord? = actor.run.flatMap { try? RunRecord.decode($0) }
        let key = ActorHost.idempotencyKey(
            of: entry, actor: actor.address, id: turn.subject, lineage: run?.lineage ?? RunLineage(),
            in: identity)
        var fact = CommittedStep(partition: turn.partition, epoch: turn.epoch, isDone: false)
        switch state {
        case .completed, .failed, .uncommitted, .commitPending: fact.isDone = true
        case .retrying(let at, _): fact.retryAt = at
        case .started, .leased, .inDoubt: break
        }
        steps[key] = fact
    }

    // MARK: Item decoding

    static func outcomeTag(_ value: [UInt8]) -> UInt8? {
        var reader = ByteReader(value)
        guard (try? reader.byte()) != nil, (try? reader.varint()) != nil else { return nil }
        return try? reader.byte()
    }

    private static func inboxNumber(_ value: [UInt8]) -> UInt64 {
        var reader = ByteReader(value)
        guard (try? reader.byte()) != nil else { return 0 }
        return (try? reader.varint()) ?? 0
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0) { $0 << 8 | UInt64($1) }
    }
}
