import Apus
import ApusProtocol

/// Returns a one-step workflow that records the step's failure. Tests crash the node during the step.
func crashingWorkflow(_ policy: RetryPolicy) -> LabActor.Script {
    { workflow, log in
        do {
            try await workflow.step("deadly", retry: policy) { log.record("deadly") }
        } catch let failure as StepFailure {
            let text = [failure.type, "\(failure.attempts)", "\(failure.history.count)"]
            try await workflow.turn("note") { $0.state.notes = text }
        }
    }
}

extension EffectLog {
    /// Throws until the test has marked the simulated fault as fixed.
    func requireFixed() throws {
        if !entries.contains(where: { $0.name == "fixed" }) { throw Oops("not fixed") }
    }
}

extension HarnessNode {
    func recover() async throws -> String {
        effects.record("fixed")
        return try await manage("lab", "a", .recover)
    }

    /// Returns the total number of messages in the actor's queues.
    func queuedCount(_ kind: String, _ key: String) async throws -> String {
        guard case .document(let text) = try await perform(kind, key, .describe) else { return "" }
        let queues = text.text.split(separator: #""queues":{"#).last?.split(separator: "}").first ?? ""
        let count = queues.split(separator: ",").compactMap { $0.split(separator: ":").last }
            .compactMap { Int($0) }.reduce(0, +)
        return "\(count)"
    }
}
