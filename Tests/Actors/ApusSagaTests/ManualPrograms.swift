import Apus

/// The programs of the manual. `ManualProgramTests` checks that their workflows equal those on the pages.
enum ManualPrograms {

    /// The stock of one article. The key is the article's name.
    struct Article: DurableActor {
        struct State: DurableState {
            var pieces = 0
        }

        struct Actions: Declarations {
            let deliver = Action<Int, Int> { turn, pieces in
                turn.state.pieces += pieces
                return turn.state.pieces
            }
            let take = Action<Int, Int> { turn, pieces in
                // Throwing discards the turn's changes and returns the error to the caller.
                guard turn.state.pieces >= pieces else { throw ActorError("sold_out", "not enough stock") }
                turn.state.pieces -= pieces
                return turn.state.pieces
            }
            let pieces = Query<Int> { $0.state.pieces }
        }
    }

    /// Reserves an article, charges the customer, and waits until the order is packed.
    struct Order: DurableActor {
        struct Input: Codable, Sendable {
            var article: String
            var cents: Int
        }
        struct State: DurableState {
            var status = "new"
        }
        struct Queues: Declarations {
            let packed = Queue<String>()
        }
        struct Actions: Declarations {
            let status = Query<String> { $0.state.status }
        }

        let options = ActorOptions(creation: .explicit)
        let payments: any Payments

        // The body must match the tutorial.
        // swift-format-ignore: OnlyOneTrailingClosureArgument
        func run(_ workflow: inout Workflow<Self>) async throws {
            let order = try workflow.requiredInput
            let id = workflow.key.description
            try await workflow.turn("open") { turn in
                turn.state.status = "open"
            } rollback: { turn in
                turn.state.status = "cancelled"
            }

            try await workflow.call("take", \Shop.article, order.article) { article in
                article.take(1)
            } rollback: { turn, _ in
                turn.call(\Shop.article, order.article) { $0.deliver(1) }
            }

            let payment = try await workflow.step("create-payment", input: order.cents) { cents, attempt in
                try await payments.create(cents, order: id, key: attempt.idempotencyKey)
            }
            let receipt = try await workflow.reversible(
                "charge", input: payment, retryIf: { !($0 is CardDeclined) }
            ) { payment, attempt in
                // All attempts have the same key, so the service charges only once.
                try await payments.charge(payment, key: attempt.idempotencyKey)
            } rollback: { payment, _ in
                try await payments.cancelOrRefund(payment)
            }
            try await workflow.turn("paid") { turn in
                turn.state.status = "paid, \(receipt)"
            } rollback: { turn in
                turn.state.status = "refunded"
            }

            // The actor hibernates while it waits.
            guard let parcel = try await workflow.next("packed", from: \.packed, within: .days(2)) else {
                throw ActorError("late", "the order was not packed within two days")
            }
            try await workflow.turn("ship") { $0.state.status = "shipped in \(parcel.body)" }
        }
    }

    /// The payment service. Tests substitute a fake.
    protocol Payments: Sendable {
        /// Creates a payment without charging anything, and returns its ID.
        func create(_ cents: Int, order: String, key: String) async throws -> String
        /// Confirms the payment, and returns a receipt.
        func charge(_ payment: String, key: String) async throws -> String
        /// Reads the payment, and cancels it if it is unpaid or refunds it if it is paid.
        func cancelOrRefund(_ payment: String) async throws
    }

    struct CardDeclined: Error, Codable {}

    struct Trip: DurableActor {
        struct Queues: Declarations { let confirmations = Queue<Bool>() }
        let payments: any PaymentProvider

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.withDeadline("booking", in: .minutes(15)) { saga in
                try await saga.call("seat", \Travel.flight, "LH400") { flight in
                    flight.addPassengers(1)
                } rollback: { turn, _ in
                    turn.call(\Travel.flight, "LH400") { $0.addPassengers(-1) }
                }
                try await saga.charge(900, with: payments)
                _ = try await saga.next("confirmation", from: \.confirmations)
            }
        }
    }

    struct Flight: DurableActor {
        struct State: DurableState { var passengers = 0 }
        struct Actions: Declarations {
            let addPassengers = Action<Int, NoOutput> { turn, count in turn.state.passengers += count }
        }
    }

    struct Checkout: DurableActor {
        struct State: DurableState { var sold: [String] = [] }
        struct Queues: Declarations { let orders = Queue<String>(attempts: 2, visibility: .minutes(1)) }
        let couriers: any Bookings

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.consume("orders", from: \.orders) { scope, order in
                try await scope.turn("sell") { turn in
                    turn.state.sold.append(order.body)
                } rollback: { turn in
                    turn.state.sold.removeLast()
                }
                try await scope.reversible("ship", input: order.body, retry: .upTo(3)) { id, attempt in
                    try await couriers.book(id, key: attempt.idempotencyKey)
                } rollback: { _, booking in
                    try await couriers.cancel(key: booking.idempotencyKey)
                }
            }
        }
    }

    /// An external service that identifies each booking by its key.
    protocol Bookings: Sendable {
        func book(_ reference: String, key: String) async throws
        func cancel(key: String) async throws
    }

    typealias Travel = Shop

    struct Shop: Registry {
        let article = Article()
        let flight = Flight()
        let order: Order
        let trip: Trip
        let checkout: Checkout

        init() { self.init(FakeVendor()) }

        init(_ vendor: FakeVendor) {
            order = Order(payments: vendor)
            trip = Trip(payments: vendor)
            checkout = Checkout(couriers: vendor)
        }
    }
}
