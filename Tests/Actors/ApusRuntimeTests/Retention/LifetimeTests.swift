import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Lifetimes of keys, messages and actors")
struct LifetimeTests {
    private static let keyed: ActorRequest.Operation = .send(
        queue: "jobs", body: Payload("1"), options: MessageOptions(deduplicationKey: "k"))

    @Test("A210: a deduplication key lasts 24 hours, also in a tombstone", arguments: [false, true], 0..<2)
    func keyLastsOneDay(staysAwake: Bool, destructions: Int) throws {
        let node: SteppedNode = try .lockers(staysAwake: staysAwake)
        let first: ActorReply = try node.perform(Self.keyed, on: "locker/a")
        try node.run(for: .hours(24))
        if destructions > 0 { try node.perform(.destroy, on: "locker/a") }
        #expect(try node.perform(Self.keyed, on: "locker/a") == first)
        try node.run(for: .seconds(1))
        #expect(try node.perform(Self.keyed, on: "locker/a") != first)
    }

    @Test("A run's request is queued once, even if it waits longer than its key lasts")
    func longRequestIsNotRepeated() throws {
        let node: SteppedNode = try .lockers(staysAwake: true)
        try node.perform(.create(input: nil), on: "locker/caller")
        try node.run(for: .days(2))
        try node.call("note", "1", on: "locker/a")
        node.restart()
        try node.run(for: .minutes(1))
        #expect(try node.json("queues", "asks", of: "locker/a") == "1")
    }

    @Test("A210: expired messages neither fill a queue nor reach the hook for unread messages")
    func expiredMessagesDoNotCount() throws {
        let node: SteppedNode = try .lockers(staysAwake: true)
        for path in ["locker/a", "locker/condition"] {
            for _ in 0..<2 { try node.call("post", "1", on: path) }
        }
        try node.run(for: .hours(25))
        try node.call("open", on: "locker/condition")
        #expect(try node.json("state", "log", of: "locker/condition") == "[]")
        for _ in 0..<2 { try node.call("post", "2", on: "locker/a") }
        #expect(throws: ActorError.self) { try node.call("post", "3", on: "locker/a") }
        #expect(node.logLines(with: #"expired in queue "brief" of locker/a: 2"#).count == 1)
    }

    @Test("A210: a sender that polls for a reply learns that its message expired", arguments: [false, true])
    func pollReportsExpiry(staysAwake: Bool) throws {
        let node: SteppedNode = try .lockers(staysAwake: staysAwake)
        let poll: ActorRequest.Operation = .request(
            queue: "briefAsks", body: Payload("1"), timeoutMillis: 0,
            options: MessageOptions(deduplicationKey: "k"))
        #expect(try node.perform(poll, on: "locker/a") == .timedOut)
        try node.run(for: .hours(2))
        let error = #expect(throws: ActorError.self) { try node.perform(poll, on: "locker/a") }
        #expect(error?.is(.messageExpired) == true)
    }

    @Test(
        "A211: a full period follows a scheduled action, and the progress of any branch",
        arguments: ["locker/ended", "locker/pair"], [false, true])
    func periodFollowsOwnWork(path: String, staysAwake: Bool) throws {
        let node: SteppedNode = try .lockers(staysAwake: staysAwake)
        if path == "locker/ended" {
            try node.call("remind", "100", on: path)
        } else {
            let options = MessageOptions(delayMillis: 100 * 3_600_000)
            try node.perform(.send(queue: "jobs", body: Payload("1"), options: options), on: path)
        }
        try node.run(for: .hours(100) + Locker.period - .seconds(1))
        #expect(try node.exists(path))
        try node.run(for: .seconds(1))
        #expect(try !node.exists(path))
    }

    @Test("A30: a full dead-letter queue stalls the run and deletes nothing", arguments: ["loop", "branch"])
    func fullDeadLetterQueueDeletesNothing(key: String) throws {
        let path: String = "locker/\(key)"
        let node = try SteppedNode(Lockers()) { $0.queueBacklogBytesMax = 1 }
        try node.send("-1", to: "jobs", of: path)
        try node.command(.restart(), on: path)
        try node.send("-2", to: "jobs", of: path)
        #expect(try node.status(of: path) == "stalled")
        try node.command(.purge(queue: "jobs:failed"), on: path)
        try node.command(.recover, on: path)
        #expect(try node.status(of: path) == "failed")
        #expect(try node.json("queues", "jobs:failed", of: path) == "1")
    }
}
