import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTracing
import DequeModule

/// Checks the leases of a partition's remote steps, and detects their expiry (W93).
///
/// A renewal changes only memory, so it neither writes a record nor wakes the actor. In return, each new
/// owner grants every lease a full period. All other work is passed to the step, in `RemoteSteps`.
final class Leases {
    /// The in-memory state of one job.
    final class JobState {
        /// The requests that wait for the run to reach the step.
        var requests: Deque<ShardRequest> = []
        /// Whether a deadline has passed, which the step must check.
        var isOverdue: Bool = false
        /// The attempt's span. It stays open while the actor hibernates.
        var span: TraceSpan?
        /// Whether the task has been notified that this job occupies a kept slot.
        fileprivate var isAnnounced: Bool = false
        fileprivate var renewedAt: UInt64 = 0
        fileprivate var progressedAt: UInt64 = 0

        var needsStep: Bool { isOverdue || !requests.isEmpty }
    }

    /// The reason why an attempt ends without a report from its worker.
    enum Expiry { case workerLost, timedOut, revoked }

    /// The time at which an attempt ends unless its worker reports again.
    private struct Deadline {
        let time: UInt64
        let expiry: Expiry
    }

    /// The minimum time between two scans of the leases.
    private static let scanMicros: UInt64 = 100_000
    /// About 550 years. Capping periods at this length prevents an overflow.
    private static let periodMillisMax: UInt64 = 1 << 44
    /// A busy worker can delay a beat, so a shorter silence proves nothing.
    private static let silenceMillisMin: UInt64 = 2_000

    private unowned let partition: OwnedPartition
    private var leased: [UInt64: StepClaim] = [:]
    /// When the timer fires, on the clock of `now`, or nil if no scan is scheduled.
    private var nextScan: UInt64?

    init(_ partition: OwnedPartition) { self.partition = partition }

    var hasLeases: Bool { !leased.isEmpty }

    /// The time without the pauses of this process, during which no worker could renew a lease.
    private var now: UInt64 {
        let shard: Shard = partition.shard
        return shard.reading.wall.rawValue - shard.settings.pausedMicros(since: 0)
    }

    // MARK: Requests

    /// Renews the lease of a worker's request, and queues the request for its step. A beat without changes is
    /// answered here, without waking the actor, and so is a request whose lease is no longer valid.
    func receive(_ command: JobRequest, _ request: ShardRequest) throws(ActorError) {
        guard let claim = try loadClaim(accepting: command), claim.record.address == request.request.target
        else {
            reject(request)
            return
        }
        let state = ensureState(of: claim)
        state.renewedAt = now
        if command.showsProgress { state.progressedAt = now }
        if case .beat = command { announce(claim) }
        if case .beat(_, let beat) = command, !beat.hasChanges {
            replyWhenCommitted(to: request, with: .success(.done))
            return
        }
        wakeStepIfIdle(of: claim)
        state.requests.append(request)
    }

    /// Loads the claims of the actor that a command's lease names, and returns the claim with that lease.
    /// Throws if the command has no lease, or if the stored claims are damaged or unreadable.
    private func loadClaim(accepting command: JobRequest) throws(ActorError) -> StepClaim? {
        guard let lease = command.lease else { throw .wrongJobTarget }
        guard !partition.isMessagingDamaged else { throw .internalError }
        guard let actor = lease.actor else { return nil }
        do {
            let claims = try partition.claims.pager.load(actor)
            return claims.first(.secret(lease.secret)) { $0.accepts(command) }
        } catch {
            throw .hostFailure(error)
        }
    }

    /// Notifies the task which step occupies a kept slot. A short, successful job needs no notification.
    func announce(_ claim: StepClaim) {
        guard claim.record.job?.number != 0, let state = claim.jobState, !state.isAnnounced else { return }
        state.isAnnounced = true
        partition.claims.addChange(.nextJob, of: claim)
    }

    /// Call this before adding work to a claim. A claim that already has work is being delivered.
    private func wakeStepIfIdle(of claim: StepClaim) {
        if !claim.needsStep { partition.claims.wakeStep(of: claim) }
    }

    /// Replies once all records so far are committed. A request may write no record of its own, so the reply
    /// also confirms that this node owns the partition, as that of a read does.
    func replyWhenCommitted(to request: ShardRequest, with result: Result<ActorReply, ActorError>) {
        partition.shard.replyToRead(request, with: result)
    }

    /// Replies with `lease.lost` once the records that ended the lease are committed.
    func reject(_ request: ShardRequest) { replyWhenCommitted(to: request, with: .failure(.leaseLost)) }

    // MARK: Expiry

    /// Starts to watch a lease, or applies its changed period.
    func add(_ claim: StepClaim) {
        let isNew = leased[claim.sequence] == nil
        leased[claim.sequence] = claim
        if isNew { renew(claim) }
        if let deadline = deadline(of: claim) { scheduleScan(at: deadline.time) }
    }

    /// Stops watching a lease, and rejects the requests that wait for its step.
    func remove(_ claim: StepClaim) {
        leased[claim.sequence] = nil
        guard let state = claim.jobState else { return }
        claim.jobState = nil
        state.span?.end(error: "cancelled")
        for request in state.requests { reject(request) }
    }

    /// Grants every lease a full period, because workers could not reach the partition until now.
    func resume() {
        leased.values.forEach(renew)
        timerFired()
    }

    func end() { leased = [:] }

    private func renew(_ claim: StepClaim) {
        let state = ensureState(of: claim)
        state.renewedAt = now
        state.progressedAt = now
    }

    private func ensureState(of claim: StepClaim) -> JobState {
        let state = claim.jobState ?? JobState()
        claim.jobState = state
        return state
    }

    /// Returns the earlier of the lease's end and the step's timeout, or nil if the claim has no active job.
    private func deadline(of claim: StepClaim) -> Deadline? {
        guard let job = claim.record.job, let state = claim.jobState else { return nil }
        let leaseEnd = Self.time(millis: job.leaseMillis, after: state.renewedAt)
        if job.isRevoked { return Deadline(time: leaseEnd, expiry: .revoked) }
        guard job.hasTimeout else { return Deadline(time: leaseEnd, expiry: .workerLost) }
        let timeoutEnd = Self.time(millis: job.timeoutMillis, after: state.progressedAt)
        // A timeout after a missed beat indicates a lost worker instead of a slow job.
        let beatMissedAt = Self.time(millis: Self.missedBeatMillis(of: job), after: state.renewedAt)
        let expiry: Expiry = beatMissedAt < timeoutEnd ? .workerLost : .timedOut
        return Deadline(time: min(leaseEnd, timeoutEnd), expiry: expiry)
    }

    /// Returns the silence that proves a missed beat. Workers beat three times in each lease period or
    /// timeout, so half of either is enough.
    private static func missedBeatMillis(of job: JobRecord) -> UInt64 {
        min(job.leaseMillis / 2, max(job.timeoutMillis / 2, silenceMillisMin))
    }

    private static func time(millis: UInt64, after startMicros: UInt64) -> UInt64 {
        startMicros + min(millis, periodMillisMax) * 1_000
    }

    /// Clears a claim's overdue flag, and returns the reason to end its attempt. If the worker has renewed
    /// the lease meanwhile, schedules the next check and returns nil.
    func takeExpiry(of claim: StepClaim) -> Expiry? {
        claim.jobState?.isOverdue = false
        guard let deadline = deadline(of: claim) else { return nil }
        if deadline.time <= now { return deadline.expiry }
        scheduleScan(at: deadline.time)
        return nil
    }

    /// Wakes the steps whose deadlines have passed, and schedules the next scan.
    func timerFired() {
        nextScan = nil
        let now: UInt64 = now
        var overdue: [StepClaim] = []
        for claim in leased.values {
            guard let deadline = deadline(of: claim) else { continue }
            if deadline.time > now {
                scheduleScan(at: max(deadline.time, now + Self.scanMicros))
            } else {
                overdue.append(claim)
            }
        }
        // Sort, so that the order does not depend on hashing.
        for claim in overdue.sorted(by: { $0.sequence < $1.sequence }) {
            wakeStepIfIdle(of: claim)
            claim.jobState?.isOverdue = true
        }
    }

    private func scheduleScan(at time: UInt64) {
        if let nextScan, nextScan <= time { return }
        nextScan = time
        let delay: UInt64 = time - min(time, now)
        partition.timers.schedule(ComponentTimer.leases.id, at: partition.shard.reading.wall.rawValue + delay)
    }
}

extension JobRequest {
    /// Whether the request restarts the step's timeout.
    fileprivate var showsProgress: Bool {
        switch self {
        case .beat(_, let beat): beat.isProgress || beat.checkpoint != nil || !beat.values.isEmpty
        case .work, .start, .finish, .blob: true
        }
    }
}

extension StepClaim {
    /// Whether a request has the lease of this claim. Until a worker has started the job, the lease of any
    /// of its offers can start it.
    func accepts(_ request: JobRequest) -> Bool {
        guard let job = record.job, let lease = request.lease, job.secret == lease.secret,
            record.limitKey == ActorAddress.taskKeyPrefix + lease.task
        else { return false }
        guard lease.jobNumber == job.number || wasStarted(by: request) else { return false }
        if case .start = request, phase == .waitingForLimit { return true }
        return phase == .running && job.worker == lease.worker && !job.isRevoked
    }

    /// Whether a request repeats the previous job's `finish`, which started this job.
    func wasStarted(by request: JobRequest) -> Bool {
        guard case .finish(let lease, _, startsNext: true) = request else { return false }
        return lease.next.jobNumber == record.job?.number
    }
}

extension ActorReply {
    /// The reply to a worker's request that has no result.
    static let done: ActorReply = .output(Payload("{}"))
}

extension ActorError {
    static let wrongJobTarget: ActorError = .badRequest(
        """
        send `work` to the kind \(ActorAddress.taskKind) with a task name of \(Lease.nameRule), and the \
        requests of a job to the actor of its offer
        """)
}
