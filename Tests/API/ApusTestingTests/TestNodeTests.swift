import Apus
import ApusBase
import ApusClient
import ApusTesting
import Foundation
import Synchronization
import Testing

/// A fake mail service that records sent messages.
private final class Mail: Sendable {
    private let letters = Mutex<[String]>([])
    var sent: [String] { letters.withLock { $0 } }
    func send(_ letter: String) { letters.withLock { $0.append(letter) } }
}

private struct Drip: DurableActor {
    let mail: Mail
    struct State: DurableState { var sent = 0 }
    struct Actions: Declarations { let sent = Query<Int> { $0.state.sent } }

    func run(_ workflow: inout Workflow<Self>) async throws {
        for (letter, pause) in [("welcome", 3), ("tips", 7), ("offer", 0)] {
            try await workflow.step("send-\(letter)") { [mail] in
                mail.send(letter)
            } commit: {
                $0.state.sent += 1
            }
            if pause > 0 { try await workflow.sleep("after-\(letter)", for: .days(pause)) }
        }
    }
}

private struct Order: DurableActor {
    struct Approval: Codable, Sendable { var approved: Bool }
    struct Queues: Declarations { let approval = CompletableQueue<Approval, String>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let decision = try await workflow.next("wait", from: \.approval)
        try await decision.complete(decision.body.approved ? "shipped" : "cancelled")
    }
}

private struct Shop: Registry {
    let drip: Drip
    let order = Order()
    init() { self.init(Mail()) }
    init(_ mail: Mail) { drip = Drip(mail: mail) }
}

private struct MailUnavailable: Error {}

@Suite("TestNode")
struct TestNodeTests {
    @Test("A ten-day campaign completes immediately in virtual time")
    func campaignCompletesInVirtualTime() async throws {
        let mail = Mail()
        let node = try await TestNode(Shop(mail))
        try await node.client.drip("a").create()
        try await node.settle()
        #expect(mail.sent == ["welcome"])
        let start = node.now
        try await node.advance(by: .days(3))
        #expect(mail.sent == ["welcome", "tips"])
        #expect(node.now.timeIntervalSince(start) == 3 * 86_400)
        try await node.advance(by: .days(7))
        #expect(mail.sent == ["welcome", "tips", "offer"])
        #expect(
            try await node.history(of: node.client.drip("a")) == """
                send-welcome: step completed
                after-welcome: sleep completed
                send-tips: step completed
                after-tips: sleep completed
                send-offer: step completed
                """)
        await node.stop()
    }

    @Test("Workflows produce the same results despite crashes", .crashingAfterEachRecord)
    func crashesDoNotChangeResults() async throws {
        let mail = Mail()
        let node = try await TestNode(Shop(mail))
        try await node.client.drip("a").create()
        async let answer = node.client.order("o-1").request(.init(approved: true), to: \.approval)
        #expect(try await answer == "shipped")
        try await node.advance(by: .days(10))
        #expect(try await node.client.drip("a").sent() == 3)
        // Compare as a set, because a step sends its mail again if a crash loses its result.
        #expect(Set(mail.sent) == ["welcome", "tips", "offer"])
        await node.stop()
    }

    @Test("A test can inject step failures and delays")
    func stepFaultsCanBeInjected() async throws {
        let mail = Mail()
        let node = try await TestNode(Shop(mail))
        node.fail(step: "send-welcome", with: MailUnavailable(), times: 2)
        node.delay(step: "send-tips", by: .seconds(20))
        try await node.client.drip("a").create()
        try await node.settle()
        #expect(mail.sent == [])
        try await node.advance(by: .days(3))
        #expect(mail.sent == ["welcome"])
        try await node.advance(by: .seconds(30))
        #expect(mail.sent == ["welcome", "tips"])
        let history = try await node.history(of: node.client.drip("a"))
        #expect(history.hasPrefix("send-welcome: step completed after 3 attempts\n"))
        await node.stop()
    }

    @Test("An attempt that a crash interrupts is repeated after the restart")
    func repeatsInterruptedAttempt() async throws {
        let mail = Mail()
        let node = try await TestNode(Shop(mail))
        node.delay(step: "send-welcome", by: .seconds(20))
        try await node.client.drip("a").create()
        try await node.settle()
        node.crash()
        try await node.settle()
        #expect(mail.sent == [])
        try await node.advance(by: .seconds(20))
        #expect(mail.sent == ["welcome"])
        await node.stop()
    }

    @Test("A node that does not become idle reports its pending work")
    func busyNodeReportsPendingWork() async throws {
        let node = try await TestNode(StuckRegistry(), timeout: .milliseconds(50))
        try await node.client.stuck("a").create()
        while !StuckRegistry.hasBegun.load(ordering: .relaxed) { await Task.yield() }
        let error = await #expect(throws: NodeIsBusy.self) { try await node.settle() }
        #expect(
            error?.description == "the node is still busy after 0.05 seconds with "
                + "the effect of step \"wait\" of stuck/a")
        await node.stop()
    }
}

private struct StuckRegistry: Registry {
    static let hasBegun = Atomic<Bool>(false)
    struct Worker: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.step("wait") {
                hasBegun.store(true, ordering: .relaxed)
                try await Task.sleep(for: .seconds(3_600))
            }
        }
    }
    let stuck = Worker()
}

@Suite("TestCluster")
struct TestClusterTests {
    @Test(
        "Runs continue and turns apply once while nodes are killed and restarted",
        arguments: 1...12 as ClosedRange<UInt64>)
    func runsSurviveKilledNodes(seed: UInt64) async throws {
        let mail = Mail()
        let cluster = try await TestCluster(Shop(mail), seed: seed)
        var random = SplitMix64(seed: seed)
        let names = ["a", "b", "c"]
        for name in names { try await cluster.client.drip(name).create() }
        async let answer = cluster.client.order("o-1").request(.init(approved: true), to: \.approval)
        for _ in 0..<5 {
            let node = Int.random(in: 0..<3, using: &random)
            cluster.kill(node)
            #expect(cluster.owner(of: cluster.client.drip("a")) != node)
            try await cluster.advance(by: .days(2))
            cluster.start(node)
        }
        #expect(try await answer == "shipped")
        for name in names { #expect(try await cluster.client.drip(name).sent() == 3) }
        // Compare as a set, because a step sends its mail again if a crash loses its result.
        #expect(Set(mail.sent) == ["welcome", "tips", "offer"])
        await cluster.stop()
    }

    @Test("A bulk command selects actors on all nodes by their age in virtual time")
    func bulkCommandSpansNodes() async throws {
        let cluster = try await TestCluster(Shop(Mail()), seed: 1)
        for number in 0..<12 { try await cluster.client.order("old-\(number)").create() }
        try await cluster.advance(by: .hours(2))
        try await cluster.client.order("new").create()
        try await cluster.settle()
        #expect(try await cluster.client.order.steer(.pause(reason: ""), older: .hours(1)).changed == 12)
        await cluster.stop()
    }

    @Test("The last node cannot be killed")
    func cannotKillLastNode() async throws {
        let cluster = try await TestCluster(Shop(Mail()), nodes: 2, seed: 1)
        cluster.kill(0)
        cluster.kill(1)
        #expect(cluster.owner(of: cluster.client.drip("a")) == 1)
        try await cluster.client.drip("a").create()
        await cluster.stop()
    }
}
