import Apus

/// Creates a customer, sends a welcome email and tracks the signup, in three checkpointed steps.
struct Onboarding: DurableActor {
    let services: Services

    func run(_ workflow: inout Workflow<Self>) async throws {
        let customerID = try await workflow.step("create-customer") { [services] in
            try await services.post("/v1/customers").id
        }
        try await workflow.step("send-welcome-email", input: customerID) { [services] customerID in
            _ = try await services.post(
                "/v3/mail/send", ["to": "user@example.com", "customerId": customerID])
        }
        try await workflow.step("track-signup", input: customerID) { [services] customerID in
            _ = try await services.post("/capture", ["event": "signup", "distinct_id": customerID])
        }
    }
}
