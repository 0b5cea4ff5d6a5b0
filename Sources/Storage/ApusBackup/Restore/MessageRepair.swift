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
    private static let actorsPerRead: Int = 1_024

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
            if key.stage == .received {
                repeated += value - limit
                advanceSender(bound, to: value)
            } else {
                lost += value - limit
                advanceReceiver(bound, to: value)
            }
        }
        if !peers.isEmpty {
            findings.append(
                "messages between actors: \(lost) were lost, and up to \(repeated) may be sent again")
        }
        return peers
    }

    /// Makes a sender skip the numbers of the messages that it has forgotten, but that its peer has received.
    private mutating func advanceSender(_ sent: MessageCount.Key, to count: UInt64) {
        let watermarkID = Self.watermarkID(of: sent)
        operations[sent.partition, default: []] += [
            .deleteRange(.outbox, from: watermarkID, through: Self.outboxID(sent.flow, sent.peer, count)),
            .put(.outbox, id: watermarkID, Self.watermark(count, version: OutboxCore.version)),
        ]
    }

    /// Makes a receiver stop expecting the messages that it lacks, but that their sender has deleted.
    private mutating func advanceReceiver(_ received: MessageCount.Key, to count: UInt64) {
        let id = Array(Self.watermarkID(of: received).prefix(MessageCount.inboxIDBytes))
        let watermark = Self.watermark(count, version: InboxCore.version)
        operations[received.partition, default: []].append(.put(.inbox, id: id, watermark))
    }

    /// The ID of a stream's outbox watermark, which takes the place of message 0.
    private static func watermarkID(of key: MessageCount.Key) -> [UInt8] { outboxID(key.flow, key.peer, 0) }

    private static func watermark(_ count: UInt64, version: UInt8) -> [UInt8] {
        var writer = ByteWriter()
        writer.byte(version)
        writer.varint(count)
        return writer.bytes
    }

    /// Fails each waiting call whose request will not be sent again, and whose callee will not respond.
    private mutating func failLostCalls(
        from caller: Int, to peers: Set<Int>, _ files: [PartitionID: String]
    ) throws {
        guard let store = try files[PartitionID(caller)].map(StateStoreCopy.init) else { return }
        // Caches the results of `pendingCalls`, by callee.
        var pending = [Int: Set<UInt64>]()
        var last: ActorAddress?
        while true {
            let actors = try store.actors(limit: Self.actorsPerRead, after: last)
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
        // Skip the entries of earlier runs. Without a run record, there are none to skip.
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
        // A partition without a file is empty.
        guard let store = try files[PartitionID(callee)].map(StateStoreCopy.init) else { return [] }
        // The ID of a call in progress starts with the caller's partition, and ends with the call's number.
        let source = TurnOperation.itemID(UInt64(caller))
        let flow = MessageFlow.answer.rawValue
        var numbers = try store.items(of: .partition, space: .call).filter { $0.id.starts(with: source) }
            .map { try TurnOperation.itemNumber(Array($0.id.suffix(MemoryLayout<UInt64>.size))) }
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
        // The call's number identifies the response, so any sender will do if the target is malformed.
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
        let version: UInt8 = 1
        let failureTag: UInt8 = 5
        let metadataCount: UInt8 = 0
        var writer = ByteWriter()
        writer.raw([version, failureTag])
        let code = ActorError.Code.outcomeUnknown
        for text in [code.group, code.name, "the call was lost in a recovery, and may have been executed"] {
            writer.string(text)
        }
        writer.byte(metadataCount)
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
