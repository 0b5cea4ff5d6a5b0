import Apus

// The recipe of the compensation guide. `ManualProgramTests` checks that it equals the page.

/// The payment operations of a provider such as Stripe.
protocol PaymentProvider: Sendable {
    /// Creates a payment without charging anything, and returns its ID.
    func create(cents: Int, key: String) async throws -> String
    /// Charges the customer, and returns the amount. It throws unless the payment has succeeded.
    func confirm(_ id: String, key: String) async throws -> Int
    func status(of id: String) async throws -> PaymentStatus
    /// Cancels an unpaid payment, so that a late confirmation fails.
    func cancel(_ id: String) async throws
    func refund(_ id: String) async throws
}

enum PaymentStatus { case unpaid, processing, paid, cancelled, refunded }
struct PaymentIsProcessing: Error {}

extension Workflow {
    /// Charges the customer, and returns the amount. The charge is reversed if this throws.
    @discardableResult
    mutating func charge(_ cents: Int, with provider: any PaymentProvider) async throws -> Int {
        let id = try await step("create-payment", input: cents) { cents, attempt in
            try await provider.create(cents: cents, key: attempt.idempotencyKey)
        }
        return try await reversible("charge", input: id, retry: .upTo(3)) { id, attempt in
            try await provider.confirm(id, key: attempt.idempotencyKey)
        } rollback: { id, _ in
            switch try await provider.status(of: id) {
            case .unpaid: try await provider.cancel(id)
            case .processing: throw PaymentIsProcessing()
            case .paid: try await provider.refund(id)
            case .cancelled, .refunded: break
            }
        }
    }
}
