import Apus

/// Validates an order and waits for a person to approve or reject it.
public struct Order: DurableActor {
    public enum Status: String, Codable, Sendable { case pending, awaitingApproval, fulfilled, cancelled }
    public struct State: DurableState {
        public var status = Status.pending
        public var customer: String?
        public init() {}
    }
    public struct Input: Codable, Sendable {
        public var customer: String?
        public init(customer: String) { self.customer = customer }
    }
    public struct SearchAttributes: Declarations {
        public let customer = SearchAttribute { $0.customer }
        public let status = SearchAttribute { $0.status }
        public init() {}
    }
    public struct Approval: Codable, Sendable {
        public var approved: Bool
        public init(approved: Bool) { self.approved = approved }
    }
    public struct Queues: Declarations {
        public let approval = Queue<Approval>()
        public init() {}
    }
    public struct Actions: Declarations {
        public let getState = Query<State> { $0.state }
        public init() {}
    }
    let services: Services

    public func onCreate(_ turn: inout Turn<Self>, input: Input?) { turn.state.customer = input?.customer }

    public func run(_ workflow: inout Workflow<Self>) async throws {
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
