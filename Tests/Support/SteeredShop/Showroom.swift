import Apus
import ApusHTTP

/// The kinds that the inspector's browser tests and screenshots use, served with `RELEASE=showroom`.
struct Showroom: Registry {
    let order = CustomerOrder()
    let shipment = Shipment()
    let mailer = Mailer()
    let export = Export()
    let subscription = Subscription()
    let ledger = Ledger()
    let signup = Signup()
    let purchase = Purchase()
    let parcel = Parcel()
    let newsletter = ReaderMailing()
}

private struct ServiceUnavailable: Error, CustomStringConvertible {
    let description: String
}

/// Calls a mock service, and reports its failure in the words of a real service.
func callService(_ path: String, failure: String) async throws {
    do {
        _ = try await HTTP.post("\(services)\(path)", json: path)
    } catch let error as HTTPStatusError {
        if error.status < 500 { throw Unretryable("\(failure) (\(error.status))") }
        throw ServiceUnavailable(description: "\(failure) (\(error.status))")
    }
}

/// An order that is charged, shipped by child runs, and confirmed by mail.
struct CustomerOrder: DurableActor {
    struct Input: Codable, Sendable {
        var customer: String
        var cents: Int
    }

    struct State: DurableState {
        var customer = ""
        var cents = 0
    }

    struct SearchAttributes: Declarations {
        let customer = SearchAttribute { $0.customer }
        let cents = SearchAttribute { $0.cents }
    }

    static let progress = DurableStream<String>("progress")

    func onCreate(_ turn: inout Turn<Self>, input: Input?) throws {
        turn.state = State(customer: input?.customer ?? "", cents: input?.cents ?? 0)
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let id = workflow.key.description
        let slowly = RetryPolicy(retries: 8, initial: .minutes(10), cap: .hours(1))
        try await workflow.step("reserve-stock", retry: slowly) { attempt in
            try await callService("/stock/\(id)", failure: "the warehouse is not accepting reservations")
            try await attempt.emit("reserved", to: Self.progress)
        }
        try await workflow.step("charge-card", retry: .upTo(2)) { attempt in
            try await callService("/charges/\(id)", failure: "the payment provider did not respond")
            try await attempt.emit("charged", to: Self.progress)
        }
        try await workflow.start("start-shipment", \Showroom.shipment, id, input: 2, endOfParent: .cancels)
        let result = try await workflow.awaitRun("shipment", \Showroom.shipment, id)
        try await workflow.turn("confirm") { turn in
            turn.send(id, to: \.outgoing, of: \Showroom.mailer, "receipts")
        }
        return result
    }
}

/// A shipment whose input is its parcel count. It ships a single parcel directly, and otherwise starts one
/// child run per parcel.
struct Shipment: DurableActor {
    typealias Input = Int

    func run(_ workflow: inout Workflow<Self>) async throws -> String {
        let id = workflow.key.description
        let parcels = try workflow.input ?? 1
        guard parcels > 1 else {
            try await workflow.step("print-label") { _ = try await HTTP.post("\(services)/labels", json: id) }
            return "shipped"
        }
        for parcel in 1...parcels {
            try await workflow.start("start-\(parcel)", \Showroom.shipment, "\(id)-\(parcel)", input: 1)
        }
        for parcel in 1...parcels {
            _ = try await workflow.awaitRun("parcel-\(parcel)", \Showroom.shipment, "\(id)-\(parcel)")
        }
        return "shipped in \(parcels) parcels"
    }
}

/// Sends receipts. A receipt that the mail service rejects becomes a dead letter.
struct Mailer: DurableActor {
    struct Queues: Declarations {
        let outgoing = Queue<String>(deadLetter: "bounced")
        let bounced = Queue<String>()
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("mails") { mails in
            do {
                _ = try await mails.loop("mail", state: 0) { mail, _ in
                    let order = try await mail.next("receipt", from: \.outgoing).body
                    try await mail.step("send", retry: .never) {
                        try await callService("/mail/\(order)", failure: "the mailbox does not exist")
                    }
                    return LoopStep<Int>.done(0)
                }
            } catch is StepFailure {}
        }
    }
}

/// A workflow that holds the only slot of a concurrency limit for a day, so that a second export must wait.
struct Export: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("write", limit: .concurrency("exports", 1), timeout: nil) {
            try await Task.sleep(for: .days(1))
        }
    }
}

/// Charges a year in advance, and refunds it if the run is cancelled with a rollback.
struct Subscription: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.reversible("charge-year", input: 11_900, retry: .never) { cents, _ in
            "ch_3Nq\(cents)"
        } rollback: { _, step in
            try await callService(
                "/refunds/\(step.result ?? step.idempotencyKey)", failure: "the card has expired")
        }
        try await workflow.sleep("renewal", for: .days(365))
    }
}

struct Ledger: DurableActor {
    struct Actions: Declarations {
        let closeDay = AsyncAction<NoInput, NoOutput> { _ in
            try await callService("/accounting", failure: "the accounting system refused the connection")
        }
    }

    func onWake(_ turn: inout Turn<Self>) {
        turn.schedule(every: .days(1), named: "nightly") { $0.closeDay() }
    }
}

/// Has three parallel branches, for the picture of a run's graph.
struct Signup: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("create-account") {
            try await callService("/accounts", failure: "no account")
        }
        try await workflow.join(
            "set-up", branch("billing", step: "start-trial"), branch("domain", step: "issue-certificate"),
            branch("contacts", step: "import-contacts"))
    }

    private func branch(_ name: String, step: String) -> Branch<Self, NoOutput> {
        Branch(name) { branch in
            try await branch.step(step, timeout: nil) {
                try await callService("/\(name)", failure: "the DNS record is not visible yet")
            }
        }
    }
}
