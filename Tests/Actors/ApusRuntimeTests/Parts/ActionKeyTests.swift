import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

/// Each test simulates a restore by repeating its scenario on a new node with the same identity.
@Suite("Idempotency keys of asynchronous actions after a restore")
struct ActionKeyTests {
    struct PaymentActor: DurableActor {
        struct State: DurableState { var keys: [String] = [] }
        struct Actions: Declarations {
            let charge = AsyncAction<String, NoOutput> { (context, _) -> Void in
                let key = context.idempotencyKey
                try await context.turn { $0.state.keys.append(key) }
            }
            let plan = Action<String, NoOutput> { (turn, order) -> Void in
                turn.schedule(after: .seconds(1), named: "later") { $0.charge(order) }
            }
            let keys = Query<[String]> { $0.state.keys }
        }
    }

    struct Checkout: DurableActor {
        struct Queues: Declarations { let orders = Queue<String>() }
        func run(_ workflow: inout Workflow<Self>) async throws {
            let order = try await workflow.next("order", from: \.orders).body
            _ = try await workflow.call("charge", \Store.till, "t") { $0.charge(order) }
        }
    }

    struct Store: Registry {
        let till = PaymentActor()
        let checkout = Checkout()
    }

    private func keys(_ node: HarnessNode<Store>) async throws -> String {
        try await node.waitFor("the charge") { try await node.call("till", "t", "keys") != "[]" }
        return try await node.call("till", "t", "keys")
    }

    /// Returns the idempotency key that the `till` actor receives when a run calls it.
    ///
    /// That actor is first created and destroyed `earlier` times, which changes its actor ID.
    private func keyOfCall(_ order: String, earlier: Int = 0) async throws -> String {
        try await WorkflowHarness { _ in Store() }.runWithoutCrashes { node -> String in
            try await node.create("checkout", "c")
            for _ in 0..<earlier {
                try await node.create("till", "t")
                _ = try await node.perform("till", "t", .destroy)
            }
            try await node.send("checkout", "c", "orders", "\"\(order)\"")
            return try await keys(node)
        }
    }

    private func keyOfFiring(_ order: String) async throws -> String {
        try await WorkflowHarness { _ in Store() }.runWithoutCrashes { node -> String in
            _ = try await node.call("till", "t", "plan", "\"\(order)\"")
            node.clock.advance(by: .seconds(1))
            return try await keys(node)
        }
    }

    @Test("W11: a call from a run has the same key for the same input, and a different key otherwise")
    func callKeyDependsOnInput() async throws {
        let key = try await keyOfCall("A")
        #expect(try await keyOfCall("A", earlier: 1) == key)
        #expect(try await keyOfCall("B") != key)
    }

    @Test("W11: a scheduled action has the same key for the same input, and a different key otherwise")
    func scheduledActionKeyDependsOnInput() async throws {
        let key = try await keyOfFiring("A")
        #expect(try await keyOfFiring("A") == key)
        #expect(try await keyOfFiring("B") != key)
    }
}
