import Apus
import Logging

/// The kinds whose failures an operator settles by hand, served with `RELEASE=incidents`.
struct Incidents: Registry {
    let newsletter: Newsletter = Newsletter()
    let booking: HotelBooking = HotelBooking()
    let payout: LostPayout = LostPayout()
    let cashbook: Cashbook = Cashbook()
}

/// Retries an address without an `@` indefinitely, and traps on an empty one.
struct Newsletter: DurableActor {
    struct State: DurableState {
        var stamps: Int = 0
        var sent: [String] = []
    }
    struct Queues: Declarations { let mail: Queue<String> = Queue() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("mail", from: \.mail) { scope, mail in
            try await scope.turn("stamp", { $0.state.stamps += 1 }, rollback: { $0.state.stamps -= 1 })
            // The test needs a trap in workflow code.
            precondition(!mail.body.isEmpty)
            try await scope.step("send") { attempt in
                attempt.logger.notice("sending to \(mail.body)")
                guard mail.body.contains("@") else { throw RetryAfter(.hours(1), "mailbox unknown") }
            }
            try await scope.turn("record") { $0.state.sent.append(mail.body) }
        }
    }
}

/// A booking whose confirmation never succeeds, and whose refund is rejected.
struct HotelBooking: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        try await workflow.reversible("charge", input: NoInput()) { _, _ in
        } rollback: { _, _ in
            throw Unretryable("the card has expired")
        }
        return try await workflow.step("confirm") { () -> Int in throw RetryAfter(.hours(1), "no response") }
    }
}

/// A payout whose transfer gets no response, and which the bank does not list.
struct LostPayout: DurableActor {
    struct State: DurableState { var cents: Int = 1_000 }
    private struct ConnectionReset: Error {}

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        try await workflow.turn("debit", { $0.state.cents -= 300 }, rollback: { $0.state.cents += 300 })
        return try await workflow.irreversible("pay", input: 300, retry: .never) { (_, _) -> String in
            throw ConnectionReset()
        } lookUp: { _, _ in
            nil
        }
    }
}

/// A kind with a declared schedule, whose action is internal.
struct Cashbook: DurableActor {
    struct State: DurableState { var closedAt: Timestamp? }
    struct Actions: Declarations {
        let close: Action<NoInput, NoOutput> = .init(access: .internal) { $0.state.closedAt = $0.scheduledAt }
    }
    struct Schedules: Declarations { let close: Cron = Cron("0 0 29 2 *") { $0.close() } }
}
