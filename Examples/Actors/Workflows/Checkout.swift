import Apus

/// Reserves stock and charges a card for each order. If the charge fails, the stock is released.
struct Checkout: DurableActor {
    struct State: DurableState {
        var status = "pending"
    }
    struct NewOrder: Codable, Sendable {
        var id: String
    }
    struct Queues: Declarations {
        let orders = Queue<NewOrder>()
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
    }
    let services: Services

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("checkout-loop") { loop in
            let order = try await loop.next("wait-order", from: \.orders)
            try await loop.rollbackCheckpoint("checkout-checkpoint")
            try await loop.step("reserve-inventory", input: order.body.id) { [services] orderID in
                try await services.post("/inventory/reserve", ["orderId": orderID]).id
            } rollback: { [services] reservation in
                _ = try await services.post("/inventory/release", ["reservation": reservation])
            }
            try await loop.step("charge-card", input: order.body.id) { [services] orderID in
                try await services.post("/v1/charges", ["orderId": orderID]).id
            } rollback: { [services] charge in
                _ = try await services.post("/v1/refunds", ["charge": charge])
            }
            try await loop.turn("confirm") { $0.state.status = "confirmed" }
        }
    }
}
