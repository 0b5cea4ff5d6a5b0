extension RunCore {
    /// Checks that the steps, the waits and the history agree. It scans all open operations, so only the
    /// simulator and tests call it.
    package func assertInvariants() {
        assert((0...record.children.count).contains(record.linkedChildCount), "linked children are children")
        guard !isClosed else { return }
        assert(heldStepCount == steps.count { $0.value.attemptState == .held }, "every held step is counted")
        for (ticket, step) in steps {
            assert(step.log.failures.count <= HistoryEntry.failuresMax, "the failures of a step are bounded")
            assert(step.deadline == nil || step.attemptState == .running, "only a running attempt times out")
            switch step.attemptState {
            case .due: break
            case .held, .committing: assert(waits[ticket] == nil, "a step that is starting does not wait")
            case .running:
                assert(waits[ticket] == nil, "a running step does not wait")
                assert(!step.isSingleAttempt || step.countedAttempts <= 1, "a single attempt is not repeated")
            case .leased: assert(history.lease(at: step.node) != nil, "every lease is in the history")
            }
        }
        for (ticket, wait) in waits {
            switch wait.goal {
            case .retry, .worker: assert(steps[ticket]?.attemptState == .due, "a waiting step has no attempt")
            case .job: assert(steps[ticket]?.attemptState == .leased, "only a leased step waits for a job")
            case .sleep, .message, .answer, .room, .permit, .condition: break
            }
        }
    }
}
