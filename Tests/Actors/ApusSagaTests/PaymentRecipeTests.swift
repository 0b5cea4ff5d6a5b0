import Apus
import ApusBase
import ApusProtocol
import Synchronization
import Testing

@testable import WorkflowTrials

@Suite("The guide's payment recipe against a provider with Stripe's rules")
struct PaymentRecipeTests {
    enum Incident: CaseIterable {
        case none, declined, lostCreation, lostConfirmations, lostRefund, refundedByHand, slowPayment
        /// No confirmation arrives until the rollback has ended.
        case lateConfirmation
        /// A delayed confirmation arrives between the rollback's read and its cancellation.
        case confirmationDuringRollback
    }

    /// A refund needs a paid payment's ID, and only an unpaid payment can be confirmed or cancelled.
    private final class Provider: PaymentProvider {
        private struct Payment {
            let cents: Int
            var status: PaymentStatus = .unpaid
            var confirmationKey: String?
        }

        private let incident: Incident
        private let payments: Mutex<[String: Payment]> = Mutex([:])
        private let hasLostResponse: Mutex<Bool> = Mutex(false)

        init(_ incident: Incident) { self.incident = incident }

        var statuses: [PaymentStatus] { payments.withLock { $0.values.map(\.status) } }

        /// Changes the payments that have the status `old`.
        func move(from old: PaymentStatus, to new: PaymentStatus) {
            payments.withLock { all in
                for (id, payment) in all where payment.status == old { all[id]?.status = new }
            }
        }

        private func change(_ id: String, from old: PaymentStatus, to new: PaymentStatus) throws {
            try payments.withLock { all in
                guard all[id]?.status == old else {
                    throw Unretryable("the payment is in an unexpected state")
                }
                all[id]?.status = new
            }
        }

        private func loseFirstResponse(in lossy: Incident) throws {
            guard incident == lossy else { return }
            let isFirst: Bool = hasLostResponse.withLock { !exchange(&$0, with: true) }
            if isFirst { throw RetryAfter(.seconds(1), "no response") }
        }

        func create(cents: Int, key: String) async throws -> String {
            let id: String = "pi_" + key
            payments.withLock { if $0[id] == nil { $0[id] = Payment(cents: cents) } }
            try loseFirstResponse(in: .lostCreation)
            return id
        }

        func confirm(_ id: String, key: String) async throws -> Int {
            if incident == .declined { throw Unretryable("the card was declined") }
            if incident == .lateConfirmation || incident == .confirmationDuringRollback {
                throw RetryAfter(.seconds(1), "no response")
            }
            if payments.withLock({ $0[id]?.confirmationKey }) != key {
                try change(id, from: .unpaid, to: incident == .slowPayment ? .processing : .paid)
                payments.withLock { $0[id]?.confirmationKey = key }
            }
            if incident == .lostConfirmations || incident == .slowPayment {
                throw RetryAfter(.seconds(1), "no outcome")
            }
            return payments.withLock { $0[id]?.cents ?? 0 }
        }

        func status(of id: String) async throws -> PaymentStatus {
            payments.withLock { $0[id]?.status ?? .unpaid }
        }

        func cancel(_ id: String) async throws {
            if incident == .confirmationDuringRollback { move(from: .unpaid, to: .paid) }
            try change(id, from: .unpaid, to: .cancelled)
        }

        func refund(_ id: String) async throws {
            try change(id, from: .paid, to: .refunded)
            try loseFirstResponse(in: .lostRefund)
        }
    }

    private func makeShop(_ provider: Provider) throws -> SagaShop {
        try SagaShop { workflow, prices in
            let paid: Int = try await workflow.charge(prices.state.price, with: provider)
            try await workflow.book(paid)
            try await workflow.idle()
        }
    }

    @Test(
        "An order that fails or is cancelled keeps no money, and owes nothing", arguments: Incident.allCases)
    func orderIsReversed(incident: Incident) throws {
        let provider = Provider(incident)
        let shop: SagaShop = try makeShop(provider)
        try shop.node.run(for: .minutes(5))
        provider.move(from: .processing, to: .paid)
        if incident == .refundedByHand { provider.move(from: .paid, to: .refunded) }
        try shop.send(.cancel(rollback: true))
        try shop.node.run(for: .minutes(5))
        // Deliver any confirmation that is still in transit.
        provider.move(from: .unpaid, to: .paid)
        let isUnpaid: Bool = incident == .declined || incident == .lateConfirmation
        #expect(provider.statuses == [isUnpaid ? .cancelled : .refunded])
        #expect(try shop.paid() == 0 && shop.owed().isEmpty)
        #expect(try ["failed", "cancelled"].contains(shop.status()))
    }

    @Test("The advised command creates a new payment after the rollback", arguments: [false, true])
    func adviceRepeatsCreation(hasFinalWork: Bool) throws {
        let provider = Provider(.none)
        let shop = try SagaShop(["ship": .rejecting]) { workflow, services in
            if hasFinalWork {
                // This result equals the input of a later step, but a checkpoint has made it final.
                _ = try await workflow.step("order") { SagaProvider.Request(order: "lamp") }
                try await workflow.rollbackCheckpoint("ordered")
            }
            try await workflow.charge(100, with: provider)
            try await workflow.use("ship", of: services)
        }
        let remedy: [String] = try #require(try shop.remedies().first)
        #expect(hasFinalWork ? remedy.last == "create-payment" : remedy[1] == "restart")
        shop.provider.set([:])
        try shop.follow(remedy)
        #expect(try shop.status() == "completed" && Set(provider.statuses) == [.refunded, .paid])
    }

    @Test("The state follows the recorded charge after a deploy has changed the price")
    func stateFollowsCharge() throws {
        let provider = Provider(.none)
        let shop: SagaShop = try makeShop(provider)
        shop.deploy { $0.price = 120 }
        try shop.send(.cancel(rollback: true))
        try shop.send(.recover, .acceptInputs)
        #expect(try shop.status() == "cancelled" && shop.paid() == 0 && provider.statuses == [.refunded])
    }
}
