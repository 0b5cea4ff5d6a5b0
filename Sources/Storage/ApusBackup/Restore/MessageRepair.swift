import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Foundation

/// Repairs the message streams between partitions that were restored to different times (D70). It changes
/// nothing in a consistent set of partitions. See `OutboxCore` and `InboxCore` for the stored formats.
///
/// A sender that is behind its receiver skips the numbers that the receiver has seen. A call whose request or
/// response was lost receives an error as its response, so that its run does not wait forever.
package struct MessageRepair {
    private var counts: [MessageCount.Key: UInt64] = [:]
    private var operations: [Int: [TurnOperation]] = [:]
    private var findings: [String] = []

    /// Repairs state store files that are about to be staged.
    /// - Parameters:
    ///   - files: The path of each partition that is not empty. The repair can add files.
    ///   - scratch: The directory for those new files.
    /// - Returns: The lost messages and failed calls, for the operator.
    package static func run(on files: inout [PartitionID: String], scratch: String) throws -> [String] {
        var repair = MessageRepair()
        for (partition, path) in files {
            // Keep no file open here, because there can be more partitions than file descriptors.
            for count in try MessageCount.all(in: StateStoreCopy(path: path), of: Int(partition.rawValue)) {
                repair.counts[count.key] = max(repair.counts[count.key] ?? 0, count.value)
            }
        }
        let disagreements = repair.alignStreams()
        for (caller, peers) in disagreements.sorted(by: { $0.key < $1.key }) {
            try repair.failLostCalls(from: caller, to: peers, files)
        }
        for (number, operations) in repair.operations {
            let partition = PartitionID(number)
            let path = files[partition] ?? "\(scratch)/apus-\(UUID()).new"
            if files[partition] == nil {
                try StoreFile.replace(path, with: StagedBackup.emptyStateStore(scratch: path))
                files[partition] = path
            }
            try append(operations, to: partition, at: path)
        }
        return repair.findings
    }

    private func count(
        _ stage: MessageCount.Stage, _ flow: MessageFlow, at partition: Int, _ peer: Int
    ) -> UInt64 {
        counts[MessageCount.Key(stage: stage, flow: flow.rawValue, partition: partition, peer: peer)] ?? 0
    }

    private static func outboxID(_ flow: UInt8, _ peer: Int, _ number: UInt64) -> [UInt8] {
        [flow] + TurnOperation.itemID(UInt64(peer)).suffix(4) + TurnOperation.itemID(number)
    }

    /// Advances each sender that is behind its receiver, and each receiver that has lost messages.
    /// - Returns: For each partition, the peers with which it disagrees.
    private mutating func alignStreams() -> [Int: Set<Int>] {
        var peers = [Int: Set<Int>]()
        var lost = UInt64(0)
        var repeated = UInt64(0)
        for (key, value) in counts {
            guard let bound = key.upperBoundKey else { continue }
            let limit = counts[bound, default: 0]
            guard value > limit else { continue }
            peers[key.partition, default: []].insert(key.peer)
            peers[key.peer, default: []].insert(key.partition)
            counts[bound] = value
            var watermark = ByteWriter()
            watermark.byte(key.stage == .received ? OutboxCore.version : InboxCore.version)
            watermark.varint(value)
            let first = Self.outboxID(key.flow, key.partition, 0)
            if key.stage == .received {
                // The peer has forgotten messages that it sent, so it skips their numbers.
                repeated += value - limit
                operations[key.peer, default: []] += [
                    .deleteRange(
                        .outbox, from: first, through: Self.outboxID(key.flow, key.partition, value)),
                    .put(.outbox, id: first, watermark.bytes),
                ]
            } else {
                // The peer lacks messages that their sender has deleted, so it stops expecting them.
                lost += value - limit
                let inboxID = Array(first.dropLast(8))
                operations[key.peer, default: []].append(.put(.inbox, id: inboxID, watermark.bytes))
            }
        }
        if !peers.isEmpty {
            findings.append(
                "messages between actors: \(lost) were lost, and up to \(repeated) may be sent again")
        }
        return peers
    }

    /// Fails each waiting call whose request will not be sent again, and whose callee will not respond.
    private mutating func failLostCalls(
        from caller: Int, to peers: Set<Int>, _ files: [PartitionID: String]
    ) throws {
        guard let store = try files[PartitionID(caller)].map(StateStoreCopy.init) else { return }
        var pending = [Int: Set<UInt64>]()
        var last: ActorAddress?
        while true {
            let actors = try store.actors(limit: 1_024, after: last)
            guard !actors.isEmpty else { return }
            last = actors.last?.address
            for actor in actors {
                for call in try Self.waitingCalls(of: actor, in: store)
                where peers.contains(Int(call.partition)) {
                    let callee = Int(call.partition)
                    let known = try pending[callee] ?? pendingCalls(from: caller, at: callee, files)
                    pending[callee] = known
                    let delivered = max(
                        count(.received, .request, at: callee, caller),
                        count(.deleted, .request, at: caller, callee))
                    if call.number <= delivered, !known.contains(call.number) {
                        fail(call, of: actor, in: caller)
                    }
                }
            }
        }
    }

    /// Returns the calls for which the actor's current run awaits a response.
    private static func waitingCalls(of actor: StoredActor, in store: StateStoreCopy) throws -> [SentMessage]
    {
        let first = try actor.run.map { try RunRecord.decode($0).lineage.firstSequence } ?? 0
        let entries = try store.items(of: actor.id, space: .history).map { try HistoryEntry.decode($0.body) }
            .filter { $0.sequence >= first }
        var core = WorkflowCore(startedAt: actor.createdAt)
        core.restore(all: entries)
        var calls: Set<SentMessage> = []
        for case .call(let sent, _, .waiting) in entries.map(\.operation)
        where core.waitingCall(partition: sent.partition, number: sent.number) != nil {
            calls.insert(sent)
        }
        return calls.sorted { $0.number < $1.number }
    }

    /// Returns the numbers of the calls that `callee` is still executing, or whose responses it will send.
    private func pendingCalls(
        from caller: Int, at callee: Int, _ files: [PartitionID: String]
    ) throws -> Set<UInt64> {
        guard let store = try files[PartitionID(callee)].map(StateStoreCopy.init) else { return [] }
        let source = TurnOperation.itemID(UInt64(caller))
        let flow = MessageFlow.answer.rawValue
        var numbers = try store.items(of: .partition, space: .call).filter { $0.id.starts(with: source) }
            .map { try TurnOperation.itemNumber(Array($0.id.suffix(8))) }
        let received = count(.received, .answer, at: caller, callee)
        let undelivered = try store.items(
            of: .partition, space: .outbox, from: Self.outboxID(flow, caller, received + 1),
            through: Self.outboxID(flow, caller, .max))
        for item in undelivered {
            if case .answer(let number, _) = try ActorMessage.decode(item.body).content {
                numbers.append(number)
            }
        }
        return Set(numbers)
    }

    /// Adds an error response for a lost call to the outbox of the callee's partition.
    private mutating func fail(_ call: SentMessage, of actor: StoredActor, in caller: Int) {
        let callee = Int(call.partition)
        let flow = MessageFlow.answer.rawValue
        let number = count(.sent, .answer, at: callee, caller) + 1
        counts[MessageCount.Key(stage: .sent, flow: flow, partition: callee, peer: caller)] = number
        let response = ActorMessage(
            sender: ActorAddress(path: call.target) ?? actor.address, target: actor.address,
            actorID: actor.id,
            content: .answer(to: call.number, reply: Self.lostCallReply))
        operations[callee, default: []].append(
            .put(.outbox, id: Self.outboxID(flow, caller, number), response.encoded()))
        findings.append(
            "the call from \(actor.address) to \(call.target) was lost, and will fail")
    }

    /// The error of a lost call, in version 1 of `ReplyRecord`.
    static var lostCallReply: [UInt8] {
        var writer = ByteWriter()
        writer.raw([1, 5])
        let code = ActorError.Code.outcomeUnknown
        for text in [code.group, code.name, "the call was lost in a recovery, and may have been executed"] {
            writer.string(text)
        }
        writer.byte(0)
        return writer.bytes
    }

    /// Applies the operations as the partition's next record.
    private static func append(
        _ operations: [TurnOperation], to partition: PartitionID, at path: String
    ) throws {
        let end = try StateStoreCopy(path: path).end
        var body = TurnBody(actor: nil)
        for operation in operations {
            body.append(.ofPartition(operation))
        }
        let (bytes, hash) = body.sealed(
            partition: partition, epoch: end.epoch, position: end.position.next, time: end.time,
            previousHash: end.hash)
        let record = SealedRecord(partition: partition, position: end.position.next, hash: hash, bytes: bytes)
        try StagedBackup.replay([record], into: path, version: nil)
    }
}
