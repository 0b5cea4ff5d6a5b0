import ApusClient
import ApusTesting
import Testing

@testable import Apus

/// A value whose encoding has a new nonce each time.
private struct Secret: Codable, Equatable, Sendable {
    private struct Box: Codable {
        var nonce: Int
        var masked: Int
    }

    let value: Int

    init(_ value: Int) { self.value = value }

    init(from decoder: any Decoder) throws {
        let box = try Box(from: decoder)
        value = box.masked ^ box.nonce
    }

    func encode(to encoder: any Encoder) throws {
        let nonce: Int = .random(in: 1...1 << 40)
        try Box(nonce: nonce, masked: value ^ nonce).encode(to: encoder)
    }
}

private struct Vault: DurableActor {
    typealias Input = Secret
    struct Queues: Declarations { let secrets = Queue<Secret>() }
    struct Actions: Declarations { let keep = Action<Secret, NoOutput> { _, _ in } }
}

private struct Courier: DurableActor {
    struct State: DurableState { var delivered: [Int] = [] }
    struct Queues: Declarations { let go = Queue<Bool>() }

    var values: [Int] = [1, 2, 2]

    func run(_ workflow: inout Workflow<Self>) async throws -> Secret {
        try await workflow.start("start", \Couriers.vault, "v", input: Secret(1))
        try await workflow.send("send", Secret(2), to: \.secrets, of: \Couriers.vault, "v")
        try await workflow.call("call", \Couriers.vault, "v") {
            $0.keep(Secret(3))
        } rollback: { _, _ in
        }
        _ = try await workflow.loop("loop", state: Secret(4)) { _, state in .done(state) }
        try await workflow.forEach("all", over: values.map(Secret.init)) { branch, secret in
            try await branch.step("seal", input: secret) { _ in }
            _ = try await branch.next("go", from: \.go)
            try await branch.turn("deliver") { $0.state.delivered.append(secret.value) }
        }
        return Secret(5)
    }
}

private struct Couriers: Registry {
    var courier = Courier()
    let vault = Vault()
}

@Suite("Values with a random encoding", .timeLimit(.minutes(2)))
struct EncryptedValueTests {
    private func run(deploying values: [Int]) async throws -> ActorSnapshot<Courier.State> {
        let node = try await TestNode(Couriers())
        let courier = node.client.courier("a")
        try await courier.create()
        try await node.settle()
        try node.deploy(Couriers(courier: Courier(values: values)))
        for _ in values { try await courier.send(true, to: \.go) }
        try await node.settle()
        return try await courier.snapshot()
    }

    @Test("W160: equal values pass a replay in every operation", .replayingAfterEachOperation)
    func equalValuesReplay() async throws {
        let snapshot = try await run(deploying: [2, 1, 2])
        #expect(snapshot.run?.status == "completed")
        #expect(snapshot.state.delivered.sorted() == [1, 2, 2])
    }

    @Test("A fan-out over other encrypted values stalls")
    func otherItemsStall() async throws {
        #expect(try await run(deploying: [1, 2, 3]).run?.reason?.contains("the items differ") == true)
    }

    @Test("A deploy check accepts an encrypted value, and still reports a changed value beside it")
    func deployCheckComparesValues() throws {
        struct Payment<Amount: Codable>: Codable {
            var card: Secret
            var amount: Amount
        }
        let stored: [UInt8] = try PayloadCoding.encode(Payment(card: Secret(1), amount: 0.123456789012))
        #expect(DeployFinding.findings(in: stored, as: Payment<Double>.self, subject: "the input").isEmpty)
        let rounded = DeployFinding.findings(in: stored, as: Payment<Float>.self, subject: "the input")
        #expect(rounded.map(\.severity) == [.undecided("amount")])
    }
}
