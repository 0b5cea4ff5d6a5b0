import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Foundation

/// Repairs the message streams between partitions that were restored to different times (D70). It changes
/// no stream in a consistent set of partitions. See `OutboxCore` and `InboxCore` for the stored formats.
///
/// A sender that is behind its receiver skips the numbers that the receiver has seen. A call whose request or
/// response was lost receives an error as its response, so that its run does not wait forever.
/// The repair also revokes all leases, because their workers may have progressed beyond the restored data.
package struct MessageRepair {
    private static let actorsPerRead: Int = 1_024

    private var counts: [MessageCount.Key: UInt64] = [:]
    /// For each partition, the peers with which its calls may have been lost.
    private var disagreements: [Int: Set<Int>] = [:]
    /// For each partition in `disagreements`, the calls to those peers for which its runs wait.
    private var awaitedCalls: [Int: [AwaitedCall]] = [:]
    /// For each caller and callee, the numbers of the calls that will still receive a response. A failed
    /// read matters only if a run waits for that callee.
    private var pendingCalls: [Int: [Int: Result<Set<UInt64>, any Error>]] = [:]
    /// The changes to each partition's own items.
    private(set) var operations: [Int: [TurnOperation]] = [:]
    /// The lost messages and failed calls, for the operator.
    private(set) var findings: [String] = []

    private struct AwaitedCall {
        var call: SentMessage
        var caller: ActorAddress
        var callerID: ActorID
    }

    /// Repairs state store files that are about to be staged.
    /// - Parameters:
    ///   - files: The path of each partition that is not empty. The repair can add files.
    ///   - scratch: The directory for those new files.
    ///   - losses: The results of a salvage, after which runs may wait for calls that no outbox has.
    ///   - hold: The changes of a `RestoredHold`. They share the repair's record, which `RepairUndo` reverts.
    /// - Returns: The lost messages and failed calls, for the operator.
    package static func run(
        on files: inout [PartitionID: String], scratch: String,
        after losses: [PartitionID: PartitionLosses] = [:], hold: [PartitionID: TurnOperation] = [:]
    ) throws -> [String] {
        var repair = MessageRepair()
        try repair.readStreams(in: files)
        for (partition, path) in files where losses[partition]?.isEmpty == false {
            let caller = Int(partition.rawValue)
            let callees: Set<Int> = try repair.skipMissingRequests(from: caller, at: path)
            repair.disagreements[caller] = callees
        }
        repair.alignStreams()
        try repair.readCalls(in: files)
        try repair.finish(hold: hold)
        try apply(repair.operations, to: &files, scratch: scratch)
        return repair.findings
    }

    /// The partitions whose state stores `readCalls` needs after `alignStreams`.
    var disagreeingPartitions: Set<Int> { Set(disagreements.keys).union(disagreements.values.joined()) }

    /// Reads the highest counts of all streams, and revokes the leases. Pass each state store once, in any
    /// number of calls. Opens one file at a time, because there can be more partitions than file descriptors.
    mutating func readStreams(in files: [PartitionID: String]) throws {
        try revokeLeases(in: files)
        for (partition, path) in files {
            for count in try MessageCount.all(in: StateStoreCopy(path: path), of: Int(partition.rawValue)) {
                counts[count.key] = max(counts[count.key, default: 0], count.value)
            }
        }
    }

    /// Treats each request that a run awaits, but that its outbox has no trace of, as sent and deleted, so
    /// that its number is not reused. Returns the partitions that runs are waiting for.
    private mutating func skipMissingRequests(from caller: Int, at path: String) throws -> Set<Int> {
        let store = try StateStoreCopy(path: path)
        var highest: [Int: UInt64] = [:]
        try Self.forEachActor(in: store) { actor in
            for call in try Self.readableCalls(of: actor, in: store) {
                highest[Int(call.partition)] = max(highest[Int(call.partition), default: 0], call.number)
            }
        }
        for (callee, number) in highest where number > count(.sent, flow: .request, at: caller, peer: callee)
        {
            var key = MessageCount.Key(
                stage: .sent, flow: MessageFlow.request.rawValue, partition: caller, peer: callee)
            advanceSender(key, to: number)
            counts[key] = number
            key.stage = .deleted
            counts[key] = number
        }
        return Set(highest.keys)
    }

    /// A doubtful actor's history may be undecodable, which must not prevent the repair. The node reports it.
    private static func readableCalls(of actor: StoredActor, in store: StateStoreCopy) throws -> [SentMessage]
    {
        do { return try waitingCalls(of: actor, in: store) } catch is WireError { return [] }
    }

    /// Ends the running jobs, so that their steps resume from the restored checkpoints (W120).
    private mutating func revokeLeases(in files: [PartitionID: String]) throws {
        for (partition, path) in files {
            for item in try StateStoreCopy(path: path).items(of: .partition, space: .claim) {
                // An undecodable claim must not prevent the restore. The node reports it.
                guard var claim = try? ClaimRecord.decode(item.body), claim.stage == .leased else { continue }
                claim.job?.revoke()
                let operation = TurnOperation.put(.claim, id: item.id, claim.encoded())
                operations[Int(partition.rawValue), default: []].append(operation)
            }
        }
    }

    /// Writes the planned changes. For an empty partition, first creates a state store in `scratch`.
    static func apply(
        _ operations: [Int: [TurnOperation]], to files: inout [PartitionID: String], scratch: String
    ) throws {
        for (number, changes) in operations {
            let partition = PartitionID(number)
            let path = files[partition] ?? ScratchFile.uniquePath(in: scratch)
            if files[partition] == nil {
                try StoreFile.replace(path, with: StagedBackup.emptyStateStore(scratchDirectory: scratch))
                files[partition] = path
            }
            try RepairUndo.save(changes, of: partition, store: path)
            try Self.append(changes, to: partition, at: path)
        }
    }

    private func count(
        _ stage: MessageCount.Stage, flow: MessageFlow, at partition: Int, peer: Int
    ) -> UInt64 {
        counts[MessageCount.Key(stage: stage, flow: flow.rawValue, partition: partition, peer: peer)] ?? 0
    }

    private static func outboxID(flow: UInt8, peer: Int, number: UInt64) -> [UInt8] {
        [flow] + Array(TurnOperation.itemID(UInt64(peer)).suffix(4)) + TurnOperation.itemID(number)
    }

    /// Advances each sender that is behind its receiver, and each receiver that has lost messages.
    /// Adds the totals to `findings`, and the affected partitions to `disagreements`.
    mutating func alignStreams() {
        var peers = [Int: Set<Int>]()
        var lost: UInt64 = 0
        var repeated: UInt64 = 0
        for (key, count) in counts {
            guard let peerKey = key.upperBoundKey else { continue }
            let peerCount = counts[peerKey, default: 0]
            guard count > peerCount else { continue }
            peers[key.partition, default: []].insert(key.peer)
            peers[key.peer, default: []].insert(key.partition)
            counts[peerKey] = count
            switch key.stage {
            case .received:
                repeated += MessageEra.distance(from: peerCount, to: count)
                advanceSender(peerKey, to: count)
            case .deleted:
                lost += MessageEra.distance(from: peerCount, to: count)
                advanceReceiver(peerKey, to: count)
            case .sent: assertionFailure("a count of sent messages has no upper bound")
            }
        }
        if !peers.isEmpty {
            findings.append(
                "messages between actors: \(lost) were lost, and up to \(repeated) may be sent again")
        }
        disagreements.merge(peers) { $0.union($1) }
    }

    /// Makes a sender skip the numbers of the messages that it has forgotten, but that its peer has received.
    private mutating func advanceSender(_ sent: MessageCount.Key, to count: UInt64) {
        let watermarkID = Self.watermarkID(of: sent)
        operations[sent.partition, default: []] += [
            .deleteRange(
                .outbox, from: watermarkID,
                through: Self.outboxID(flow: sent.flow, peer: sent.peer, number: count)),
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
    private static func watermarkID(of key: MessageCount.Key) -> [UInt8] {
        outboxID(flow: key.flow, peer: key.peer, number: 0)
    }

    private static func watermark(_ count: UInt64, version: UInt8) -> [UInt8] {
        var writer = ByteWriter()
        writer.byte(version)
        writer.varint(count)
        return writer.bytes
    }

    /// Reads the calls between the partitions that disagree. Pass each state store once, in any number of
    /// calls. A partition without a file is empty.
    mutating func readCalls(in files: [PartitionID: String]) throws {
        let needed: Set<Int> = disagreeingPartitions
        for (partition, path) in files where needed.contains(Int(partition.rawValue)) {
            let number = Int(partition.rawValue)
            let store = try StateStoreCopy(path: path)
            for (caller, callees) in disagreements where callees.contains(number) {
                let pending = Result { try readPendingCalls(from: caller, at: number, in: store) }
                pendingCalls[caller, default: [:]][number] = pending
            }
            guard let callees = disagreements[number] else { continue }
            try Self.forEachActor(in: store) { actor in
                for call in try Self.readableCalls(of: actor, in: store)
                where callees.contains(Int(call.partition)) {
                    let awaited = AwaitedCall(call: call, caller: actor.address, callerID: actor.id)
                    awaitedCalls[number, default: []].append(awaited)
                }
            }
        }
    }

    /// Fails each waiting call whose request will not be sent again, and whose callee will not respond. Then
    /// adds the changes to the hold.
    mutating func finish(hold: [PartitionID: TurnOperation]) throws {
        for (caller, calls) in awaitedCalls.sorted(by: { $0.key < $1.key }) {
            for awaited in calls {
                let callee = Int(awaited.call.partition)
                let willBeSentAgain = awaited.call.number > lastDeliveredRequest(from: caller, to: callee)
                let pending: Set<UInt64> = try pendingCalls[caller]?[callee]?.get() ?? []
                let willBeAnswered = pending.contains(awaited.call.number)
                if !willBeSentAgain, !willBeAnswered { fail(awaited, in: caller) }
            }
        }
        for (partition, change) in hold { operations[Int(partition.rawValue), default: []].append(change) }
    }

    /// Returns the number of the last request that either partition regards as delivered.
    private func lastDeliveredRequest(from caller: Int, to callee: Int) -> UInt64 {
        let received = count(.received, flow: .request, at: callee, peer: caller)
        let deleted = count(.deleted, flow: .request, at: caller, peer: callee)
        return max(received, deleted)
    }

    /// Visits all actors of a state store, and reads only `actorsPerRead` of them at a time.
    private static func forEachActor(in store: StateStoreCopy, visit: (StoredActor) throws -> Void) throws {
        var actors = try store.actors(limit: actorsPerRead, after: nil)
        while let last = actors.last {
            try actors.forEach(visit)
            actors = try store.actors(limit: actorsPerRead, after: last.address)
        }
    }

    /// Returns the calls for which the actor's current run awaits a response, ordered by number.
    private static func waitingCalls(of actor: StoredActor, in store: StateStoreCopy) throws -> [SentMessage]
    {
        // Skip the entries of earlier runs. Without a run record, there are none to skip.
        let firstSequence = try actor.run.map { try RunRecord.decode($0).lineage.firstSequence } ?? 0
        let entries = try store.items(of: actor.id, space: .history).map { try HistoryEntry.decode($0.body) }
            .filter { $0.sequence >= firstSequence }
        var core = WorkflowCore(startedAt: actor.createdAt)
        core.restore(all: entries)
        var calls: Set<SentMessage> = []
        for case .call(let sent, _, .waiting) in entries.map(\.operation) {
            // A later entry may have completed the call, which only the restored history shows.
            let isStillWaiting = core.waitingCall(partition: sent.partition, number: sent.number) != nil
            if isStillWaiting { calls.insert(sent) }
        }
        return calls.sorted { $0.number < $1.number }
    }

    /// Returns the numbers of the calls that `callee` is still executing, or whose responses it will send.
    private func readPendingCalls(
        from caller: Int, at callee: Int, in store: StateStoreCopy
    ) throws -> Set<UInt64> {
        // The ID of a call in progress starts with the caller's partition, and ends with the call's number.
        let callerPrefix = TurnOperation.itemID(UInt64(caller))
        let inProgress = try store.items(of: .partition, space: .call).filter {
            $0.id.starts(with: callerPrefix)
        }
        var numbers = try inProgress.map { call in
            try TurnOperation.itemNumber(Array(call.id.suffix(MemoryLayout<UInt64>.size)))
        }

        // A response that follows earlier messages is in the request stream.
        for flow in [MessageFlow.answer, .request] {
            let received = count(.received, flow: flow, at: caller, peer: callee)
            let undelivered = try store.items(
                of: .partition, space: .outbox,
                from: Self.outboxID(flow: flow.rawValue, peer: caller, number: received + 1),
                through: Self.outboxID(flow: flow.rawValue, peer: caller, number: .max))
            for item in undelivered {
                if case .answer(let number, _) = try ActorMessage.decode(item.body).content {
                    numbers.append(number)
                }
            }
        }
        return Set(numbers)
    }

    /// Adds an error response for a lost call to the outbox of the callee's partition, and reports the call.
    private mutating func fail(_ awaited: AwaitedCall, in caller: Int) {
        let call: SentMessage = awaited.call
        let callee = Int(call.partition)
        let flow = MessageFlow.answer.rawValue
        let number = count(.sent, flow: .answer, at: callee, peer: caller) + 1
        counts[MessageCount.Key(stage: .sent, flow: flow, partition: callee, peer: caller)] = number
        // The call's number identifies the response, so any sender will do if the target is malformed.
        let response = ActorMessage(
            sender: ActorAddress(path: call.target) ?? awaited.caller, target: awaited.caller,
            actorID: awaited.callerID,
            content: .answer(to: call.number, reply: Self.lostCallReply))
        operations[callee, default: []].append(
            .put(.outbox, id: Self.outboxID(flow: flow, peer: caller, number: number), response.encoded()))
        findings.append(
            "the call from \(awaited.caller) to \(call.target) was lost, and will fail")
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
        // An earlier release would ignore the hold, so it must reject the state store.
        let version: FormatVersion? =
            operations.contains(HoldItem.creation) ? .v9 : nil
        try StagedBackup.replay([record], into: path, version: version)
    }
}
