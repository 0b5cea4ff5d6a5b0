import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The hazards of a cancellation, a restart and a rewind, and the commands that avoid them (W300).
extension RunCommands {
    func hazards(ofCancellation plan: RunPlan) -> Hazards {
        var hazards = Hazards()
        guard !request.isFromRun, request.steering.actorCommand == .cancel(rollback: nil) else {
            return hazards
        }
        hazards.addDiscardedRollbacks(of: plan)
        // The cancellation waits for an irreversible step, which therefore stays listed.
        var forgetting: RunPlan = plan
        forgetting.doubts.removeAll(where: plan.awaitedSteps.contains)
        hazards.add(PlanText(forgetting).abandonedDoubts, needing: \.noRollback)
        return hazards
    }

    func cancellation(withRollbackOf plan: RunPlan) -> [Remedy] {
        guard plan.doubts.allSatisfy(plan.awaitedSteps.contains) else {
            return [Remedy("To settle them first, see the remedies in", "runs show", at: run.host.address)]
        }
        return [Remedy("To roll them back", "runs cancel", options: ["--rollback"], at: run.host.address)]
    }

    /// A parent's plan names the children that it repeats, so its command has no hazards.
    func hazards(ofRepetition plan: RunPlan) -> Hazards {
        let steering: Steering = request.steering
        var hazards = Hazards(accepting: steering.repeats)
        if request.isFromRun { return hazards }
        let repeated: RunPlan = plan.rewind == nil ? PlanText(plan).planOutsideChat(of: run.host.kind) : plan
        hazards.addRepetitions(of: repeated, abandons: repeatOptions.abandons)
        hazards.addContinuation(of: plan, run.shared.core.record)
        if !steering.options.contains(.redeliverMessages) {
            hazards.add(PlanText(repeated).usedMessages, needing: \.messages)
        }
        return hazards
    }

    /// Returns the commands that reverse the work first, if `plan` leaves a rollback unused.
    func repetitions(withRollbackOf plan: RunPlan, _ action: PendingCommand.Action) -> [Remedy] {
        guard !plan.discardedRollbacks.isEmpty else { return [] }
        let options = RepeatOptions(
            rollsBack: true, abandons: repeatOptions.abandons,
            discardsMessages: repeatOptions.discardsMessages)
        var command: RunPlan.Command = .restart(options)
        if case .rewind(let target) = action { command = .rewind(to: target, options) }
        guard let reversing = try? RunReset(run: run).plan(command) else { return [] }
        return hazards(ofRepetition: reversing).commands(
            "To roll back first", sending: request.steering.with(options: .rollback), at: run.host.address)
    }
}
