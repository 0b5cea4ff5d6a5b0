import ApusBase

extension RunCore {
    /// Checks that the steps, the waits and the history agree. It scans all open operations, so only the
    /// simulator and tests call it.
    package func assertInvariants() {
        assert((0...record.children.count).contains(record.linkedChildCount), "linked children are children")
        guard !isClosed else { return }
        assert(postponedCount == steps.count { $0.value.attemptState == .postponed }, "the count is current")
        RunInvariants(steps: steps, stepIndex: stepIndex, waits: waits, forks: forks, history: history)
            .check()
    }
}

/// The rules that relate the steps, waits, forks and history of an open execution.
private struct RunInvariants {
    let steps: TicketTable<StepProgress>
    let stepIndex: StepIndex
    let waits: WaitTable
    let forks: ForkTable
    let history: WorkflowCore

    func check() {
        assertIndexes()
        for (ticket, step) in steps {
            assert(step.log.failures.count <= HistoryEntry.failuresMax, "the failures of a step are bounded")
            assert(step.deadline == nil || step.attemptState == .running, "only a running attempt times out")
            switch step.attemptState {
            case .due: break
            case .postponed, .committing: assert(waits[ticket] == nil, "a starting step does not wait")
            case .running:
                assert(waits[ticket] == nil, "a running step does not wait")
                assert(!step.isSingleAttempt || step.countedAttempts <= 1, "a single attempt is not repeated")
            case .leased: assert(history.lease(at: step.node) != nil, "every lease is in the history")
            }
        }
        for (ticket, wait) in waits.all {
            switch wait.goal {
            case .retry, .worker: assert(steps[ticket]?.attemptState == .due, "a waiting step has no attempt")
            case .job: assert(steps[ticket]?.attemptState == .leased, "only a leased step waits for a job")
            case .sleep, .message, .answer, .requestOutcome, .room, .permit, .doubt, .event: break
            }
        }
    }

    /// Checks that each index gives the same result as a scan.
    private func assertIndexes() {
        let running = steps.filter { $0.value.attemptState == .running }.map(\.key).sorted()
        assert(running == Array(stepIndex.running) && running.count == stepIndex.runningCount)
        assert(steps.compactMap(\.value.deadline).sorted() == stepIndex.deadlines.map(\.time))
        assert(waits.all.compactMap(\.value.deadline).sorted() == waits.deadlines.map(\.time))
        assert(waits.stepCount == steps.count { waits[$0.key] != nil })
        let topLevelCount: Int = forks.hasBackgroundStep ? 2 : 1
        assert(forks.activeBranchCount == forks.all.values.reduce(topLevelCount) { $0 + $1.runningCount - 1 })
        assert(history.crashedBranches == Set(history.branches.filter { $0.value.crashCount > 0 }.keys))
        let nodes: [WorkflowCore.Node] =
            steps.map(\.value.scope) + waits.all.map(\.value.node) + Array(forks.all.keys)
        assert(nodes.allSatisfy(history.isOpen), "a closed branch has no operations")
    }
}
