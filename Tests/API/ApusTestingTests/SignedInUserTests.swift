import Apus
import ApusBase
import ApusClient
import ApusTesting
import Testing

private struct Expense: DurableActor {
    struct State: DurableState { var approver: String? }
    struct Actions: Declarations {
        let approve = Action<NoInput, NoOutput> { turn, _ in turn.state.approver = turn.caller?.subject }
        let approver = Action<NoInput, String?> { turn, _ in turn.state.approver }
    }

    var role = "manager"

    func authorize(_ caller: Caller, _ request: AccessRequest) -> Bool {
        request.operation != .action("approve") || caller.claims?.strings("roles").contains(role) == true
    }
}

private struct UnguardedExpense: DurableActor {
    struct Actions: Declarations { let approve = Action<NoInput, NoOutput> { _, _ in } }
}

private struct Expenses: Registry { var expense = Expense() }
private struct UnguardedExpenses: Registry { let expense = UnguardedExpense() }

@Suite("Signed-in users of a test", .timeLimit(.minutes(5)))
struct SignedInUserTests {
    private static let manager: String = #"{"roles":["manager"]}"#

    private func approvalError(of client: Client<Expenses>) async -> ActorError? {
        do {
            try await client.expense("a").approve()
            return nil
        } catch {
            return error as? ActorError ?? .internalError
        }
    }

    @Test("A user's requests pass through `authorize`, and its client outlives the user")
    func authorizeDecides() async throws {
        let node = try await TestNode(Expenses())
        let eve = try await node.user("eve").client
        let ada = try await node.user("ada", claims: Self.manager).client
        #expect(await approvalError(of: eve)?.is(.forbidden) == true)
        #expect(try await eve.expense("a").approver() == nil)
        #expect(await approvalError(of: ada) == nil)
        #expect(try await eve.expense("a").approver() == "ada")

        try node.deploy(Expenses(expense: Expense(role: "director")))
        #expect(await approvalError(of: ada)?.is(.forbidden) == true)
        await node.stop()
    }

    @Test("A cluster calls `authorize` too")
    func clusterAuthorizes() async throws {
        let cluster = try await TestCluster(Expenses())
        #expect(try await approvalError(of: cluster.user("eve").client)?.is(.forbidden) == true)
        #expect(try await approvalError(of: cluster.user("ada", claims: Self.manager).client) == nil)
        await cluster.stop()
    }

    @Test("An earlier user cannot skip an `authorize` method that a deploy has added")
    func addedMethodIsNotSkipped() async throws {
        let old = try await TestNode(UnguardedExpenses())
        let eve = try await old.user("eve").client
        let new = try await old.deploy(switchingTo: Expenses())
        await #expect(throws: ActorError.self) { try await eve.expense("a").approve() }
        #expect(try await new.client.expense("a").approver() == nil)
        await new.stop()
    }
}
