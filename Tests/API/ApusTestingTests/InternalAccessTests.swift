import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusTesting
import Testing

private struct Budget: DurableActor {
    struct State: DurableState { var total: Int = 0 }
    struct Queues: Declarations { let approvals = Queue<Int>(formerly: "grants", access: .internal) }
    struct Actions: Declarations {
        let approve = Action<Int, NoOutput> { turn, cents in
            turn.send(cents, to: \.approvals, of: \Office.budget, "b")
        }
        let correct = Action<Int, Int>(formerly: "adjust", access: .internal) { turn, cents in
            turn.state.total += cents
            return turn.state.total
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let cents: Int = try await workflow.next("approval", from: \.approvals).body
        try await workflow.turn("add") { $0.state.total += cents }
    }
}

private struct Office: Registry { let budget = Budget() }

@Suite("Internal queues and an operator's internal calls")
struct InternalAccessTests {
    @Test("Only an actor sends to an internal queue, and clients can still create its kind")
    func internalQueueRejectsClients() async throws {
        let node = try await TestNode(Office())
        let budget = node.client.budget("b")
        try await budget.create()
        let error = await #expect(throws: ActorError.self) { try await budget.send(1, to: \.approvals) }
        #expect(error?.is(.forbidden) == true && error?.message.contains("is internal") == true)
        try await node.client.budget("a").approve(7)
        try await node.settle()
        #expect(try await budget.snapshot().state.total == 7)
    }

    @Test("An internal call needs a reason and an existing actor")
    func operatorCallsInternalAction() async throws {
        let node = try await TestNode(Office())
        let address = try #require(ActorAddress(path: "budget/a"))
        func call(reason: String) async throws -> Payload {
            let call = InternalCall(action: "correct", input: Payload("5"), reason: reason)
            return try await node.client.connection.call(address, "apus:call-internal", call.document)
        }
        let absent = await #expect(throws: ClientError.self) { try await call(reason: "ticket 812") }
        #expect(absent?.description.contains("actor.not_found") == true)
        try await node.client.budget("a").create()
        let unexplained = await #expect(throws: ClientError.self) { try await call(reason: " ") }
        #expect(unexplained?.description.contains("actor.validation_error") == true)
        let ordinary = await #expect(throws: ActorError.self) { try await node.client.budget("a").correct(5) }
        #expect(ordinary?.is(.forbidden) == true)
        #expect(try await call(reason: "ticket 812").integer == 5)
    }
}
