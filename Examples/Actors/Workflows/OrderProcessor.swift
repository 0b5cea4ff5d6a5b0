import Apus

/// Broadcasts the status of an order after each step.
struct OrderProcessor: DurableActor {
    enum Status: String, Codable, CaseIterable, Sendable {
        case pending, validated, charged, fulfilled
    }
    struct State: DurableState {
        var status = Status.pending
    }
    struct Events: Declarations {
        /// Retaining the latest status gives it to a page that is reloaded or reconnects.
        let statusUpdated = Event<Status>(retained: 1)
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
    }
    let services: Services

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("validate") { [services] in
            _ = try await services.post("/orders/validate")
        } commit: {
            $0.advance(to: .validated)
        }
        try await workflow.step("charge-payment") { [services] in
            _ = try await services.post("/v1/charges")
        } commit: {
            $0.advance(to: .charged)
        }
        try await workflow.step("fulfill") { [services] in
            _ = try await services.post("/orders/ship")
        } commit: {
            $0.advance(to: .fulfilled)
        }
    }
}

extension Turn<OrderProcessor> {
    mutating func advance(to status: OrderProcessor.Status) {
        state.status = status
        broadcast(\.statusUpdated, status)
    }
}
