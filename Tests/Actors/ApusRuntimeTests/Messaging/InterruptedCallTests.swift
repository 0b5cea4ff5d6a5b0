#if SYSTEM_TIER
import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import TestSupport
import TestTiers
import Testing

@testable import WorkflowTrials

/// A call between runs must return its actual outcome, even if the caller or the callee is interrupted.
@Suite("Calls that are interrupted", .systemTier, .timeLimit(.minutes(5)))
struct InterruptedCallTests {
    struct Buyer: DurableActor {
        typealias Input = String
        struct Queues: Declarations { let go = Queue<Int>() }
        var log = EffectLog()

        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            switch try workflow.input {
            case "request": return try await workflow.request("ask", 1, to: \.quotes, of: \Market.seller, "s")
            case "action": return try await workflow.call("ask", \Market.seller, "s") { $0.hold() }
            case "throws": return try await workflow.call("ask", \Market.seller, "s") { $0.passOn() }
            case "timeout":
                return try await workflow.awaitRun("ask", \Market.seller, "s", within: .seconds(5)) ?? -1
            default:
                let ask = Branch<Self, Int>("ask") { try await $0.awaitRun("wait", \Market.seller, "s") }
                let check = Branch<Self, NoOutput>("check") { [log] branch -> Void in
                    _ = try await branch.next("go", from: \.go)
                    try await branch.step("flaky", retry: .never) {
                        log.record("flaky")
                        if log.entries.count == 1 { throw Oops("once") }
                    }
                }
                return try await workflow.join("both", failFast: true, ask, check).0
            }
        }
    }

    struct Seller: DurableActor {
        struct State: DurableState { var isOpen = false }
        struct Queues: Declarations { let go = Queue<Int>(), quotes = CompletableQueue<Int, Int>() }
        struct Actions: Declarations {
            let open = Action<NoInput, NoOutput> { (turn, _) -> Void in turn.state.isOpen = true }
            let passOn = AsyncAction<NoInput, Int> { _, _ in throw ActorError.overloaded }
            let hold = AsyncAction<NoInput, Int> { context, _ in
                while try await !context.turn("look \(UInt64.random(in: 0...(.max)))", { $0.state.isOpen }) {
                    try await Task.sleep(for: .milliseconds(5))
                }
                return 7
            }
        }

        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            guard try await workflow.next("go", from: \.go).body > 0 else { return 40 }
            try await workflow.next("quote", from: \.quotes).complete(41)
            return 0
        }
    }

    struct Market: Registry {
        let buyer: Buyer
        let seller = Seller()
        init() { buyer = Buyer() }
        init(_ log: EffectLog) { buyer = Buyer(log: log) }
    }

    private func start(_ node: HarnessNode<Market>, _ input: String) async throws {
        try await node.create("seller", "s")
        try await node.create("buyer", "b", input: "\"\(input)\"")
        try await node.waitFor("the call") { try await node.history("buyer", "b").contains("seller/s") }
        await node.host.settle()
    }

    private func outcome(_ node: HarnessNode<Market>) async throws -> String {
        try await node.waitFor("the end") {
            ["completed", "failed"].contains(try await node.describe("buyer", "b").status)
        }
        do {
            guard case .output(let output) = try await node.perform("buyer", "b", .awaitRun) else {
                return ""
            }
            return output.text
        } catch let error as ActorError { return error.message }
    }

    @Test("W60: a response that arrives after the run has failed is available after recovery")
    func lateResponseSurvivesRecovery() async throws {
        let seen = try await WorkflowHarness { Market($0) }.runWithoutCrashes { node -> String in
            try await start(node, "join")
            try await node.send("buyer", "b", "go", "1")
            #expect(try await outcome(node).contains("once"))
            try await node.send("seller", "s", "go", "0")
            _ = try await node.perform("seller", "s", .awaitRun)
            await node.host.settle()
            #expect(try await node.manage("buyer", "b", .recover) == "done")
            return try await outcome(node)
        }
        #expect(seen == "40")
    }

    @Test("W60: a request waits while its target is parked")
    func requestWaitsForParkedTarget() async throws {
        let seen = try await WorkflowHarness { Market($0) }.runWithoutCrashes { node -> String in
            try await start(node, "request")
            _ = try await node.manage("seller", "s", .park(reason: ""))
            await node.host.settle()
            _ = try await node.manage("seller", "s", .release)
            try await node.send("seller", "s", "go", "1")
            return try await outcome(node)
        }
        #expect(seen == "41")
    }

    @Test("W60: a call to an overloaded actor is retried")
    func overloadedCallIsRetried() async throws {
        let seen = try await WorkflowHarness { Market($0) }.run(.live) { node -> String in
            node.configure { $0.waitersMax = 1 }
            node.crash()
            async let first = node.call("seller", "s", "hold")
            let records = node.store.recordCount
            try await node.waitFor("the first action runs") { node.store.recordCount > records + 3 }
            try await start(node, "action")
            _ = try await node.call("seller", "s", "open")
            #expect(try await first == "7")
            node.clock.advance(by: .seconds(1))
            return try await outcome(node)
        }
        #expect(seen.observation == "7")
    }

    @Test("W60: a call is not repeated if the action's own code throws a temporary error")
    func actionErrorDoesNotRepeatCall() async throws {
        let seen = try await WorkflowHarness { Market($0) }.run(.live) { node -> String in
            try await start(node, "throws")
            return try await outcome(node)
        }
        #expect(seen.observation.contains("overloaded"))
    }

    @Test("W60: a wait with a timeout returns nil if the run was paused beyond the timeout")
    func waitTimesOutDuringPause() async throws {
        let seen = try await WorkflowHarness { Market($0) }.runWithoutCrashes { node -> String in
            try await start(node, "timeout")
            _ = try await node.manage("buyer", "b", .pause(reason: ""))
            node.clock.advance(by: .seconds(60))
            // A second `awaitRun` request makes the seller discard the buyer's expired request.
            async let other = node.perform("seller", "s", .awaitRun)
            try await node.waitFor("the response") {
                try await !node.history("buyer", "b").contains("waiting")
            }
            try await node.send("seller", "s", "go", "0")
            _ = try await other
            _ = try await node.manage("buyer", "b", .resume)
            return try await outcome(node)
        }
        #expect(seen == "-1")
    }

    @Test("A graceful stop ends the requests that wait for a reply or for the run")
    func stopEndsWaitingRequests() async throws {
        let node = try HeldHost { workflow, _ in
            _ = try await workflow.next("never", from: \.jobs)
        }
        try node.submit("sender", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: nil))
        try node.submit("run", .awaitRun)
        await node.settle()
        try await node.host.stop()
        #expect(node.arrivals.all == ["sender: node.stopping", "run: node.stopping"])
    }

    @Test("A waiting sender learns whether its message stays queued", arguments: [true, false])
    func senderLearnsMessageIsQueued(isParked: Bool) async throws {
        let seen = try await WorkflowHarness { Market($0) }.runWithoutCrashes { node -> [String] in
            let quote = ActorRequest.Operation.request(
                queue: "quotes", body: Payload("1"), timeoutMillis: nil)
            @Sendable func send() async -> String {
                do { return "\(try await node.perform("seller", "s", quote, as: .key("k")))" } catch {
                    let error = error as? ActorError
                    return "\(error?.code ?? "") \(error?.metadata["pendingMessage"] != nil)"
                }
            }
            try await node.create("seller", "s")
            async let first = send()
            try await node.waitFor("the message") {
                guard case .document(let text) = try await node.perform("seller", "s", .describe) else {
                    return false
                }
                return text.text.contains(#""quotes":1"#)
            }
            _ = try await node.manage("seller", "s", isParked ? .park(reason: "") : .cancel(rollback: false))
            return [await first, await send()]
        }
        #expect(seen == Array(repeating: isParked ? "parked true" : "run_ended false", count: 2))
    }
}
#endif
