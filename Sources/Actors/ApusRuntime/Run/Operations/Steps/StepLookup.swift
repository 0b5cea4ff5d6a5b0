import Apus
import ApusWorkflowCore

/// The search of a command for the declaration of a stopped step, which only a replay can provide.
final class StepLookup {
    /// The sequence number of the step's entry.
    let sequence: UInt64
    /// Nil until the replay has reached the step.
    var request: StepRequest?

    init(sequence: UInt64) { self.sequence = sequence }
}

extension StepRunner {
    /// Keeps the declaration of a recorded step, if a command is looking for it.
    func noteDeclaration(_ request: StepRequest) {
        guard let lookup = context.state.lookup, context.shared.core.isOpen(request.scope),
            let node = context.shared.core.history.node(named: name(of: request), in: request.scope),
            context.shared.core.history.sequence(of: node) == lookup.sequence
        else { return }
        lookup.request = request
    }
}
