import Apus
import ApusClient
import ApusTesting
import Testing

/// Fails after a race whose branches have both paid. The winner's refund does not end.
private struct Booking: DurableActor {
    struct State: DurableState { var hasLoserPaid = false }

    let options = ActorOptions(failedRollbacks: .retry)
    var isNested = false

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.attempt("book", rollback: true) { scope in
            if isNested {
                try await scope.attempt("inner") { try await Self.race(&$0) }.get()
            } else {
                try await Self.race(&scope)
            }
            try await scope.step("confirm") { () -> Void in throw Unretryable("rejected") }
        }
    }

    private static func race(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.race(
            "offers",
            Branch("winner") { branch in
                try await branch.wait("ready") { $0.hasLoserPaid }
                try await branch.reversible("pay", input: NoInput()) { _, _ in
                    1
                } rollback: { _, _ in
                    throw RetryAfter(.hours(1))
                }
                return 1
            },
            Branch("loser") { branch in
                try await branch.reversible("pay", input: NoInput()) { _, _ in
                    1
                } rollback: { _, _ in
                }
                try await branch.turn("paid") { $0.state.hasLoserPaid = true }
                try await branch.sleep("wait", for: .hours(24))
                return 2
            })
    }
}

private struct Bookings: Registry { var booking = Booking() }

@Suite("A deploy check during the rollback of an attempt", .timeLimit(.minutes(2)))
struct RefundingAttemptCheckTests {
    @Test("Unchanged code passes while a lost branch's rollback is due", arguments: [false, true])
    func unchangedCodePasses(isNested: Bool) async throws {
        let registry = Bookings(booking: Booking(isNested: isNested))
        let node = try await TestNode(registry)
        try await node.client.booking("a").create()
        try await node.settle()
        #expect(try await node.client.booking("a").snapshot().run?.status != "completed")
        #expect(try await node.check("booking/a", with: registry).map(\.reason) == [])
    }
}
