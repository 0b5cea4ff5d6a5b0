import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import DequeModule

/// Makes each step attempt wait for a slot in its limit and for free capacity on the node.
///
/// The wait has no history entry. After a replay, the step finds its existing claim by its path.
struct StepPermits {
    struct State {
        /// Whether the actor was loaded only to run a queued step.
        var wasWokenForStep = false
        /// Steps that could not get a claim because the backlog is full, by limit key. See
        /// `deferBehindOwnClaim`.
        fileprivate var deferredSteps: [ExactString: Deque<RunCore.Ticket>] = [:]
    }

    enum Access {
        /// The step may start. It has no claim if it has no limit and did not have to wait.
        case granted(StepClaim?)
        case queued(StepClaim)
        case outboxFull
        /// The backlog is full, so the step waits behind another step of this run with the same limit key.
        case deferred(key: ExactString)

        var isQueued: Bool {
            guard case .queued = self else { return false }
            return true
        }
    }

    private static let cheapItemsMax: Int = 128
    private static let cheapBytesMax: Int = 1 << 20

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var waits: RunWaits { RunWaits(host, shared) }
    private var stopGate: StopGate { StopGate(host, shared) }
    private var steps: StepRunner { StepRunner(context: context) }
    private var leases: RunLeases { RunLeases(context: context) }
    private var ownClaims: ActorClaims { host.claims?[host.id] ?? ActorClaims() }

    /// Whether all branches are waiting, and at least one step waits for a permit.
    private var isQueued: Bool { !ownClaims.isEmpty && shared.core.isWaiting }

    /// A shorter idle timeout for an actor with queued steps; nil to use the kind's timeout.
    ///
    /// A backlog can have more runs than fit in memory, so they hibernate quickly both before and after their
    /// steps.
    var idleTimeout: Duration? {
        let wasWoken = context.state.permits.wasWokenForStep
        let isIdleAfterStep = wasWoken && (shared.core.isWaiting || shared.core.isClosed)
        guard isQueued || isIdleAfterStep else { return nil }
        // Stay in memory while a worker may report progress. Worker slots bound the number of such runs.
        guard isCheapToLoad, ownClaims.first(.leased) == nil else { return nil }
        return host.claims?.capacity.hasLongQueue == true ? .milliseconds(100) : .seconds(1)
    }

    /// Whether a wake costs little more than a step. A larger actor would be reloaded for every grant.
    private var isCheapToLoad: Bool {
        // A wake does not load the messages of a paged mailbox.
        let mailbox = host.queues.mailbox.isPaged ? MailboxCore() : host.queues.mailbox
        let itemCount = shared.core.history.entryCount + shared.core.waits.count + mailbox.count
        let byteCount = shared.core.history.restoredResultBytes + mailbox.byteCount
        return itemCount <= Self.cheapItemsMax && byteCount <= Self.cheapBytesMax
    }

    /// Whether an attempt must obtain a permit through `request(for:)`.
    func areNeeded(for request: StepRequest, isPostponed: Bool) -> Bool {
        isPostponed || request.limit != nil || host.claims?.capacity.isUncontended == false
    }

    // MARK: Waiting

    /// Starts the step's attempt if a limit slot and node capacity are available. Otherwise queues the step.
    /// An invalid limit fails the step without a retry.
    func request(for step: StepExecution) {
        // A remote step waits in its task's queue, which is a limit too.
        let limit = step.request.job?.queue ?? step.request.limit
        let path = Self.truncatedPath(recorder.path(of: step.node))
        if let fault = limit?.validationError {
            steps.perform(
                .fail(FailureRecord(type: "InvalidLimit", message: fault), timedOut: false), of: step)
            return
        }
        if step.request.job != nil {
            let isStarted: Bool = NextJobs(context: context).startIfSlotIsKept(step, at: path)
            if isStarted { return }
        }
        let pauseCheck = PausedLimitCheck(context: context)
        let checksPause: Bool = pauseCheck.applies(to: step)
        let hadClaim: Bool =
            checksPause && existingClaim(of: path, keys: limit?.keys ?? [], ticket: step.ticket) != nil
        let access: Access = requestAccess(for: path, limit: limit, ticket: step.ticket)
        switch access {
        case .granted(let claim):
            if let claim { host.claims?.start(claim) }
            step.claim = claim
            let decision = shared.core.admit(step.ticket, at: host.now)
            if let decision { steps.perform(decision, of: step) }
        case .queued, .outboxFull, .deferred:
            let goal = Self.waitGoal(ofStep: path, limit: limit)
            var deadline: UInt64? = retryTime(for: access)
            if checksPause {
                let nextCheck: Timestamp = pauseCheck.check(step, hasNewClaim: access.isQueued && !hadClaim)
                deadline = min(deadline ?? .max, nextCheck.rawValue)
            }
            _ = shared.core.wait(for: goal, at: step.request.scope, until: deadline, as: step.ticket)
            didBeginWait(step.ticket, for: access)
        }
    }

    private static func waitGoal(ofStep path: String, limit: StepLimit?) -> RunCore.Wait.Goal {
        if let limit, let task = limit.task, !limit.isLimitedTask { return .worker(step: path, task: task) }
        return .permit(step: path, limits: limit?.keys ?? [])
    }

    /// Waits until the named step can start immediately, and reserves its claim.
    /// - Parameter earlier: The name of an operation that precedes the step. If it is already recorded, the
    ///   wait is skipped.
    func reserve(
        _ limit: StepLimit?, forStep name: String, after earlier: String, in scope: WorkflowCore.Node,
        resuming call: OpenOperation<Void>
    ) throws {
        try recorder.requireOpen(scope)
        // Leave an invalid limit to the step, which fails because of it.
        guard limit?.validationError == nil, recorder.isNewOperation(earlier, in: scope) else {
            call.succeed()
            return
        }
        let path = Self.truncatedPath(
            HistoryPath(recorder.path(of: scope).components + [.name(name)]))
        let access = requestAccess(for: path, limit: limit, ticket: nil)
        if case .granted = access {
            call.succeed()
            return
        }
        let retry = {
            // Detach the claim from this wait, so that it is found again by its path.
            if case .queued(let claim) = access { claim.ticket = nil }
            do {
                try reserve(limit, forStep: name, after: earlier, in: scope, resuming: call)
            } catch {
                call.resume(.failure(error))
            }
        }
        let goal = RunCore.Wait.Goal.permit(step: path, limits: limit?.keys ?? [])
        let ticket = waits.add(
            PendingWait(
                goal: goal, node: scope, trigger: .signal(retry),
                deadline: .at(retryTime(for: access), expire: retry), call: call))
        didBeginWait(ticket, for: access)
    }

    /// Returns the last 200 Unicode scalars of a step's path, which identify its claim. A collision is
    /// harmless: it only swaps the queue positions of two steps of one run.
    static func truncatedPath(_ path: HistoryPath) -> String {
        String(String.UnicodeScalarView(path.description.unicodeScalars.suffix(200)))
    }

    /// Decides whether a step may start now. If it must wait and has no claim yet, adds one, unless the
    /// backlog or the outbox is full. `ticket` is nil for a reservation, whose step is not open yet.
    private func requestAccess(for step: String, limit: StepLimit?, ticket: RunCore.Ticket?) -> Access {
        // A host without claims does not limit its steps.
        guard let claims = host.claims else { return .granted(nil) }
        let keys = limit?.keys ?? []
        let known = existingClaim(of: step, keys: keys, ticket: ticket)
        if let known, known.record.keys == keys {
            if let limit { claims.redeclare(known, as: limit) }
            return known.phase == .offered ? .granted(known) : .queued(known)
        }
        // Replace a claim whose limit keys differ from the step's. Either the limit is new, or the limit's
        // partition lost the request. Remove the old claim last, so that the step always has a stored claim.
        defer { if let known { claims.remove(known) } }
        return addClaimIfNeeded(for: step, limit: limit, to: claims)
    }

    /// Queues a step that has no matching claim. A step without a limit starts at once if the node has room.
    private func addClaimIfNeeded(for step: String, limit: StepLimit?, to claims: StepClaims) -> Access {
        if limit == nil, claims.capacity.hasRoom { return .granted(nil) }
        let key = Self.deferralKey(for: limit?.keys ?? [])
        let isDeferred = deferBehindOwnClaim(for: key)
        if isDeferred { return .deferred(key: key) }
        let claim = claims.add(step: step, limit: limit, of: host.id, at: host.address)
        return claim.map(Access.queued) ?? .outboxFull
    }

    /// Finds a step's claim by its ticket or, after a replay, by its path. A claim without a limit also
    /// matches, so that the caller can replace it.
    private func existingClaim(of step: String, keys: [String], ticket: RunCore.Ticket?) -> StepClaim? {
        if let ticket, let attached = ownClaims.first(.ticket(ticket)) { return attached }
        return ownClaims.first(.step(step)) { claim in
            guard claim.ticket == nil, !claim.isLeased else { return false }
            return claim.record.keys == keys || claim.record.keys.isEmpty
        }
    }

    /// Combines a step's limit keys into its key in `deferredSteps`.
    private static func deferralKey(for keys: [String]) -> ExactString { keys.joined(separator: "\n").exact }

    /// Returns whether a step must wait behind another claim of this run because the backlog is full. That
    /// claim triggers `resumeDeferred` when it leaves the backlog. It must have the same key, so that a
    /// blocked limit cannot delay unrelated branches.
    private func deferBehindOwnClaim(for key: ExactString) -> Bool {
        guard host.claims?.capacity.isBacklogFull == true else { return false }
        let claim = ownClaims.first(.any) {
            $0.phase != .running && Self.deferralKey(for: $0.record.keys) == key
        }
        guard let claim else { return false }
        claim.hasFollowers = true
        return true
    }

    /// Resumes the deferred steps of each key in order, until one would have to be deferred again.
    func resumeDeferred() {
        for key in context.state.permits.deferredSteps.keys.sorted() {
            while true {
                let isStillDeferred = deferBehindOwnClaim(for: key)
                if isStillDeferred { break }
                guard let ticket = context.state.permits.deferredSteps[key]?.popFirst() else { break }
                switch shared.core.waits[ticket]?.goal {
                case .permit, .worker: resume(ticket)
                default: break  // The step was cancelled or has started meanwhile.
                }
            }
            if context.state.permits.deferredSteps[key]?.isEmpty == true {
                context.state.permits.deferredSteps[key] = nil
            }
        }
    }

    /// Returns when a waiting step repeats its request, or nil if its claim wakes it.
    private func retryTime(for access: Access) -> UInt64? {
        switch access {
        case .granted, .queued: nil
        case .outboxFull: (host.now + RunWaits.outboxRetryDelay).rawValue
        // A fallback that wakes the run if the node crashes between removing one claim and adding the next.
        case .deferred: (host.now + .minutes(10)).rawValue
        }
    }

    /// Connects a new wait to the claim or the queue that will resume it, and stores the wake time.
    func didBeginWait(_ ticket: RunCore.Ticket, for access: Access) {
        switch access {
        case .queued(let claim):
            claim.ticket = ticket
            if claim.needsStep { host.claims?.deliverSoon(claim) }
        case .deferred(let key): context.state.permits.deferredSteps[key, default: []].append(ticket)
        case .granted, .outboxFull: break
        }
        // Store the wake time, so that a crash during the wait does not count as an interrupted attempt.
        host.recordWake(isLeaving: false) {}
        host.report(.waitBegan)
    }

    /// Resumes a waiting step or reservation, so that it tries again to obtain its permit.
    func resume(_ ticket: RunCore.Ticket) {
        if steps[ticket] == nil {
            waits.signal(ticket)
        } else {
            steps.endWait(ticket)
        }
    }

    /// Delivers the claims of a fork's steps again, after `StopGate` has blocked them.
    func redeliver(under fork: WorkflowCore.Node) {
        for ticket in shared.core.stepTickets(under: fork) {
            guard let claim = ownClaims.first(.ticket(ticket)), claim.needsStep else { continue }
            host.claims?.deliverSoon(claim)
        }
    }

    // MARK: Running

    /// Counts an attempt against the node's capacity.
    func occupyCapacity(_ step: StepExecution) {
        guard !step.occupiesNode else { return }
        step.occupiesNode = true
        host.claims?.capacity.attemptStarted()
    }

    /// Releases an attempt's node capacity and limit slot. The change is written with the next record.
    /// - Parameter pause: The delay that the external service requested, for which the limit is paused. A
    ///   pause that the attempt has requested explicitly takes precedence.
    func release(_ step: StepExecution, pause: Duration? = nil) {
        guard step.occupiesNode else { return }
        step.occupiesNode = false
        host.claims?.capacity.attemptEnded()
        guard let claim = step.claim.take() else { return }
        let delay = step.requestedLimitPause.take() ?? pause
        var limitPause: ClaimChanges.Pause?
        if let delay, let key = step.request.limit?.key { limitPause = (key: key, duration: delay) }
        host.claims?.remove(claim, as: .remove(pause: limitPause))
    }

    // MARK: Leaving the queue

    /// Removes the claims of aborted steps. An actor that is being unloaded keeps its queue positions.
    func abort(_ waiting: RunCore.PendingOperations) { removeClaims(of: waiting.steps + waiting.waits) }

    func removeClaims(of tickets: [RunCore.Ticket]) {
        let claims = ownClaims
        guard !claims.isEmpty else { return }
        let aborted = Set(tickets).flatMap { claims.all(.ticket($0)) }
        for claim in aborted.sorted(by: { $0.sequence < $1.sequence }) {
            if host.isActive {
                host.claims?.remove(claim)
            } else {
                claim.ticket = nil
            }
        }
    }

    /// Removes the claims that a complete replay has not reached, because the code or history has changed.
    func removeUnreached() {
        guard isQueued, !stopGate.isBlocking else { return }
        leases.revoke(ownClaims.all(.ticket(nil)), as: .cancelled)
    }
}
