import Apus

/// Validates an order and waits for a person to approve or reject it.
struct Order: DurableActor {
    enum Status: String, Codable, Sendable { case pending, awaitingApproval, fulfilled, cancelled }
    struct State: DurableState {
        var status = Status.pending
        var customer: String?
    }
    struct Input: Codable, Sendable {
        var customer: String?
    }
    struct SearchAttributes: Declarations {
        let customer = SearchAttribute { $0.customer }
        let status = SearchAttribute { $0.status }
    }
    struct Approval: Codable, Sendable {
        var approved: Bool
    }
    struct Queues: Declarations {
        let approval = Queue<Approval>()
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
    }
    let services: Services

    func onCreate(_ turn: inout Turn<Self>, input: Input?) { turn.state.customer = input?.customer }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let id = workflow.key.description
        try await workflow.step("validate-order") { [services] in
            _ = try await services.post("/orders/\(id)/validate")
        } commit: { turn in
            turn.state.status = .awaitingApproval
        }
        let decision = try await workflow.next("wait-approval", from: \.approval)
        if decision.body.approved {
            try await workflow.step("fulfill-order") { [services] in
                _ = try await services.post("/orders/\(id)/fulfill")
            } commit: {
                $0.state.status = .fulfilled
            }
        } else {
            try await workflow.step("cancel-order") { [services] in
                _ = try await services.post("/orders/\(id)/cancel")
            } commit: {
                $0.state.status = .cancelled
            }
        }
    }
}
