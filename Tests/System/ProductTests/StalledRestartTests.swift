import Apus
import ApusCLI
import NIOHTTP1
import Synchronization
import Testing

@Suite("A saga whose refund fails during a restart", .serialized, .timeLimit(.minutes(5)))
struct StalledRestartTests {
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
            try await workflow.step("charge") {
                bank.transfers.withLock { $0.append(5) }
            } rollback: {
                try bank.refund()
            }
            try await workflow.sleep("trip", for: .days(1))
        }
    }

    private struct Agency: Registry { let booking = Booking() }

    private let agency = Agency()
    private let path = "/actors/booking/a"

    @Test("W154: the second charge follows the refund, despite hibernation and a crash", arguments: [1, 3])
    func secondChargeFollowsRefund(nodes: Int) async throws {
        let deployment = try Deployment(nodes: nodes, idleTimeout: Hibernation.idleTimeout)
        deployment.registry = agency
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            try await restartAndRecover(in: World(deployment, isReference: false))
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    private func restartAndRecover(in world: World) async throws {
        let bank = agency.booking.bank
        try await world.deployment.awaitReplicas()
        try await send(.PUT, path, in: world)
        try await send(.POST, path + "/cancel", #"{"rollback":true}"#, in: world)
        try await send(.POST, path + "/restart", in: world)
        bank.refunds.withLock { $0 = .rejected }
        try await world.deployment.advance(by: .minutes(3))

        try await world.deployment.crashAndRestart()
        try await world.deployment.settle()
        try await world.deployment.awaitReplicas()
        #expect(try await world.get(path).body["run"]?["status"]?.string == "stalled")
        #expect(bank.statement == [5])

        bank.refunds.withLock { $0 = .accepted }
        try await send(.POST, path + "/recover", in: world)
        #expect(bank.statement == [5, -5, 5])
    }

    private func send(_ method: HTTPMethod, _ path: String, _ body: String = "", in world: World) async throws
    {
        let response = try await world.send(method, path, body)
        try #require(response.isSuccess, "\(response)")
        try await world.deployment.settle()
    }
}
