import ApusBase

/// Finds and changes the irreversible steps of an execution that may have taken effect, and have no outcome.
package enum UnsettledSteps {
    package typealias Node = WorkflowCore.Node

    /// Returns those at or below `scope`, including those that the replay has yet to reach.
    package static func all(under scope: Node = .root, in core: borrowing RunCore) -> [Node] {
        let history: WorkflowCore = core.history
        let executing: [StepProgress] = core.steps.map(\.value).filter { $0.log.phase != nil }
        let reached: Set<Node> = Set(executing.map(\.node))
        let recorded: [Node] = Doubts(in: history).unsettledSteps(under: scope).compactMap {
            history.node(at: $0.path)
        }
        let running: [Node] = executing.filter(\.isUnsettled).map(\.node).filter {
            scope == .root || history.ancestors(of: $0).contains(scope)
        }
        return (running + recorded.filter { !reached.contains($0) }).sorted { $0.index < $1.index }
    }

    /// Ends the attempts of a step's effect, and returns the entry to store. Call `proceed` next.
    package static func beginLookUp(
        _ ticket: RunCore.Ticket, in core: inout RunCore, at time: Timestamp
    ) -> HistoryEntry? {
        guard var step = core.remove(step: ticket) else { return nil }
        step.endAttempt()
        step.log.phase = .lookingUp
        return core.recordRetry(step, as: ticket, at: time)
    }

    /// Keeps the latest attempt from counting against the retry limit, because only its lookup has failed.
    package static func discountAttempt(_ ticket: RunCore.Ticket, in core: inout RunCore) {
        core.steps[ticket]?.interruptions += 1
    }

    /// Withdraws the recorded start of a postponed attempt, so that a crash does not make it unknown.
    /// - Returns: The entry to store.
    package static func withdrawStart(
        _ ticket: RunCore.Ticket, in core: inout RunCore, at time: Timestamp
    ) -> HistoryEntry? {
        guard let step = core.steps[ticket],
            let operation = step.interruption(in: core.history, at: time, isFinal: false)
        else { return nil }
        return core.recordOperation(operation, at: step.node, time: time)
    }
}
