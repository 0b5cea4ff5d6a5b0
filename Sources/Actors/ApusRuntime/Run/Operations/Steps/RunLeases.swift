import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Inspects and ends a run's jobs through their stored claims and history entries. It needs no replay, so a
/// command has the same effect on a hibernated run as on one that is awake (W120).
struct RunLeases {
    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var claims: ActorClaims { host.claims?[host.id] ?? ActorClaims() }

    /// A step that a worker is running and that cannot be retried.
    var unretryableStep: HistoryPath? {
        let running = Set(claims.all(.leased).compactMap(\.record.job?.attempt.step))
        guard !running.isEmpty else { return nil }
        let steps = shared.core.history.leasedSteps(under: .root).filter { path, log in
            running.contains(path.description) && isSingleAttempt(path, log: log)
        }
        return steps.keys.min { $0.description < $1.description }
    }

    private func isSingleAttempt(_ path: HistoryPath, log: AttemptLog) -> Bool {
        if let origin = log.origin { return origin.isSingleAttempt }
        // Before format version 6, only the run's list of waits has the retry limit.
        let terms = ActiveOperation.Terms(retries: 0)
        return shared.core.record.openOperations.contains { $0.path == path && $0.detail == .terms(terms) }
    }

    /// Cancels the run's jobs, and withdraws its steps that wait for a worker. Close the execution next.
    func revokeAll(as reason: StreamAbandonment) { revoke(claims.all(.remote), as: reason) }

    /// Cancels the jobs at or below `scope` whose steps the replay has not opened.
    func revokeUnopened(under scope: WorkflowCore.Node, as reason: StreamAbandonment) {
        guard claims.first(.ticket(nil)) != nil else { return }
        let unopened: [StepClaim] = shared.core.history.leasedSteps(under: scope).keys.compactMap { path in
            claims.first(.step(StepPermits.truncatedPath(path))) { claim in
                claim.ticket == nil && claim.record.job?.attempt.step == path.description
            }
        }
        revoke(unopened.sorted { $0.sequence < $1.sequence }, under: scope, as: reason)
    }

    /// Removes claims. Abandons the stream values of their jobs, and deletes the blobs that no checkpoint
    /// keeps. A replay that reaches such a step records the interruption.
    func revoke(_ revoked: [StepClaim], under scope: WorkflowCore.Node = .root, as reason: StreamAbandonment)
    {
        let jobs: [JobRecord] = revoked.filter(\.isLeased).compactMap(\.record.job)
        for claim in revoked {
            host.claims?.remove(claim)
        }
        guard !jobs.isEmpty else { return }
        let logs = shared.core.history.leasedSteps(under: scope).values
        let kept = Set(logs.flatMap { BlobPart.blobIDs(in: $0.checkpoint) })
        for job in jobs {
            if !job.streamAttempts.isEmpty { host.streams.end(job.attempt, reason, host) }
            let holder = JobRecord.blobHolder(job.idempotencyKey)
            host.addToCommit(host.blobs.release(heldBy: holder, publishing: false, except: kept, host))
        }
    }
}
