import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusActorData
@testable import ApusRuntime
@testable import WorkflowTrials

private struct RenamedMailroom: DurableActor {
    struct Queues: Declarations { let jobs: Queue<Int> = Queue(formerly: "mail") }
}

private struct RenamedMailrooms: Registry { let workshop: RenamedMailroom = RenamedMailroom() }

@Suite("Queues without a shard")
struct QueuePartTests {
    private let host: FakeHost
    private var queues: QueuePart { host.parts.queues }

    init() throws { host = try FakeHost(Workshops()) }

    @discardableResult
    private func send(
        _ body: String, to queue: String = "jobs", waits: Bool = false, key: String? = nil
    ) -> FakeRequest {
        let body = Payload(body)
        let options = MessageOptions()
        let operation: ActorRequest.Operation =
            waits
            ? .request(queue: queue, body: body, timeoutMillis: nil, options: options)
            : .send(queue: queue, body: body, options: options)
        let request = host.request(operation, key: key)
        if host.lookUp(request) == .new {
            queues.intake.send(body, to: queue, options, waits: waits, nil, request.shardRequest, host)
        }
        host.commit()
        return request
    }

    /// Returns the code of the error with which the message is rejected, or nil if it is accepted.
    private func receive(key: String? = nil) -> String? {
        let delivery = MessageDelivery(delayMicros: 0, priority: 0, deduplicationKey: key)
        do {
            try queues.intake.receive(Array("1".utf8), to: "jobs", delivery, position: { .wake(at: 0) }, host)
            return nil
        } catch {
            return error.code
        }
    }

    private func take(from host: FakeHost) -> [QueuedMessage] {
        host.parts.queues.take(from: ["jobs"], upTo: 10, at: host.now.rawValue)
    }

    @Test("Accepted messages survive in order")
    func acceptedMessagesSurviveInOrder() throws {
        #expect(["1", "2", "3"].map { send($0).outcome } == ["accepted", "accepted", "queue.full"])
        #expect(take(from: try host.reactivated()).map { Payload($0.body).text } == ["1", "2"])
    }

    @Test("Invalid messages write nothing")
    func invalidMessagesWriteNothing() {
        #expect(send("\"text\"").outcome == "actor.validation_error")
        #expect(send("1", waits: true).outcome != nil)
        host.hasRunEnded = true
        #expect(send("1").outcome == "actor.run_ended")
        #expect(host.records.isEmpty)
    }

    @Test("A waiting run gets the message without it being stored")
    func aWaitingRunGetsTheMessageWithoutItBeingStored() {
        host.awaitedQueue = "jobs"
        #expect(send("1").outcome == "accepted")
        #expect(host.deliveredMessages.count == 1)
        #expect(queues.mailbox.count == 0)
        #expect(host.fakeStorage.items(in: .message).isEmpty)
    }

    @Test("A deduplication key applies within a turn and across senders")
    func aDeduplicationKeyAppliesWithinATurnAndAcrossSenders() throws {
        host.result(of: "queueTwice")
        #expect(receive(key: "same") == nil)
        #expect(take(from: host).map { Payload($0.body).text } == ["1"])
    }

    @Test(
        "Other actors exceed a queue's capacity, up to its maximum size", arguments: [false, true])
    func otherActorsExceedTheCapacity(isParked: Bool) {
        host.isParked = isParked
        host.settings.queueBacklogBytesMax = 1_000
        #expect((1...5).map { _ in receive() } == [nil, nil, nil, nil, "full"])
        #expect(send("1").outcome == "queue.full")
        #expect(take(from: host).count == 4)
        #expect(queues.mailbox.byteCount(in: "jobs") == 0)
    }

    @Test("While disk space is low, other actors cannot exceed a queue's capacity")
    func lowDiskEnforcesTheCapacity() {
        host.isLowOnDisk = true
        #expect((1...3).map { _ in receive() } == [nil, nil, "full"])
        host.isLowOnDisk = false
        #expect(receive() == nil)
    }

    @Test("The sender of an expired message receives an error, also on retry")
    func anExpiredMessageFailsItsSenderAndItsRepetitions() {
        let request = send("1", to: "quotes", waits: true, key: "k")
        host.now = host.now + .seconds(61)
        queues.expire(in: ["quotes"], host)
        #expect(request.outcome == nil)
        host.commit()
        #expect(request.outcome == "queue.message_expired")
        #expect(send("1", to: "quotes", waits: true, key: "k").outcome == "queue.message_expired")
        #expect(host.fakeStorage.items(in: .message).isEmpty)
    }

    @Test("A polled message expires by its own age, however many older ones there are")
    func aPolledMessageExpiresByItsAge() throws {
        var rules = try #require(host.kind.queues["quotes"]?.rules)
        rules.capacity = .max
        let message = OutgoingMessage(
            queue: "quotes", body: [UInt8](repeating: 0x31, count: QueuePart.bytesPerJob), rules: rules,
            delay: .zero, options: MessageOptions(), sender: nil)
        let old: [QueuedMessage] = (0..<3).compactMap { _ in queues.enqueue(message, host) }
        host.now = host.now + .seconds(61)
        let recent = try #require(queues.enqueue(message, host))
        #expect(queues.expireIfDue(old[2].number, host))
        #expect(!queues.expireIfDue(recent.number, host))
    }

    @Test("A default dead-letter queue has no lag, unlike a declared queue, which a run can read")
    func deadLettersHaveNoAge() {
        var mailbox = MailboxCore()
        for queue in ["jobs", "failed", "quotes:failed"] {
            _ = mailbox.enqueue([0x31], to: queue, capacity: 1, at: 5, requester: nil)
        }
        var counts = RunCountCache.PartitionCounts(position: LogPosition(rawValue: 1))
        counts.add(mailbox.summaries { _ in 0 }, of: "workshop", host.kind)
        #expect(counts.oldestMessages == ["workshop": ["jobs": 5, "failed": 5]])
    }

    @Test("A failed message moves to the dead-letter queue")
    func aFailedMessageMovesToTheDeadLetterQueue() {
        send("1")
        let (operations, _) = queues.fail(
            take(from: host).map(TakenMessage.init), ActorError.overloaded, host)
        #expect(operations.count == 1)
        #expect(queues.mailbox.counts.filter { $0.count > 0 }.map(\.queue) == ["failed"])
    }

    @Test("Retention counts from the end of the delay")
    func retentionCountsFromTheEndOfTheDelay() throws {
        let delivery = MessageDelivery(delayMicros: 120_000_000, priority: 0, deduplicationKey: nil)
        try queues.intake.receive(Array("1".utf8), to: "quotes", delivery, position: { .wake(at: 0) }, host)
        let counts = [100, 70, 20].map { seconds in
            host.now = host.now + .seconds(seconds)
            queues.promoteDue(in: "quotes", at: host.now.rawValue)
            queues.expire(in: ["quotes"], host)
            return queues.mailbox.count
        }
        #expect(counts == [1, 1, 0])
    }

    @Test("A new dead letter makes old ones expire")
    func aNewDeadLetterMakesOldOnesExpire() {
        for _ in 0..<2 {
            host.now = host.now + .days(2)
            send("1")
            _ = queues.fail(take(from: host).map(TakenMessage.init), ActorError.overloaded, host)
        }
        #expect(queues.mailbox.count(in: "failed") == 1)
    }

    @Test("A full dead-letter queue loses no message")
    func aFullDeadLetterQueueLosesNoMessage() throws {
        let capacity = try #require(host.kind.queues["failed"]?.rules.capacity)
        for _ in 0...capacity {
            send("1")
            _ = queues.fail(take(from: host).map(TakenMessage.init), ActorError.overloaded, host)
        }
        #expect(queues.mailbox.count(in: "failed") == capacity + 1)
        #expect(send("1", to: "failed").outcome == "queue.full")
    }

    @Test("A restored message stays readable after a rename is rolled back")
    func restoredMessageKeepsItsQueueName() throws {
        send("1")
        let saved = try #require(take(from: host).first)
        let renamed = try FakeHost(RenamedMailrooms())
        renamed.record(renamed.parts.queues.adopt(saved, renamed)) {}
        renamed.commit()
        #expect(try renamed.reactivated().parts.queues.mailbox.count(in: "mail") == 1)
        #expect(take(from: try FakeHost(host.kind, stored: renamed.fakeStorage)) == [saved])
    }

    @Test("A restored message is indexed with the other messages of its renamed queue")
    func restoredMessageJoinsItsQueue() throws {
        for body in ["1", "2"] { send(body) }
        let renamed = try FakeHost(RenamedMailrooms())
        renamed.settings.queueWindowBytesMax = 0
        for saved in take(from: host) {
            let operations = renamed.parts.queues.adopt(saved, renamed)
            renamed.record(try operations + renamed.parts.queues.index(operations, mayPage: true, renamed)) {}
        }
        renamed.commit()
        let mailbox = try MailboxCore(loading: StoredMailbox(renamed.storage)) { $0 }
        #expect(mailbox.count(in: "mail") == 2)
    }
}
