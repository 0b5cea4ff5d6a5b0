import Apus

/// Sends three emails over ten days, and hibernates between them.
struct EmailDrip: DurableActor {
    struct State: DurableState {
        var emailsSent = 0
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
    }
    let services: Services
    /// The length of a day. Demonstrations shorten it.
    let day: Duration

    func run(_ workflow: inout Workflow<Self>) async throws {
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
