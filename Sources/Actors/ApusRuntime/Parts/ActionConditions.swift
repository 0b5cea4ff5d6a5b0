import Apus
import ApusBase

/// The conditions on the state that an actor's asynchronous actions await. Each sees every state.
final class ActionConditions {
    typealias Resume = (Result<Bool, any Error>) -> Void
    /// Runs the turn of a wait, and calls the closure when that turn is committed.
    typealias Commit = (_ committed: @escaping () -> Void) throws -> Void

    /// One call of `ActionContext.wait`.
    ///
    /// `@unchecked Sendable`: the mutable state is used only on the actor's shard.
    final class Wait: @unchecked Sendable {
        let action: RunningAction
        let request: ActionWaitRequest
        fileprivate var deadline: Timestamp?
        fileprivate var commit: Commit?
        /// Nil before the wait begins and after it ends.
        fileprivate var resume: Resume?
        /// Whether the condition was met, and `commit` is scheduled or running. Nothing else ends the wait
        /// then.
        fileprivate var isCommitting: Bool = false
        fileprivate var isCancelled: Bool = false

        init(_ request: ActionWaitRequest, of action: RunningAction) {
            self.request = request
            self.action = action
        }

        fileprivate var isSuspended: Bool { resume != nil && !isCommitting }
    }

    private var waits: [Wait] = []
    private var hasUnseenState: Bool = false

    var deadline: Timestamp? { waits.lazy.filter(\.isSuspended).compactMap(\.deadline).min() }

    /// Whether each of the actions waits for a later turn or for its time limit.
    func suspendsAll(_ actions: [RunningAction]) -> Bool {
        let waiting = Set(waits.map(\.action.number))
        return !hasUnseenState && waits.allSatisfy(\.isSuspended)
            && actions.allSatisfy { waiting.contains($0.number) }
    }

    func begin(_ wait: Wait, commit: Commit?, _ host: any TurnHost, resume: @escaping Resume) {
        guard !wait.isCancelled else {
            resume(.failure(CancellationError()))
            return
        }
        wait.commit = commit
        wait.resume = resume
        wait.deadline = host.now + wait.request.timeout
        waits.append(wait)
        evaluate([wait], host)
        continueWaiting(wait, host)
    }

    private func continueWaiting(_ wait: Wait, _ host: any TurnHost) {
        if wait.isCancelled { cancel(wait) }
        if let deadline = wait.deadline, deadline <= host.now { timerFired(at: host.now, host) }
        host.deadlinesChanged()
    }

    /// Schedules a check of the state that a turn has just recorded.
    func stateChanged(_ host: any TurnHost) {
        guard !waits.isEmpty, !hasUnseenState else { return }
        hasUnseenState = true
        host.scheduleNextRound { self.evaluateIfNeeded(host) }
    }

    /// Shows the state to the conditions, unless they have seen it. Call this before each turn.
    func evaluateIfNeeded(_ host: any TurnHost) {
        guard hasUnseenState else { return }
        hasUnseenState = false
        evaluate(waits, host)
    }

    private func evaluate(_ candidates: [Wait], _ host: any TurnHost) {
        for wait in candidates where wait.isSuspended && !wait.action.hasEnded {
            guard isMet(wait, host) else { continue }
            if let commit = wait.commit {
                // Another turn may be about to begin, so the commit needs a job of its own.
                wait.isCommitting = true
                host.scheduleNextRound { self.tryCommit(commit, of: wait, host) }
            } else if let resume = wait.resume.take() {
                host.whenCommitted { resume(.success(true)) }
            }
        }
        waits.removeAll { $0.resume == nil }
    }

    private func isMet(_ wait: Wait, _ host: any TurnHost) -> Bool {
        host.runUserCode(.ofAction(wait.action.name), wait.request.isMet)
    }

    /// Runs a wait's turn if its condition is still true. No other turn can run between the check and the
    /// turn.
    private func tryCommit(_ commit: Commit, of wait: Wait, _ host: any TurnHost) {
        guard let resume = wait.resume else { return }
        let isStillMet: Bool = !wait.action.hasEnded && isMet(wait, host)
        guard isStillMet, !wait.isCancelled, !wait.action.hasEnded else {
            wait.isCommitting = false
            if wait.action.hasEnded {
                cancel(wait)
            } else {
                continueWaiting(wait, host)
            }
            return
        }
        wait.resume = nil
        waits.removeAll { $0 === wait }
        do {
            try commit { resume(.success(true)) }
        } catch {
            host.whenCommitted { resume(.failure(error)) }
        }
    }

    /// Ends the waits whose time has passed. A pending check comes first, because its state was in time.
    func timerFired(at time: Timestamp, _ host: any PartHost) {
        guard let deadline, deadline <= time else { return }
        if let host = host as? any TurnHost { evaluateIfNeeded(host) }
        end(with: .success(false)) { wait in wait.deadline.map { $0 <= time } == true }
    }

    func cancel(_ wait: Wait) {
        wait.isCancelled = true
        end(with: .failure(CancellationError())) { $0 === wait }
    }

    private func end(with result: Result<Bool, any Error>, where isEnded: (Wait) -> Bool) {
        let resumptions = waits.filter { $0.isSuspended && isEnded($0) }.compactMap { $0.resume.take() }
        waits.removeAll { $0.resume == nil }
        for resume in resumptions { resume(result) }
    }
}
