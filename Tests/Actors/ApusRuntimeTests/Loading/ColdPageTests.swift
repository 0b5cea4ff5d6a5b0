#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTesting
import TestTiers
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

@Suite("Uncached pages of an awake actor", .systemTier)
final class ColdPageTests {
    private struct Depots: Registry { let depot: Depot = Depot() }

    private struct Depot: DurableActor {
        static let log: DurableStream<Int> = DurableStream<Int>("log")

        struct State: DurableState { var numbers: [Int] = [] }
        struct Queues: Declarations {
            let tasks = Queue<String>()
            let numbers = Queue<Int>()
        }
        struct Actions: Declarations {
            let numbers = Query<[Int]> { $0.state.numbers }
            let add = Action<Int, NoOutput> { (turn, number) -> Void in turn.state.numbers.append(number) }
            let post: Action<NoInput, NoOutput> = Action<NoInput, NoOutput> { (turn, _) -> Void in
                for number in 0..<3 { turn.call(\Depots.depot, "a") { $0.add(number) } }
            }
            let write = Action<NoInput, NoOutput> { (turn, _) -> Void in
                for number in 0..<3 { turn.append(number, to: Depot.log) }
            }
            let readAndHang = AsyncAction<NoInput, NoOutput> { (context, _) -> Void in
                _ = try await context.blobs.list()
                try await Task.sleep(for: .hours(1))
            }
        }

        func run(_ workflow: inout Workflow<Self>) async throws {
            var numbers: [Int] = []
            if try await workflow.next("task", from: \.tasks).body == "read" {
                let attempt: Int = try await workflow.step("read", timeout: .seconds(5)) { attempt in
                    _ = try await attempt.blobs.list()
                    return attempt.number
                }
                numbers.append(attempt)
            }
            while let message = try await workflow.next(
                "n\(numbers.count)", from: \.numbers, within: .seconds(1))
            {
                numbers.append(message.body)
            }
            try await workflow.turn("store") { [numbers] in $0.state.numbers = numbers }
        }
    }

    private struct ObservedMailbox: MailboxStorage {
        let base: StoredMailbox
        let messageIDs: MovingNode.Replies = MovingNode.Replies()

        func page(from first: [UInt8], limit: Int, in space: ItemSpace) throws -> [PagedItems.Item] {
            try base.page(from: first, limit: limit, in: space)
        }

        func body(of id: [UInt8], in space: ItemSpace) throws -> [UInt8]? {
            if space == .message { messageIDs.note("\(id)") }
            return try base.body(of: id, in: space)
        }

        func didFail(with error: any Error) { Issue.record(error) }
    }

    private let node: MovingNode
    private let disk: HeldPrefetcher

    init() throws {
        var settings = HostSettings(shards: 1, idleOverride: .hours(1))
        settings.steppedSeed = 1
        settings.queueWindowBytesMax = 0
        settings.outboxMemoryBytesMax = 0
        node = try MovingNode(settings: settings, registry: { _ in Depots() })
        disk = HeldPrefetcher(node.store.base, reportsHits: false)
        node.store.setPrefetcher(disk) { _ in }
        node.store.becomeOwner(node.partition)
        try call("numbers")
        completeAllReads()
    }

    deinit { node.host.crashAndTearDown() }

    private func advance(seconds: Int = 0) {
        node.clock.advance(by: .seconds(seconds))
        for _ in 0..<10_000 {
            let hasWorked = node.host.step()
            if !hasWorked, !node.host.hasWork(0) { return }
        }
        Issue.record("the shard never becomes idle")
    }

    private func completeAllReads() {
        for _ in 0..<100 where disk.pendingCount > 0 {
            disk.complete()
            advance()
        }
    }

    /// Returns the node's latest reply.
    @discardableResult
    private func call(_ action: String) throws -> String? {
        try node.submit(action, .action(action, input: .null), kind: "depot")
        advance()
        return node.replies.all.last
    }

    private func send(_ body: String, to queue: String) throws {
        try node.submit(
            queue, .send(queue: queue, body: Payload(body), options: MessageOptions()), kind: "depot")
        advance()
    }

    @Test(
        "D281: a consumer waits for each page without timing out, also across epochs",
        arguments: [false, true])
    func consumerWaitsForPages(losesEpoch: Bool) throws {
        for number in 0..<5 { try send("\(number)", to: "numbers") }
        try send(#""consume""#, to: "tasks")
        for _ in 0..<2 {
            advance(seconds: 2)
            #expect(try call("numbers") == "numbers: []")
            try #require(disk.pendingCount == 1)
            disk.complete()
            advance()
        }
        if losesEpoch {
            node.store.standDown(node.partition)
            node.store.becomeOwner(node.partition)
        }
        advance(seconds: 2)
        completeAllReads()
        advance(seconds: 2)
        try call("numbers")
        completeAllReads()
        #expect(node.replies.all.last == "numbers: [0,1,2,3,4]")
    }

    @Test("D281: an outbox waits for its page")
    func outboxWaitsForPage() throws {
        try call("post")
        #expect(try call("numbers") == "numbers: []")
        completeAllReads()
        #expect(try call("numbers") == "numbers: [0,1,2]")
    }

    @Test("D281: a stream's reader waits for old events, and receives each event once")
    func streamReaderWaitsForOldEvents() throws {
        try call("write")
        advance(seconds: 4_000)
        try call("numbers")
        completeAllReads()
        let values = MovingNode.Replies()
        var request = ActorRequest(
            target: try MovingNode.address("a", kind: "depot"),
            operation: .readStream(Payload(#"{"name":"log"}"#)))
        request.stream = ReplyChannel { part in
            if case .value(let event, _) = part, let value = event["value"] { values.note(value.text) }
        }
        node.host.submit(request) { _ in }
        try call("write")
        #expect(values.all.isEmpty)
        completeAllReads()
        #expect(values.all == ["0", "1", "2", "0", "1", "2"])
    }

    @Test("D282: an action's timeout is extended by the duration of its read")
    func actionTimeoutExcludesRead() throws {
        try call("readAndHang")
        advance(seconds: 100)
        completeAllReads()
        advance(seconds: 59)
        #expect(node.replies.all.count == 1)
        advance(seconds: 1)
        #expect(node.replies.all.last == "readAndHang: actor.action_timed_out")
    }

    @Test("D282: reads extend a timeout by at most five minutes")
    func extensionIsBounded() throws {
        try call("readAndHang")
        advance(seconds: 359)
        #expect(node.replies.all.count == 1)
        advance(seconds: 1)
        #expect(node.replies.all.last == "readAndHang: actor.action_timed_out")
        completeAllReads()
    }

    @Test("D281: a page contains all messages that the next take reads", arguments: [1, 3, 10])
    func pageCoversTake(limit: Int) throws {
        for number in 10..<40 { try send("\(number)", to: "numbers") }
        let address = try MovingNode.address("a", kind: "depot")
        let actor = try #require(node.host.shards[0].partitions[node.partition]?.actors[address])
        let taken = ObservedMailbox(base: StoredMailbox(actor.storage))
        let fetched = ObservedMailbox(base: taken.base)
        var mailbox = try MailboxCore(loading: taken) { $0 }
        // Each lane gets a sixteenth of the window, which is four messages.
        mailbox.loadFirstMessages(windowBytes: 16 * 4 * mailbox.byteCount / mailbox.count)
        for _ in 0..<30 / limit {
            try mailbox.nextPage(of: ["numbers"], taking: limit, at: 0)?.prefetch(from: fetched)
            _ = mailbox.take(from: ["numbers"], upTo: limit, at: 0)
            #expect(Set(fetched.messageIDs.all).isSuperset(of: taken.messageIDs.all.dropFirst()))
        }
        #expect(taken.messageIDs.all.count == 30)
    }

    @Test("D282: a step's timeout excludes its read")
    func stepTimeoutExcludesRead() throws {
        try send(#""read""#, to: "tasks")
        try #require(disk.pendingCount == 1)
        for _ in 0..<3 { advance(seconds: 6) }
        completeAllReads()
        advance(seconds: 2)
        try call("numbers")
        completeAllReads()
        #expect(node.replies.all.last == "numbers: [1]")
    }
}
#endif
