import Apus
import ApusClient
import ApusTesting
import Testing

private struct PurseState: DurableState {
    var debits: Int = 0
    var isConfirmed: Bool = false
}

private struct Purse: DurableActor {
    typealias State = PurseState
    struct Actions: Declarations {
        let confirm = Action<NoInput, NoOutput> { turn in turn.state.isConfirmed = true }
        let debit = AsyncAction<NoInput, Bool> { context in
            try await context.turn { $0.state.debits += 1 }
            return try await context.wait(within: .seconds(30)) { $0.isConfirmed }
        }
    }

    let retention = RetentionPolicy(idle: .hours(1))
}

/// A release without the action `debit`, whose calls therefore stay stored.
private struct IncompletePurse: DurableActor {
    typealias State = PurseState
    struct Actions: Declarations {
        let confirm = Action<NoInput, NoOutput> { turn in turn.state.isConfirmed = true }
    }

    let retention = RetentionPolicy(idle: .hours(1))
}

private struct Payer: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        do {
            return "\(try await workflow.call("pay", \Payments.purse, "a") { $0.debit() })"
        } catch let error as ActorError {
            return error.code
        }
    }
}

private struct Payments: Registry {
    let purse = Purse()
    let payer = Payer()
}

private struct IncompletePayments: Registry {
    let purse = IncompletePurse()
    let payer = Payer()
}

@Suite("Stored calls that wait for a deploy", .timeLimit(.minutes(2)))
struct DelayedCallTests {
    /// Returns a node on which a call has debited the purse, and cannot continue.
    private func interruptedCall() async throws -> TestNode<IncompletePayments> {
        let node = try await TestNode(Payments())
        try await node.client.payer("p").create()
        try await node.settle()
        #expect(try await node.client.purse("a").snapshot().state.debits == 1)
        return try await node.deploy(switchingTo: IncompletePayments())
    }

    @Test(
        "A213: a call that was interrupted after a change repeats no turn in a new actor",
        arguments: [false, true])
    func tombstoneKeepsTheKey(isExpired: Bool) async throws {
        let incomplete = try await interruptedCall()
        if !isExpired { try await incomplete.client.purse("a").destroy() }
        try await incomplete.advance(by: .days(3))
        let node = try await incomplete.deploy(switchingTo: Payments())
        try await node.advance(by: .minutes(1))
        await #expect(throws: ActorError.self) { try await node.client.purse("a").snapshot() }
        let run = try await node.client.payer("p").snapshot().run
        #expect(run?.error?.message.contains("was interrupted after 1 change") == true)
    }
}
