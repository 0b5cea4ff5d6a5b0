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
        fileprivate var renewedAt: UInt64 = 0
        fileprivate var progressedAt: UInt64 = 0

        var needsStep: Bool { isOverdue || !requests.isEmpty }
    }

    /// The minimum time between two scans of the leases.
    private static let scanMicros: UInt64 = 100_000
    /// About 550 years. Capping periods at this length prevents an overflow.
    private static let periodMillisMax: UInt64 = 1 << 44
    /// A busy worker can delay a beat, so a shorter silence proves nothing.
    private static let silenceMillisMin: UInt64 = 2_000

    private unowned let partition: OwnedPartition
    private var leased: [UInt64: StepClaim] = [:]
    /// When the timer fires, on the clock of `now`.
    private var nextScan: UInt64 = .max

    init(_ partition: OwnedPartition) { self.partition = partition }

    /// The time without the pauses of this process, during which no worker could renew a lease.
    private var now: UInt64 {
        let shard: Shard = partition.shard
        return shard.reading.wall.rawValue - (shard.settings.runningClock?.pausedMicros(since: 0) ?? 0)
    }

    // MARK: Requests

    /// Renews the lease of a worker's request, and queues the request for its step. A beat without changes is
    /// answered here, without waking the actor.
    func receive(_ job: JobRequest, _ request: ShardRequest) throws(ActorError) {
        guard let lease = job.lease else { throw .wrongJobTarget }
        guard !partition.isMessagingDamaged else { throw .internalError }
        let claims: [StepClaim]
        do {
            // A lease that names no actor has no claim, and is rejected below.
            claims = try lease.actor.map(partition.claims.pager.load) ?? []
        } catch {
            throw .hostFailure(error)
        }
        guard let claim = claims.first(where: { $0.accepts(job) }),
            claim.record.address == request.request.target
        else {
            reject(request)
            return
        }
        let state = ensureState(of: claim)
        state.renewedAt = now
        switch job {
        case .beat(_, let beat):
            let showsProgress = beat.isProgress || beat.checkpoint != nil || !beat.values.isEmpty
            if showsProgress { state.progressedAt = now }
            guard beat.hasChanges else {
                partition.shard.replyToRead(request, with: .success(.done))
                return
            }
        default: state.progressedAt = now
        }
        // A claim that needs its step is already being delivered.
        if !claim.needsStep { partition.claims.wakeStep(of: claim) }
        state.requests.append(request)
    }

    /// Replies with `lease.lost` once the records that ended the lease are committed.
    func reject(_ request: ShardRequest) { partition.shard.replyToRead(request, with: .failure(.leaseLost)) }

    // MARK: Expiry

    /// Starts to watch a lease, or applies its changed period.
    func add(_ claim: StepClaim) {
        let isNew = leased[claim.sequence] == nil
        leased[claim.sequence] = claim
        if isNew { renew(claim) }
        schedule(at: deadline(of: claim).time)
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

    /// Returns when an attempt ends unless its worker reports again, and for which reason. The time is `.max`
    /// if the claim has no job that could expire.
    private func deadline(of claim: StepClaim) -> (time: UInt64, expiry: JobEnd) {
        guard let job = claim.record.job, let state = claim.jobState else { return (.max, .workerLost) }
        func time(_ millis: UInt64, after start: UInt64) -> UInt64 {
            start + min(millis, Self.periodMillisMax) * 1_000
        }
        let lost: UInt64 = time(job.leaseMillis, after: state.renewedAt)
        let timeout: UInt64 = job.hasTimeout ? time(job.timeoutMillis, after: state.progressedAt) : .max
        // Workers beat three times in each lease period or timeout, so a timeout after a missed beat
        // indicates a lost worker.
        let silenceMillis: UInt64 = min(
            job.leaseMillis / 2, max(job.timeoutMillis / 2, Self.silenceMillisMin))
        let isSilent: Bool = time(silenceMillis, after: state.renewedAt) < timeout
        return (min(lost, timeout), isSilent ? .workerLost : .timedOut)
    }

    /// Returns the reason to end an overdue attempt, or nil if its worker has renewed the lease meanwhile.
    func takeExpiry(of claim: StepClaim) -> JobEnd? {
        claim.jobState?.isOverdue = false
        let (time, expiry) = deadline(of: claim)
        guard time > now else { return expiry }
        schedule(at: time)
        return nil
    }

    /// Wakes the steps whose deadlines have passed, and schedules the next scan.
    func timerFired() {
        nextScan = .max
        let now: UInt64 = now
        var overdue: [StepClaim] = []
        for claim in leased.values {
            let time: UInt64 = deadline(of: claim).time
            if time > now {
                schedule(at: max(time, now + Self.scanMicros))
            } else {
                overdue.append(claim)
            }
        }
        for claim in overdue.sorted(by: { $0.sequence < $1.sequence }) {
            if !claim.needsStep { partition.claims.wakeStep(of: claim) }
            claim.jobState?.isOverdue = true
        }
    }

    private func schedule(at time: UInt64) {
        guard time < nextScan else { return }
        nextScan = time
        let delay: UInt64 = time - min(time, now)
        partition.timers.schedule(ComponentTimer.leases.id, at: partition.shard.reading.wall.rawValue + delay)
    }
}

extension StepClaim {
    /// Whether a request has the lease of this claim. Until a worker has started the job, the lease of any
    /// of its offers can start it.
    func accepts(_ request: JobRequest) -> Bool {
        guard let job = record.job, let lease = request.lease, job.secret == lease.secret,
            record.limitKey == ActorAddress.taskKeyPrefix + lease.task
        else { return false }
        if case .start = request, phase == .waitingForLimit { return true }
        return phase == .running && job.worker == lease.worker
    }
}

extension ActorReply {
    /// The reply to a worker's request that has no result.
    static let done: ActorReply = .output(Payload("{}"))
}

extension ActorError {
    static let tasksNeedUpgrade: ActorError = .upgradePending("a remote step", needs: .v5)
    static let wrongJobTarget: ActorError = .badRequest(
        """
        send `work` to the kind \(ActorAddress.taskKind) with a task name of \(Lease.nameRule), and the \
        requests of a job to the actor of its offer
        """)
}
