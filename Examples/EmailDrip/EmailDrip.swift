import Apus

/// Sends three emails over ten days, and hibernates between them.
public struct EmailDrip: DurableActor {
    public struct State: DurableState {
        public var emailsSent = 0
        public init() {}
    }
    public struct Actions: Declarations {
        public let getState = Query<State> { $0.state }
        public init() {}
    }
    let services: Services
    /// The length of a day. Demonstrations shorten it.
    let day: Duration

    public func run(_ workflow: inout Workflow<Self>) async throws {
        try await send("welcome", &workflow)
        try await workflow.sleep("wait-3-days", for: day * 3)
        try await send("tips", &workflow)
        try await workflow.sleep("wait-7-days", for: day * 7)
        try await send("offer", &workflow)
    }

    private func send(_ template: String, _ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("send-\(template)") { [services] in
            _ = try await services.post("/v3/mail/send", ["to": "user@example.com", "template": template])
        } commit: {
            $0.state.emailsSent += 1
        }
    }
}
