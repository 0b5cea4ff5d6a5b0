import Apus
import ApusHTTP

// The client of the workflow reference. `ManualProgramTests` checks that it equals the page.

/// The operations of the guide's `PaymentProvider`, for a customer with a saved payment method.
struct Stripe: Sendable {
    enum Status { case unpaid, processing, paid, cancelled, refunded }

    private struct Intent: Decodable {
        let id: String
        let amount: Int
        let status: String
    }

    private struct ExpandedIntent: Decodable {
        struct Charge: Decodable { let refunded: Bool }
        enum CodingKeys: String, CodingKey { case status, charge = "latest_charge" }

        let status: String
        let charge: Charge?
    }

    var url = "https://api.stripe.com/v1"
    let secretKey: String
    let customer: String
    let paymentMethod: String

    func create(cents: Int, key: String) async throws -> String {
        let form = "amount=\(cents)&currency=usd&customer=\(customer)&payment_method=\(paymentMethod)"
        for number in 0..<20 {
            let numberedKey = number == 0 ? key : "\(key)-\(number)"
            do {
                return try await send("POST", "payment_intents", form, key: numberedKey).json(Intent.self).id
            } catch let error as HTTPStatusError where error.answer.header("Idempotent-Replayed") == "true" {
                // Stripe has saved an error for this key.
                continue
            }
        }
        throw Unretryable("Stripe has failed to create the payment 20 times; restart or rewind the run")
    }

    func confirm(_ id: String, key: String) async throws -> Int {
        let response = try await send("POST", "payment_intents/\(id)/confirm", "off_session=true", key: key)
        let intent: Intent = try response.json()
        guard intent.status == "succeeded" else { throw Unretryable("the payment is \(intent.status)") }
        if response.header("Idempotent-Replayed") == "true", try await status(of: id) == .refunded {
            throw Unretryable("the payment is refunded")
        }
        return intent.amount
    }

    func status(of id: String) async throws -> Status {
        let response = try await send("GET", "payment_intents/\(id)?expand%5B%5D=latest_charge")
        let intent: ExpandedIntent = try response.json()
        switch intent.status {
        case "succeeded": return intent.charge?.refunded == true ? .refunded : .paid
        case "processing": return .processing
        case "canceled": return .cancelled
        default: return .unpaid
        }
    }

    func cancel(_ id: String) async throws { try await send("POST", "payment_intents/\(id)/cancel") }

    func refund(_ id: String) async throws { try await send("POST", "refunds", "payment_intent=\(id)") }

    @discardableResult
    private func send(
        _ method: String, _ path: String, _ form: String = "", key: String? = nil
    ) async throws -> HTTPAnswer {
        var call = HTTPCall(method, "\(url)/\(path)", body: Array(form.utf8))
        call.headers["Authorization"] = "Bearer \(secretKey)"
        call.headers["Content-Type"] = "application/x-www-form-urlencoded"
        call.headers["Idempotency-Key"] = key
        // Without this line, every POST carries the key of its step or rollback.
        call.sendsIdempotencyKey = false
        return try await HTTP.sendExpectingSuccess(call)
    }
}
