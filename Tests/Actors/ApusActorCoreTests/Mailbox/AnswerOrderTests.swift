import ApusBase
import TestTiers
import Testing

@testable import ApusActorCore

/// One of two partitions, with the rules by which `Outbox` and `Inbox` drive their cores.
private struct Side {
    let id: PartitionID
    let peer: PartitionID
    var outbox: OutboxCore = OutboxCore()
    var inbox: InboxCore = InboxCore()
    /// The stored outbox, from which pages are read and a new owner starts.
    private var items: [[UInt8]: [UInt8]] = [:]
    /// The serial numbers of the messages and answers on each route, which the actor ID carries.
    private var sentCounts: [MessageRoute: UInt64] = [:]
    private var receivedCounts: [MessageRoute: UInt64] = [:]
    private(set) var answerCount: Int = 0
    private(set) var overtakingCount: Int = 0

    init(_ id: UInt32, peer: UInt32) {
        self.id = PartitionID(rawValue: id)
        self.peer = PartitionID(rawValue: peer)
    }

    mutating func post(_ content: ActorMessage.Content, from sender: ActorAddress, to target: ActorAddress) {
        let route = MessageRoute(from: sender, to: target)
        let serial = ActorID(rawValue: sentCounts[route, default: 0])
        sentCounts[route, default: 0] += 1
        var message = ActorMessage(sender: sender, target: target, actorID: serial, content: content)
        message.followsMessages = message.isAnswer && outbox.lastPendingNumber(on: route, to: peer) != nil
        let (_, operation) = outbox.post(message, to: peer, at: .zero)
        if case .ofPartition(.put(_, let id, let value)) = operation { items[id] = value }
    }

    /// Starts again from the stored messages, none of which was deleted.
    mutating func failOver() throws {
        outbox = OutboxCore()
        for (id, value) in items.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            try outbox.restore(id: id, value: value)
        }
    }

    mutating func takeBatches(now: UInt64) throws -> [OutboxCore.OutgoingBatch] {
        var batches = outbox.takeBatches(from: id, committed: .zero, now: now)
        for stream in outbox.streamsNeedingPages {
            let page = try #require(outbox.page(of: stream, bytesMax: MessageBatch.targetByteCount))
            let numbers =
                try TurnOperation.itemNumber(
                    Array(page.firstID[5...]))...TurnOperation.itemNumber(Array(page.lastID[5...]))
            let ids: [[UInt8]] = numbers.map { page.firstID[..<5] + TurnOperation.itemID($0) }
            let stored = ids.map { (id: $0, value: items[$0] ?? []) }
            batches.append(try outbox.takeBatch(of: page, items: stored, from: id, now: now))
        }
        return batches
    }

    /// Applies a batch. Every second call sends a message to its caller before it responds.
    mutating func receive(_ batch: MessageBatch) -> BatchResult {
        var isHeld: Bool = false
        if case .perform(let start) = inbox.decision(for: batch) {
            for (index, message) in batch.messages.enumerated().dropFirst(start) {
                isHeld = !message.isResponse && !outbox.hasRoom(for: 1, 0, to: peer, flow: .answer)
                if isHeld { break }
                _ = inbox.markApplied(batch.firstNumber + UInt64(index), from: peer, batch.flow)
                apply(message)
            }
        }
        return .received(through: inbox.lastApplied(from: peer, batch.flow), isHeld: isHeld)
    }

    private mutating func apply(_ message: ActorMessage) {
        if message.isAnswer {
            answerCount += 1
            if receivedCounts[message.route, default: 0] < message.actorID.rawValue { overtakingCount += 1 }
        }
        receivedCounts[message.route, default: 0] += 1
        guard case .call(let action, _) = message.content else { return }
        if action == "send" {
            post(.send(queue: "q", body: [], MessageDelivery()), from: message.target, to: message.sender)
        }
        post(.answer(to: 0, reply: []), from: message.target, to: message.sender)
    }
}

@Suite("The order of answers in the streams between two partitions")
struct AnswerOrderTests {
    @Test(
        "W62: answers keep their order, and full streams in both directions drain",
        arguments: 0..<TestTier.choose(quick: 1 as UInt64, system: 4))
    func fullStreamsDrain(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var sides: [Side] = [Side(1, peer: 2), Side(2, peer: 1)]
        let actors: [[ActorAddress]] = try ["left", "right"].map { kind in
            try (0..<40).map { try #require(ActorAddress(path: "\(kind)/\($0)")) }
        }
        let callCount: Int = OutboxCore.countMax + 2 * MessageBatch.messagesMax
        for index in sides.indices {
            for number in 0..<callCount {
                // The first calls fill the answer stream, because their routes have no messages.
                let isLate: Bool = number > OutboxCore.countMax - MessageBatch.messagesMax
                let sender: ActorAddress = actors[index][Int.random(in: 0..<20, using: &random)]
                let target: ActorAddress = actors[1 - index][
                    Int.random(in: isLate ? 18..<22 : 20..<40, using: &random)]
                sides[index].post(
                    .call(action: isLate && number % 9 == 0 ? "send" : "read", input: []), from: sender,
                    to: target)
            }
        }
        var wasFull: Bool = false
        for round in 1...400 as ClosedRange<UInt64> where !sides.allSatisfy(\.outbox.isEmpty) {
            let now: UInt64 = round * OutboxCore.resendTimeoutMicros
            for index in sides.indices {
                if round == 30 + seed { try sides[index].failOver() }
                for shipment in try sides[index].takeBatches(now: now) {
                    // The answer streams are unavailable at first.
                    let isLost: Bool =
                        shipment.batch.flow == .answer && round < 40
                        || Int.random(in: 0..<5, using: &random) == 0
                    let result: BatchResult = isLost ? .unavailable : sides[1 - index].receive(shipment.batch)
                    if case .received(_, isHeld: true) = result { wasFull = true }
                    _ = sides[index].outbox.handleResult(
                        result, of: shipment.stream, attempt: shipment.attempt, now: now)
                }
            }
        }
        #expect(wasFull)
        #expect(sides.map(\.answerCount) == [callCount, callCount])
        #expect(sides.map(\.overtakingCount) == [0, 0])
        #expect(sides.map(\.outbox.count) == [0, 0])
    }
}
