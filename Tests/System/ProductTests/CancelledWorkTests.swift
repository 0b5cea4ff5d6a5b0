import Apus
import ApusCLI
import NIOHTTP1
import Synchronization
import Testing

@Suite("Cancelled work across hibernation and a crash", .serialized, .timeLimit(.minutes(5)))
struct CancelledWorkTests {
    private final class Bank: Sendable {
        enum Refunds { case delayed, rejected, accepted }

        let refunds = Mutex(Refunds.delayed)
        let transfers = Mutex<[Int]>([])

        var statement: [Int] { transfers.withLock { $0 } }

        func refund() throws {
            switch refunds.withLock({ $0 }) {
            case .delayed: throw RetryAfter(.minutes(1), "the bank is busy")
            case .rejected: throw Unretryable("the account is frozen")
            case .accepted: transfers.withLock { $0.append(-5) }
            }
        }
    }

    private struct Booking: DurableActor {
        let bank = Bank()

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.reversible("charge", input: NoInput()) { _, _ in
                bank.transfers.withLock { $0.append(5) }
            } rollback: { _, _ in
                try bank.refund()
            }
            try await workflow.sleep("trip", for: .days(1))
        }
    }

    private struct Desk: DurableActor {
        struct Queues: Declarations { let requests = Queue<String>() }

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("requests", from: \.requests) { scope, _ in
                try await scope.sleep("review", for: .days(1))
            }
        }
    }

    private struct Agency: Registry {
        let booking = Booking()
        let desk = Desk()
    }

    private let agency = Agency()
    private let path = "/actors/booking/a"
    private var bank: Bank { agency.booking.bank }

    @Test("W154: the second charge follows the refund", arguments: [1, 3])
    func secondChargeFollowsRefund(nodes: Int) async throws {
        try await withWorld(nodes: nodes) { world in
            try await bookAndCancel(in: world)
            try await send(.POST, path + "/restart", in: world)
            bank.refunds.withLock { $0 = .rejected }
            try await hibernateAndCrash(world)
            try await send(.POST, path + "/fail-step", #"{"step":"charge/#0"}"#, in: world)
            #expect(try await run("status", in: world) == "stalled")
            #expect(bank.statement == [5])

            bank.refunds.withLock { $0 = .accepted }
            try await send(.POST, path + "/recover", in: world)
            #expect(bank.statement == [5, -5, 5])
        }
    }

    @Test("W154: a cancellation withdraws the restart and keeps the refund", arguments: [1, 3])
    func cancellationKeepsRefund(nodes: Int) async throws {
        try await withWorld(nodes: nodes) { world in
            try await bookAndCancel(in: world)
            try await send(.POST, path + "/restart", in: world)
            try await send(.POST, path + "/cancel", in: world)
            try await hibernateAndCrash(world)
            bank.refunds.withLock { $0 = .accepted }
            try await world.deployment.advance(by: .minutes(3))
            #expect(try await run("status", in: world) == "cancelled")
            #expect(bank.statement == [5, -5])
        }
    }

    @Test("A cancelled run reports its failed refund until a retry succeeds", arguments: [1, 3])
    func failedRefundIsReported(nodes: Int) async throws {
        try await withWorld(nodes: nodes) { world in
            bank.refunds.withLock { $0 = .rejected }
            try await bookAndCancel(in: world)
            try await send(.POST, path + "/fail-step", #"{"step":"charge/#0"}"#, in: world)
            try await hibernateAndCrash(world)
            #expect(try await run("reason", in: world) == "a rollback has failed")

            bank.refunds.withLock { $0 = .accepted }
            try await send(.POST, path + "/recover", in: world)
            #expect(try await run("status", in: world) == "cancelled")
            #expect(try await run("reason", in: world) == nil)
            #expect(bank.statement == [5, -5])
        }
    }

    @Test("W153: a full dead-letter queue accepts the message of a cancelled run", arguments: [1, 3])
    func fullDeadLetterQueueKeepsMessage(nodes: Int) async throws {
        try await withWorld(nodes: nodes) { world in
            let desk = "/actors/desk/a"
            for _ in 1...2 {
                try await send(.POST, desk + "/queues/requests", #"{"body":"upgrade"}"#, in: world)
                try await send(.POST, desk + "/cancel", in: world)
                try await send(.POST, desk + "/restart", in: world)
            }
            try await hibernateAndCrash(world)
            #expect(try await world.get(desk).body["queues"]?["requests:failed"]?.integer == 2)
        }
    }

    /// Runs `body` on a deployment in which one dead letter fills its queue.
    private func withWorld(nodes: Int, _ body: (World) async throws -> Void) async throws {
        let deployment = try Deployment(nodes: nodes, idleTimeout: Hibernation.idleTimeout)
        deployment.registry = agency
        deployment.queueBytesMax = 1
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            try await deployment.awaitReplicas()
            try await body(World(deployment, isReference: false))
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func bookAndCancel(in world: World) async throws {
        try await send(.PUT, path, in: world)
        try await send(.POST, path + "/cancel", #"{"rollback":true}"#, in: world)
    }

    private func hibernateAndCrash(_ world: World) async throws {
        try await world.deployment.advance(by: .minutes(3))
        try await world.deployment.crashAndRestart()
        try await world.deployment.settle()
        try await world.deployment.awaitReplicas()
    }

    private func run(_ member: String, in world: World) async throws -> String? {
        try await world.get(path).body["run"]?[member]?.string
    }

    private func send(_ method: HTTPMethod, _ path: String, _ body: String = "", in world: World) async throws
    {
        let response = try await world.send(method, path, body)
        try #require(response.isSuccess, "\(response)")
        try await world.deployment.settle()
    }
}
