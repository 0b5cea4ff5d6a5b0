import Apus
import ApusClient
import ApusTesting
import Testing

@testable import ApusExampleActors

private struct Billing: Registry { let subscription = Subscription(secret: "whsec_test") }

@Test func subscriptionCountsEachStripeEventOnce() async throws {
    let node = try await TestNode(Billing())
    func send(_ id: String, _ type: String, created: Int, headers: [String: String] = [:]) async throws {
        let invoice = #"{"customer": "cus_1", "amount_paid": 900}"#
        let body =
            #"{"id": "\#(id)", "type": "\#(type)", "created": \#(created), "data": {"object": \#(invoice)}}"#
        try await node.sendWebhook("stripe", of: \.subscription, body: body, headers: headers)
        try await node.settle()
    }
    try await send("evt_2", "invoice.paid", created: 2)
    // Stripe retries for three days, and an older event can arrive last.
    try await node.advance(by: .days(3))
    try await send("evt_1", "invoice.payment_failed", created: 1)
    try await send("evt_2", "invoice.paid", created: 2)
    await #expect(throws: ActorError.self) {
        try await send("evt_3", "invoice.paid", created: 3, headers: ["Stripe-Signature": "t=1,v1=forged"])
    }
    let state = try await node.client.subscription("cus_1").snapshot().state
    #expect(state.status == "active" && state.centsPaid == 900)
}
