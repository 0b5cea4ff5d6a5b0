import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Testing

@testable import WorkflowTrials

private struct Hire: DurableActor {
    struct Queues: Declarations { let notes = Queue<Int>() }
    struct Actions: Declarations { let open = Action<NoInput, NoOutput> { _ in } }

    var provider: SagaProvider = SagaProvider()

    func run(_ workflow: inout Workflow<Self>) async throws {
        let request = SagaProvider.Request(order: workflow.key.description)
        _ = try await workflow.step("charge") { [provider] attempt in
            try await provider.perform("card", request, key: attempt.idempotencyKey)
        }
        try await workflow.sleep("keep", for: .days(30))
    }
}

private struct Desk: DurableActor {
    struct Queues: Declarations { let orders = Queue<String>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        if try await workflow.next("order", from: \.orders).body == "call" {
            _ = try await workflow.call("open", \Hires.hire, "b") { $0.open() }
        } else {
            try await workflow.send("note", 1, to: \.notes, of: \Hires.hire, "b")
        }
    }
}

private struct Hires: Registry {
    var hire = Hire()
    let desk = Desk()
}

@Suite("The idempotency keys of an actor that is created again")
struct RecreatedActorTests {
    private let provider: SagaProvider = SagaProvider()
    private let node: SteppedNode

    init() throws { node = try SteppedNode(Hires(hire: Hire(provider: provider))) }

    private var chargeCount: Int { provider.open.count { $0.request.order == "b" } }

    private func create(key: String) throws { try node.perform(.create(input: nil), on: "hire/b", key: key) }

    /// Moves the logs of all partitions on, so that the next actor gets another ID.
    private func addTraffic() throws {
        for number in 0..<20 { try node.perform(.create(input: nil), on: "hire/other\(number)") }
    }

    @Test(
        "W11: a creation that is repeated after a restore charges once",
        arguments: ["client", "call", "send"])
    func repeatedCreationChargesOnce(way: String) throws {
        func order() throws {
            if way == "client" { return try create(key: "order") }
            try node.perform(.send(queue: "orders", body: Payload("\"\(way)\"")), on: "desk/a", key: "order")
        }
        try node.perform(.create(input: nil), on: "desk/a")
        let restore = node.snapshot()
        try order()
        #expect(chargeCount == 1)
        restore()
        try addTraffic()
        try order()
        #expect(try node.status(of: "hire/b") == "sleeping")
        #expect(chargeCount == 1)
    }

    @Test("W11: another creation after a restore charges again")
    func otherCreationCharges() throws {
        let restore = node.snapshot()
        try create(key: "first")
        restore()
        try create(key: "second")
        #expect(chargeCount == 2)
    }

    @Test("W11: an unrecognized creation charges again, also at the log position of a lost one")
    func unrecognizedCreationCharges() throws {
        for count in 1...2 {
            node.restore(MemoryStore(id: StoreID(high: 0, low: UInt64(count))), at: 1_800_000_000_000_000)
            let target = try #require(ActorAddress(path: "hire/b"))
            node.host.submit(ActorRequest(target: target, operation: .create(input: nil))) { _ in }
            try node.run()
            #expect(chargeCount == count)
        }
    }

    @Test("W11: each actor at an address charges, also if a client reuses an expired key")
    func deletionGivesNewKeys() throws {
        for count in 1...3 {
            try create(key: "order")
            #expect(chargeCount == count)
            try node.perform(.destroy, on: "hire/b")
            try node.run(for: .hours(26))
        }
    }
}
