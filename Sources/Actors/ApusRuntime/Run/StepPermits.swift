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
        case granted(StepClaim?)
        case queued(StepClaim)
        case outboxFull
        /// The backlog is full, so the step waits behind another step of this run with the same limit key.
        case deferred(key: ExactString)
    }

    let run: RunContext

    private var ownClaims: [StepClaim] { run.host.claims?[run.host.id] ?? [] }

    /// Whether all branches are waiting, and at least one step waits for a permit.
    private var isQueued: Bool { !ownClaims.isEmpty && run.state.core.isWaiting }

    /// A shorter idle timeout for an actor with queued steps; nil to use the kind's timeout.
    ///
    /// A backlog can have more runs than fit in memory, so they hibernate quickly both before and after their
    /// steps.
    var idleTimeout: Duration? {
        let wasWoken = run.state.permits.wasWokenForStep
        guard isQueued || wasWoken && (run.state.core.isWaiting || run.state.core.isClosed) else {
            return nil
        }
        // Stay in memory while a worker may report progress. Worker slots bound the number of such runs.
        guard !ownClaims.contains(where: \.isLeased) else { return nil }
        return run.host.claims?.capacity.hasLongQueue == true ? .milliseconds(100) : .seconds(1)
    }

    /// Whether an attempt must obtain a permit through `request(for:)`.
    func areNeeded(for request: StepRequest, isHeld: Bool) -> Bool {
        isHeld || request.limit != nil || run.host.claims?.capacity.isUncontended == false
    }

    // MARK: Waiting

    /// Starts the step's attempt if a limit slot and node capacity are available. Otherwise queues the step.
    func request(for step: StepExecution) {
        let limit = step.request.job?.queue ?? step.request.limit
        let path = Self.truncatedPath(run.state.core.history.path(of: step.node))
        if let fault = limit?.validationError {
            return run.steps.perform(
                .fail(FailureRecord(type: "InvalidLimit", message: fault), timedOut: false), of: step)
        }
        switch try? access(for: path, limit, ticket: step.ticket) {
        case nil: break
        case .granted(let claim):
            if let claim { run.host.claims?.start(claim) }
            step.claim = claim
            if let move = run.state.core.admit(step.ticket, at: run.now) { run.steps.perform(move, of: step) }
        case let access?:
            let goal: RunCore.Wait.Goal =
                limit?.task.map { .worker(step: path, task: $0) }
                ?? .permit(step: path, limits: limit?.keys ?? [])
            _ = run.state.core.wait(
                for: goal, at: step.request.scope, until: deadline(access), as: step.ticket)
            didBeginWait(step.ticket, access)
        }
    }

    /// Waits until the named step can start immediately, and reserves its claim.
    /// - Parameter earlier: The name of an operation that precedes the step. If it is already recorded, the
    ///   wait is skipped.
    func reserve(
        _ limit: StepLimit?, forStep name: String, after earlier: String, in scope: WorkflowCore.Node,
        _ call: OpenOperation<Void>
    ) throws {
        try run.requireOpen(scope)
        guard limit?.validationError == nil, !run.state.core.history.isReplayOnly(scope),
            run.state.core.history.node(named: earlier, in: scope) == nil
        else { return call.succeed() }
        let path = Self.truncatedPath(
            HistoryPath(run.state.core.history.path(of: scope).components + [.name(name)]))
        let access = try access(for: path, limit, ticket: nil)
        if case .granted = access { return call.succeed() }
        let wait = RunWaits.Wait(call: call) {
            if case .queued(let claim) = access { claim.ticket = nil }
            do { try reserve(limit, forStep: name, after: earlier, in: scope, call) } catch {
                call.resume(.failure(error))
            }
        }
        didBeginWait(
            run.waits.add(
                .permit(step: path, limits: limit?.keys ?? []), at: scope, until: deadline(access), wait),
            access)
    }

    /// Returns the last 200 Unicode scalars of a step's path, which identify its claim. A collision is
    /// harmless: it only swaps the queue positions of two steps of one run.
    private static func truncatedPath(_ path: HistoryPath) -> String {
        String(String.UnicodeScalarView(path.description.unicodeScalars.suffix(200)))
    }

    private func access(
        for step: String, _ limit: StepLimit?, ticket: RunCore.Ticket?
    ) throws(RunClosed) -> Access {
        guard let claims = run.host.claims else { return .granted(nil) }
        let keys = limit?.keys ?? []
        let known = ownClaims.first { claim in
            claim.ticket.map { $0 == ticket }
                ?? (!claim.isLeased && claim.record.step == step && [keys, []].contains(claim.record.keys))
        }
        if let known, known.record.keys == keys {
            if let limit { claims.redeclare(known, limit) }
            return known.phase == .offered ? .granted(known) : .queued(known)
        }
        // Replace a claim whose limit keys differ from the step's. Either the limit is new, or the limit's
        // partition lost the request. Remove the old claim last, so that the step always has a stored claim.
        defer { if let known { claims.remove(known) } }
        guard limit != nil || !claims.capacity.hasRoom else { return .granted(nil) }
        if limit?.task != nil, run.host.formatVersion < .v5 {
            throw run.stall(ActorError.tasksNeedUpgrade.stallReason, cause: ActorError.tasksNeedUpgrade)
        }
        guard run.host.formatVersion >= .v3 else {
            // Older formats cannot store claims, so node capacity is not enforced.
            guard limit != nil else { return .granted(nil) }
            let error = ActorError.upgradePending("a step with a limit", needs: .v3)
            throw run.stall(error.stallReason, cause: error)
        }
        if run.host.formatVersion < .v4, let feature = limit?.version4Feature {
            let error = ActorError.upgradePending(feature, needs: .v4)
            throw run.stall(error.stallReason, cause: error)
        }
        let key = keys.joined(separator: "\n").exact
        if deferBehindOwnClaim(for: key) { return .deferred(key: key) }
        return claims.add(step: step, limit, of: run.host.id, at: run.host.address).map { .queued($0) }
            ?? .outboxFull
    }

    /// Returns whether a step must wait behind another claim of this run because the backlog is full. That
    /// claim triggers `resumeDeferred` when it leaves the backlog. It must have the same key, so that a
    /// blocked limit cannot delay unrelated branches.
    private func deferBehindOwnClaim(for key: ExactString) -> Bool {
        guard run.host.claims?.capacity.isBacklogFull == true,
            let claim = ownClaims.first(where: {
                $0.phase != .running && $0.record.keys.joined(separator: "\n").exact == key
            })
        else { return false }
        claim.hasFollowers = true
        return true
    }

    func resumeDeferred() {
        for key in run.state.permits.deferredSteps.keys.sorted() {
            while !deferBehindOwnClaim(for: key),
                let ticket = run.state.permits.deferredSteps[key]?.popFirst()
            {
                switch run.state.core.waits[ticket]?.goal {
                case .permit, .worker: resume(ticket)
                default: break
                }
            }
            if run.state.permits.deferredSteps[key]?.isEmpty == true {
                run.state.permits.deferredSteps[key] = nil
            }
        }
    }

    private func deadline(_ access: Access) -> UInt64? {
        switch access {
        case .granted, .queued: nil
        case .outboxFull: (run.now + .milliseconds(250)).rawValue
        // A fallback that wakes the run if the node crashes between removing one claim and adding the next.
        case .deferred: (run.now + .minutes(10)).rawValue
        }
    }

    func didBeginWait(_ ticket: RunCore.Ticket, _ access: Access) {
        if case .queued(let claim) = access {
            claim.ticket = ticket
            if claim.needsStep { run.host.claims?.deliverSoon(claim) }
        }
        if case .deferred(let key) = access {
            run.state.permits.deferredSteps[key, default: []].append(ticket)
        }
        // Store the wake time, so that a crash during the wait does not count as an interrupted attempt.
        run.host.recordWake(isLeaving: false) {}
        run.host.report(.waitBegan)
    }

    /// Resumes a waiting step or reservation, so that it tries again to obtain its permit.
    func resume(_ ticket: RunCore.Ticket) {
        guard run.state.core.waits[ticket] != nil else { return }
        if let wait = run.waits.end(ticket) { wait.onDeadline() } else { run.steps.resumeAfterDelay(ticket) }
    }

    // MARK: Running

    /// Counts an attempt against the node's capacity.
    func occupyCapacity(_ step: StepExecution) {
        guard !step.occupiesNode else { return }
        step.occupiesNode = true
        run.host.claims?.capacity.attemptStarted()
    }

    /// Releases an attempt's node capacity and limit slot. The change is written with the next record.
    /// - Parameter pause: The delay that the external service requested, for which the limit is paused.
    func release(_ step: StepExecution, pause: Duration? = nil) {
        guard step.occupiesNode else { return }
        step.occupiesNode = false
        run.host.claims?.capacity.attemptEnded()
        if let claim = step.claim.take() {
            let key = step.request.limit?.key ?? ""
            let delay = step.requestedLimitPause.take() ?? pause
            run.host.claims?.remove(claim, as: .remove(pause: delay.map { (key, $0) }))
        }
    }

    // MARK: Leaving the queue

    /// Removes the claims of aborted steps. An actor that is being unloaded keeps its queue positions.
    func abort(_ waiting: RunCore.PendingOperations) {
        let claims = ownClaims
        guard !claims.isEmpty else { return }
        let tickets = Set(waiting.steps + waiting.waits)
        for claim in claims where claim.ticket.map(tickets.contains) == true {
            if run.host.isActive { run.host.claims?.remove(claim) } else { claim.ticket = nil }
        }
    }

    /// Removes the claims that a complete replay has not reached, because the code or history has changed.
    func removeUnreached() {
        guard isQueued, !run.stopGate.isBlocking else { return }
        for claim in ownClaims where claim.ticket == nil { run.host.claims?.remove(claim) }
    }
}
