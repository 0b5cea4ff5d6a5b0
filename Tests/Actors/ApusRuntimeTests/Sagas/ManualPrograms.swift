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

        let options = ActorOptions(creation: .explicit, failedRollbacks: .retry)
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

            try await workflow.step(
                "charge", input: order.cents, retryIf: { !($0 is CardDeclined) }, rollbackOnFailure: true
            ) { [payments] cents, attempt in
                // All attempts have the same key, so the service charges only once.
                try await payments.charge(cents, order: id, key: attempt.idempotencyKey)
            } commit: { turn, receipt in
                turn.state.status = "paid, \(receipt)"
            } rollback: { [payments] _ in
                try await payments.refund(order: id)
            } rollbackCommit: { turn, _ in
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
        func charge(_ cents: Int, order: String, key: String) async throws -> String
        /// Refunds the charge of an order, if there is one.
        func refund(order: String) async throws
    }

    struct CardDeclined: Error, Codable {}

    struct Trip: DurableActor {
        struct State: DurableState { var isBooked = false }
        struct Queues: Declarations { let confirmations = Queue<Bool>() }
        let hotels: any Bookings

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.withDeadline("booking", in: .minutes(15)) { saga in
                let trip = saga.key.description
                try await saga.call("seat", \Travel.flight, "LH400") { flight in
                    flight.addPassengers(1)
                } rollback: { turn, _ in
                    turn.call(\Travel.flight, "LH400") { $0.addPassengers(-1) }
                }
                try await saga.step("hotel", input: trip, retry: .upTo(3), rollbackOnFailure: true) { trip in
                    try await hotels.book(trip)
                } rollback: {
                    try await hotels.cancel(trip)
                }
                try await saga.turn("booked") { turn in
                    turn.state.isBooked = true
                } rollback: { turn in
                    turn.state.isBooked = false
                }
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
                try await scope.step("ship", input: order.body, retry: .upTo(3), rollbackOnFailure: true) {
                    id in
                    try await couriers.book(id)
                } rollback: {
                    try await couriers.cancel(order.body)
                }
            }
        }
    }

    /// An external service. Both requests are safe to repeat.
    protocol Bookings: Sendable {
        func book(_ reference: String) async throws
        func cancel(_ reference: String) async throws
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
            trip = Trip(hotels: vendor)
            checkout = Checkout(couriers: vendor)
        }
    }
}
