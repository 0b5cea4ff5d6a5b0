import ApusBase
import ApusWorkflowCore

extension IrreversibleSteps {
    /// Returns the failure of a tool's new step that cannot make earlier work final.
    ///
    /// A model chooses the order of its calls, so no deploy could end a stall. The other obstacles are in the
    /// tool's own code, and stall the run.
    func toolFailure(at step: Node) -> FailureRecord? {
        let plans = RunPlans(context.host, context.shared)
        let obstacle = IrreversiblePlacement.obstacle(to: step, in: context.shared.core) {
            plans.mayHaveEffect(anyOf: [$0])
        }
        guard case .earlierRollback(let path)? = obstacle else { return nil }
        return FailureRecord(
            type: "MisplacedStep",
            message: """
                the irreversible step did not run, because the earlier operation "\(path)" can still be \
                rolled back; call this tool before that operation, or in a separate task
                """)
    }
}
