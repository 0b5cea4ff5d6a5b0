import Apus

/// Migrates three kinds of records in parallel, and continues when all have finished.
struct Migration: DurableActor {
    struct State: DurableState {
        var completed = false
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
    }
    let services: Services

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.join(
            "update-all", branch("users"), branch("orders"), branch("products"))
        try await workflow.step("mark-complete") { [services] in
            _ = try await services.post("/migration/complete")
        } commit: {
            $0.state.completed = true
        }
    }

    private func branch(_ records: String) -> Branch<Self, NoOutput> {
        Branch(records) { [services] branch in
            try await branch.step("update-\(records)") { _ = try await services.post("/\(records)/migrate") }
        }
    }
}
