import ApusActorCore
import ApusBase
import ApusProtocol

extension FuzzTarget {
    /// Checks that a decoded inter-actor message is unchanged after encoding and decoding again.
    package static let actorMessage = FuzzTarget("ActorMessage", corpus: messages.map { $0.encoded() }) {
        bytes in
        guard let message = try? ActorMessage.decode(bytes) else { return nil }
        return (try? ActorMessage.decode(message.encoded())) == message
            ? nil : "a message changed on its way: \(message)"
    }

    /// Checks that a decoded batch round-trips, and that an inbox applies it at most once.
    package static let messageBatch = FuzzTarget("MessageBatch", corpus: batches.map { $0.encoded() }) {
        bytes in
        guard let batch = try? MessageBatch.decode(bytes) else { return nil }
        guard (try? MessageBatch.decode(batch.encoded())) == batch else {
            return "a batch changed on its way: \(batch)"
        }
        var inbox = InboxCore()
        _ = inbox.lostCount(before: batch)
        guard case .perform(let index) = inbox.decision(for: batch) else { return nil }
        guard batch.messages.indices.contains(index) else { return "a batch has no message \(index)" }
        _ = inbox.markApplied(batch.lastNumber, from: batch.source, batch.flow)
        return inbox.decision(for: batch) == .nothing ? nil : "a batch is performed twice"
    }

    /// Checks that a decoded batch result is unchanged after encoding and decoding again.
    package static let batchResult = FuzzTarget(
        "BatchResult",
        corpus: [
            BatchResult.received(through: 1 << 40, isHeld: true).encoded(), BatchResult.unavailable.encoded(),
        ]
    ) { bytes in
        guard let result = try? BatchResult.decode(bytes) else { return nil }
        guard (try? BatchResult.decode(result.encoded())) == result else { return "a result changed" }
        // The outbox must tolerate any result from the receiver.
        var outbox = OutboxCore()
        let there = PartitionID(rawValue: 2)
        _ = outbox.post(messages[0], to: there, at: .zero)
        for shipment in outbox.takeBatches(from: PartitionID(rawValue: 1), committed: .zero, now: 0) {
            _ = outbox.handleResult(result, of: shipment.stream, attempt: shipment.attempt, now: 1)
        }
        _ = outbox.post(messages[0], to: there, at: .zero)
        _ = outbox.trim()
        return nil
    }

    /// Restores an inbox and an outbox from a fuzzed item, and checks that the outbox can be drained. The
    /// first input byte is the length of the item ID.
    package static let messageStreams = FuzzTarget("MessageStreams", corpus: streamCorpus) { bytes in
        let count = min(Int(bytes.first ?? 0), max(bytes.count - 1, 0))
        let id = Array(bytes.dropFirst().prefix(count))
        let value = Array(bytes.dropFirst(1 + count))
        var inbox = InboxCore()
        try? inbox.restore(id: id, value: value)
        _ = try? MessageEra.decode(outboxItem: id, body: value)
        var outbox = OutboxCore()
        guard (try? outbox.restore(id: id, value: value)) != nil else { return nil }
        let shipments = outbox.streamsNeedingPages.compactMap { stream in
            outbox.page(of: stream, bytesMax: 1).flatMap {
                try? outbox.takeBatch(of: $0, items: [(id, value)], from: PartitionID(rawValue: 1), now: 0)
            }
        }
        for shipment in shipments {
            let result = BatchResult.received(through: shipment.batch.lastNumber, isHeld: false)
            _ = outbox.handleResult(result, of: shipment.stream, attempt: shipment.attempt, now: 1)
        }
        guard outbox.isEmpty else { return "a message was not shipped" }
        return outbox.trim().count == 2 * shipments.count ? nil : "what has arrived is not deleted"
    }

    /// Checks that a decoded undelivered message round-trips. Also restores a message with the input as its
    /// item ID, and checks that adding another message does not trap.
    package static let undeliveredMessage = FuzzTarget(
        "UndeliveredMessage", corpus: [sampleUndelivered.encoded()]
    ) {
        bytes in
        var kept = try? UndeliveredMessages(firstID: bytes) {
            $0 == bytes ? sampleUndelivered.encoded() : nil
        }
        _ = kept?.add(sampleUndelivered)
        guard let message = try? UndeliveredMessage.decode(bytes) else { return nil }
        return (try? UndeliveredMessage.decode(message.encoded())) == message
            ? nil : "a message changed on its way: \(message)"
    }

    private static let messages: [ActorMessage] = {
        guard let kind = try? ActorKind("order"), let one = try? ActorKey(["a"]),
            let other = try? ActorKey(["2024", "", "ü/🛒"])
        else { return [] }
        let contents: [ActorMessage.Content] = [
            .send(queue: "q", body: Array("{}".utf8), MessageDelivery()),
            .send(
                queue: "é", body: [],
                MessageDelivery(delayMicros: 1 << 40, priority: 9, deduplicationKey: "k")),
            .call(action: "add", input: [0x31]), .answer(to: 1 << 40, reply: [1, 4]),
            .request(queue: "q", body: [0x31], MessageOptions(delayMillis: 5, deduplicationKey: "a/b")),
            .awaitRun(timeoutMillis: 9), .withdrawWait(call: 7), .finishResend(endNumber: 3),
            .returned(queue: "q", body: [1], error: [2]),
            .returned(queue: "q", body: [1], error: [2], MessageDelivery(priority: 1)),
        ]
        return contents.map { content in
            var message = ActorMessage(
                sender: ActorAddress(kind: kind, key: one), target: ActorAddress(kind: kind, key: other),
                actorID: ActorID(rawValue: 300), content: content)
            if case .call = content { message.workHash = 7 }
            return message
        }
    }()

    private static let batches: [MessageBatch] = [false, true].map { isAnswer in
        MessageBatch(
            source: PartitionID(rawValue: 1), destination: PartitionID(rawValue: 258),
            flow: isAnswer ? .answer : .request, acknowledged: 0, first: 1,
            messages: messages.filter { $0.isResponse == isAnswer })
    }

    private static let streamCorpus: [[UInt8]] = {
        var items: [(id: [UInt8], value: [UInt8])] = []
        func keep(_ operation: TurnOperation) {
            if case .ofPartition(.put(_, let id, let value)) = operation { items.append((id, value)) }
        }
        var outbox = OutboxCore()
        for message in messages {
            keep(outbox.post(message, to: PartitionID(rawValue: 258), at: .zero).operation)
        }
        for shipment in outbox.takeBatches(from: PartitionID(rawValue: 1), committed: .zero, now: 0) {
            let result = BatchResult.received(through: 1, isHeld: false)
            _ = outbox.handleResult(result, of: shipment.stream, attempt: shipment.attempt, now: 1)
        }
        outbox.trim().forEach(keep)
        items.append((MessageEra.itemID, MessageEra(ofNumber: 1 << 50).encoded()))
        var inbox = InboxCore()
        keep(inbox.markApplied(1 << 40, from: PartitionID(rawValue: 3), .answer))
        return items.map { [UInt8($0.id.count)] + $0.id + $0.value }
    }()

    private static let sampleUndelivered: UndeliveredMessage = {
        UndeliveredMessage(
            time: 1 << 50, target: messages[0].target, queue: "q", body: [1, 2], error: [3])
    }()
}
