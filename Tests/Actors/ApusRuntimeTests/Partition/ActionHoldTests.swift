import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import Synchronization
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private struct Till: DurableActor {
    struct State: DurableState {
        var debited: Int = 0
        var approved: Int = 0
        var booked: Int = 0
    }
    struct Queues: Declarations { let approvals = Queue<Int>() }
    struct Actions: Declarations {
        /// Needs a step of the run, and a nested action that passes through another actor.
        let pay = AsyncAction<NoInput, NoOutput> { context in
            _ = try await context.wait(within: .milliseconds(100)) { _ in false }
            let number: Int = try await context.turn { turn in
                turn.state.debited += 1
                turn.send(turn.state.debited, to: \.approvals)
                return turn.state.debited
            }
            guard try await context.wait(within: .seconds(30), until: { $0.approved >= number }) else {
                throw ActorError("unapproved", "the step has not run")
            }
            _ = try await context.wait(within: .milliseconds(200)) { _ in false }
            try await context.call(\Shop.till, "relay") { $0.relay() }
        }
        let relay: AsyncAction<NoInput, NoOutput> = AsyncAction { context in
            try await context.call(\Shop.till, "a") { $0.book() }
        }
        let book = AsyncAction<NoInput, NoOutput> { context in try await context.turn { $0.state.booked += 1 }
        }
        let linger = AsyncAction<Bool, NoOutput> { context, changes in
            if changes { try await context.turn { $0.state.debited += 1 } }
            _ = try await context.wait(within: .seconds(20)) { _ in false }
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("approvals", from: \.approvals) { scope, message in
            try await scope.step("approve") {}
            try await scope.turn("note") { $0.state.approved = message.body }
        }
    }
}

private struct Shop: Registry { let till: Till = Till() }

@Suite("Asynchronous actions in a handover or a stop")
struct ActionHoldTests {
    private final class Report: Sendable {
        let outcomes = Mutex<[String]>([])
        let isDone = Atomic<Bool>(false)
        let delay = Mutex<Duration>(.zero)
    }

    private let node: SteppedNode
    private let address: ActorAddress
    private let report: Report = Report()

    init() throws {
        node = try SteppedNode(Shop())
        address = try #require(ActorAddress(path: "till/a"))
        try node.perform(.getOrCreate(input: nil), on: "till/a")
    }

    private var outcomes: [String] { report.outcomes.withLock { $0 } }
    private var isDone: Bool { report.isDone.load(ordering: .relaxed) }

    /// Sends a request without an idempotency key, which nobody could retry.
    private func send(_ action: String, _ input: String = "null") {
        node.host.submit(ActorRequest(target: address, operation: .action(action, input: Payload(input)))) {
            [report] result in
            let outcome: String = if case .failure(let error) = result { error.code } else { "done" }
            report.outcomes.withLock { $0.append(outcome) }
        }
    }

    private func handOver(_ request: HandoverRequest) {
        node.host.handOver(node.host.ring.partition(of: address), Epoch(rawValue: 1), request)
    }

    private func beginHandover() {
        handOver(.begin { [report] in report.isDone.store(true, ordering: .relaxed) })
        handOver(.watchDelay { [report] delay in report.delay.withLock { $0 = delay } })
    }

    private func applyLoad(requests: Int) throws {
        for _ in 0..<requests {
            send("pay")
            try node.run(for: .milliseconds(50))
        }
    }

    @Test("A214: a handover under load fails no request", arguments: [1, 8])
    func handoverUnderLoad(runningCount: Int) throws {
        try applyLoad(requests: runningCount)
        beginHandover()
        try applyLoad(requests: 12)
        #expect(isDone)
        #expect(outcomes == Array(repeating: "done", count: runningCount))
        handOver(.cancel)
        try node.run(for: .seconds(1))
        #expect(outcomes == Array(repeating: "done", count: runningCount + 12))
        #expect(try node.json("state", "booked", of: "till/a") == "\(runningCount + 12)")
    }

    @Test("A214: a stop under load lets the running actions finish, and starts no other")
    func stopUnderLoad() throws {
        try applyLoad(requests: 8)
        for shard in node.host.shards {
            shard.executor.post { _ = shard.gracefulStop.holdActions(on: shard, gracePeriod: .seconds(5)) }
        }
        try applyLoad(requests: 12)
        node.host.beginStop()
        try node.run()
        #expect(outcomes == Array(repeating: "done", count: 8) + Array(repeating: "stopping", count: 12))
        node.restart()
        #expect(try node.json("state", "debited", of: "till/a") == "8")
    }

    @Test("A214: a handover asks for time only for an action with changes", arguments: [false, true])
    func changedActionDelaysHandover(changes: Bool) throws {
        send("linger", "\(changes)")
        try node.run()
        beginHandover()
        try node.run(for: .seconds(5))
        #expect(report.delay.withLock { $0 } == (changes ? .seconds(65) : .zero))
        handOver(.insist)
        try node.run()
        #expect(isDone == !changes)
        try node.run(for: .seconds(15))
        #expect(isDone && outcomes == [changes ? "done" : "moved"])
    }
}
