import Apus
import ApusHTTP

/// The kinds whose problems the inspector's browser tests resolve, served with `RELEASE=outages`.
struct Outages: Registry {
    /// Retries a rejected mail after an hour, and traps on an empty address.
    struct Sender: DurableActor {
        struct Queues: Declarations { let mail = Queue<String>(capacity: 3) }

        func run(_ workflow: inout Workflow<Self>) async throws {
            let hourly = RetryPolicy(retries: 8, initial: .hours(1), cap: .hours(1))
            try await workflow.consume("mails", from: \.mail) { mail, message in
                let address: String = message.body
                // This trap is the incident under test.
                precondition(!address.isEmpty, "the address is empty")
                try await mail.step("send", retry: hourly) {
                    _ = try await HTTP.post("\(services)/mail/\(address)", json: address)
                }
            }
        }
    }

    struct Job: DurableActor {
        struct Actions: Declarations {
            let bill = AsyncAction<NoInput, NoOutput> { _ in
                _ = try await HTTP.post("\(services)/ledger", json: 1)
            }
        }

        func onWake(_ turn: inout Turn<Self>) {
            turn.schedule(every: .days(1), named: "nightly") { $0.bill() }
        }
    }

    struct Alarm: DurableActor {
        struct Actions: Declarations {
            // This trap is the incident under test.
            let ring = Action<NoInput, NoOutput> { _ in preconditionFailure("the bell is broken") }
        }

        func onWake(_ turn: inout Turn<Self>) {
            turn.schedule(every: .days(1), named: "ring") { $0.ring() }
        }
    }

    struct Payment: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.reversible("charge", input: NoInput(), retry: .never) { _, _ in
                "receipt"
            } rollback: { _, step in
                _ = try await HTTP.post("\(services)/refunds", json: step.idempotencyKey)
            }
            try await workflow.sleep("delivery", for: .days(1))
        }
    }

    let sender: Sender = Sender()
    let alarm: Alarm = Alarm()
    let job: Job = Job()
    let payment: Payment = Payment()
}
