import ApusBase

/// Derives a run's reported status and diagnosis from its running steps and pending waits.
struct RunActivity {
    private enum ActiveBranch {
        case attempt(StepProgress)
        /// A wait. For a retry or permit wait, the second value is the waiting step.
        case wait(RunCore.Wait, StepProgress?)

        var step: StepProgress? {
            switch self {
            case .attempt(let step): step
            case .wait(_, let step): step
            }
        }

        var node: WorkflowCore.Node {
            switch self {
            case .attempt(let step): step.node
            case .wait(let wait, let step): step?.node ?? wait.node
            }
        }

        /// Whether this is the branch of `Workflow.run(_:until:)` that waits for the stop message.
        func awaitsStop(_ history: WorkflowCore) -> Bool {
            history.form(of: history.branch(of: node)) == .stopWait
        }

        var failure: FailureRecord? {
            if let error = step?.lastError { return error }
            if case .wait(let wait, _) = self, let problem = wait.goal.problem { return problem }
            // An interruption does not count as an attempt, so this is a user's error of the same name.
            guard case .wait(let wait, let step?) = self, wait.goal == .retry, step.countedAttempts > 0 else {
                return nil
            }
            return step.log.lastFailure
        }
    }

    private(set) var status = StoredRunStatus.running
    private(set) var detail = ""
    private(set) var startedAt: UInt64
    private(set) var diagnosis = RunDiagnosis()

    /// Examines only the branches that a diagnosis can list, so the cost is bounded for any run.
    init(
        steps: TicketTable<StepProgress>, index: StepIndex, waits: WaitTable, forks: ForkTable,
        history: WorkflowCore
    ) {
        func activeBranch(_ ticket: RunCore.Ticket) -> ActiveBranch? {
            // The status describes the workflow, and not the rollbacks that are retried beside it.
            if forks.hasBackgroundStep, steps[ticket]?.isDeferred == true { return nil }
            if let wait = waits[ticket] { return .wait(wait, steps[ticket]) }
            guard let step = steps[ticket], step.attemptState == .running else { return nil }
            return .attempt(step)
        }
        startedAt = history.replayTime()
        let listed = [index.running, waits.retries, waits.others].joined().prefix(RunDiagnosis.countMax)
        let activeBranches = listed.compactMap(activeBranch)
        if let main = activeBranches.first {
            status = Self.status(of: main)
            startedAt = Self.startTime(of: main)
            detail = Self.text(of: main, in: history)
            // The current step of `run(until:)` is in its work, not in the wait for the stop message.
            let work = activeBranches.count == 1 ? main : activeBranches.first { !$0.awaitsStop(history) }
            // A failing step explains the run best, so it takes precedence.
            let failing =
                activeBranches.first { $0.failure != nil }
                ?? index.failing.first { activeBranch($0)?.failure != nil }.flatMap(activeBranch)
            let focus = failing ?? work ?? main
            diagnosis.step = history.path(of: focus.node).name
            diagnosis.error = focus.failure?.abridged
        }
        // Only an operator ends a doubt, so it takes precedence over every other error.
        if let ticket = waits.doubts.first, let doubt = activeBranch(ticket) {
            diagnosis.step = history.path(of: doubt.node).name
            diagnosis.error = waits[ticket]?.goal.problem?.abridged
        }
        if activeBranches.count > 1 {
            listWaits(activeBranches, in: history)
            let count: Int = index.runningCount + waits.count - (forks.hasBackgroundStep ? 1 : 0)
            diagnosis.omittedWaitCount = UInt64(clamping: count - activeBranches.count)
        }
        for ticket in waits.awaitingRuns.prefix(RunDiagnosis.countMax) {
            if case .answer(let target, _)? = waits[ticket]?.goal { diagnosis.awaitedRuns.append(target) }
        }
        if forks.failureCount > 0 { listFailedBranches(of: forks, in: history) }
    }

    private static func status(of activeBranch: ActiveBranch) -> StoredRunStatus {
        guard case .wait(let wait, _) = activeBranch else { return .running }
        switch wait.goal {
        case .sleep: return .sleeping
        case .retry: return .retrying
        case .message, .answer, .requestOutcome, .room, .permit, .worker, .job, .doubt, .event:
            return .waiting
        }
    }

    /// Returns when an activity started. A retried step uses its first attempt, to show how long it has been
    /// failing.
    private static func startTime(of activeBranch: ActiveBranch) -> UInt64 {
        switch activeBranch {
        case .attempt(let step): step.countedAttempts > 1 ? step.startedAt : step.attemptStartedAt
        case .wait(let wait, let step?) where wait.goal == .retry && step.startedAt > 0: step.startedAt
        case .wait(let wait, _): wait.startedAt
        }
    }

    /// Describes a running attempt, or the event that a branch waits for.
    private static func text(of activeBranch: ActiveBranch, in history: WorkflowCore) -> String {
        switch activeBranch {
        case .attempt(let step): "step \"\(history.path(of: step.node))\", attempt \(step.attempts)"
        case .wait(let wait, _): describe(wait.goal, of: activeBranch, in: history)
        }
    }

    /// Returns a phrase that completes "waiting for".
    private static func describe(
        _ goal: RunCore.Wait.Goal, of activeBranch: ActiveBranch, in history: WorkflowCore
    ) -> String {
        switch goal {
        case .sleep: return "a timer"
        case .event(let description): return description
        case .doubt: return "a decision about \"\(history.path(of: activeBranch.node))\", which is in doubt"
        case .retry: return "the next attempt of step \"\(history.path(of: activeBranch.node))\""
        case .message(let queues, _):
            return "a message in " + queues.map { "\"\($0)\"" }.joined(separator: " or ")
        case .answer(let target, _), .requestOutcome(_, let target, _): return "the answer of \(target)"
        case .room(let target): return "room for a message to \(target)"
        case .worker(let step, let task): return "a worker of task \"\(task)\" for step \"\(step)\""
        case .job:
            // Only a leased step waits for a job (see `assertInvariants`), so the defaults never apply.
            let worker = history.lease(at: activeBranch.node)?.worker ?? ""
            let attempt = activeBranch.step?.attempts ?? 0
            let path = history.path(of: activeBranch.node)
            return "worker \"\(worker)\" to finish attempt \(attempt) of step \"\(path)\""
        case .permit(let step, []): return "free capacity on the node for step \"\(step)\""
        case .permit(let step, let limits):
            let names = limits.map { "limit \"\($0)\"" }.joined(separator: " and ")
            return "a slot of \(names) for step \"\(step)\""
        }
    }

    private mutating func listWaits(_ activeBranches: [ActiveBranch], in history: WorkflowCore) {
        diagnosis.waits = activeBranches.map { activeBranch in
            let place = activeBranch.step == nil ? " at \"\(history.path(of: activeBranch.node))\"" : ""
            return (Self.text(of: activeBranch, in: history) + place).prefix(bytes: RunDiagnosis.textBytesMax)
        }
    }

    /// Lists the failed branches of unfinished forks. The first one supplies the error if no step has one.
    private mutating func listFailedBranches(of forks: ForkTable, in history: WorkflowCore) {
        for (branch, failure) in forks.failedBranches(upTo: RunDiagnosis.countMax) {
            let path = history.path(of: branch).description.prefix(bytes: RunDiagnosis.textBytesMax)
            diagnosis.failedBranches.append(.init(path: path, failure: failure.abridged))
        }
        diagnosis.omittedBranchCount = UInt64(forks.failureCount - diagnosis.failedBranches.count)
        if diagnosis.error == nil { diagnosis.error = diagnosis.failedBranches.first?.failure }
    }
}
