import Apus

/// Tracks a customer's subscription from Stripe's invoice events.
struct Subscription: DurableActor {
    struct State: DurableState {
        var status = "new"
        var centsPaid = 0
        /// The creation time of the event that set the status.
        var statusTime = 0
    }
    struct Payment: Codable, Sendable {
        var succeeded: Bool
        var cents: Int
        var time: Int
    }
    struct Queues: Declarations {
        let payments = Queue<Payment>()
    }

    /// The endpoint's signing secret, which starts with `whsec_`.
    let secret: String

    var webhooks: [Webhook<Self>] {
        [
            Webhook("stripe", to: \.payments, signature: .stripe(secrets: [secret])) { request in
                let event = try request.decode(StripeEvent.self)
                guard ["invoice.paid", "invoice.payment_failed"].contains(event.type) else { return nil }
                let invoice = try request.decode(InvoiceEvent.self).data.object
                let payment = Payment(
                    succeeded: event.type == "invoice.paid", cents: invoice.amountPaid, time: event.created)
                return WebhookMessage(payment, key: [invoice.customer], eventID: event.id)
            }
        ]
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("payments") { loop in
            let payment = try await loop.next("wait-payment", from: \.payments).body
            try await loop.turn("apply") { turn in
                if payment.succeeded { turn.state.centsPaid += payment.cents }
                // Stripe does not deliver events in order.
                guard payment.time >= turn.state.statusTime else { return }
                turn.state.status = payment.succeeded ? "active" : "past due"
                turn.state.statusTime = payment.time
            }
        }
    }
}

/// The members that every event has.
private struct StripeEvent: Decodable {
    var id: String
    var type: String
    var created: Int
}

private struct InvoiceEvent: Decodable {
    struct Contents: Decodable { var object: Invoice }
    struct Invoice: Decodable {
        enum CodingKeys: String, CodingKey { case customer, amountPaid = "amount_paid" }
        var customer: String
        var amountPaid: Int
    }
    var data: Contents
}
