import ApusActorCore
import ApusProtocol
import ApusWorkflowCore

/// Names the steps that a command repeats although their last attempts may have taken effect.
struct UncertainSteps {
    private let run: StoredRun

    init(of run: StoredRun) { self.run = run }

    /// Returns the clause for the preview and the response of `recover`, or an empty string.
    func warning(for recovery: RunPlan) -> String {
        list(in: recovery).map { Remedy.unknownOutcomeWarning(for: $0, keepsKey: true) } ?? ""
    }

    /// Returns the clause for the preview and the response of `redeliver`, or an empty string.
    static func warning(forRedelivering letters: [QueuedMessage]) -> String {
        let paths: [String] = letters.compactMap { letter in
            guard let failure = letter.failure,
                FailureRecord(type: failure.type, message: failure.message).leavesOutcomeUnknown
            else { return nil }
            return failure.step.map { "\"\($0.path)\"" }
        }
        guard !paths.isEmpty else { return "" }
        return Remedy.unknownOutcomeWarning(for: PlanText.abridged(paths), keepsKey: false)
    }

    /// Returns the quoted paths of the steps, or nil if the plan repeats none.
    func list(in plan: RunPlan) -> String? {
        let steps: [HistoryPath] = run.stepsWithUnknownOutcome(among: plan.repeatedEffects)
        return steps.isEmpty ? nil : PlanText.list(steps)
    }
}
