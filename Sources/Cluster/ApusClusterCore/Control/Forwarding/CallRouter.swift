import ApusBase
import ApusProtocol

/// Decides where a node sends each request, when it retries, and when it fails the request. It is a state
/// machine without I/O, which `ClusterService` calls under a lock.
///
/// A request that was rejected because another node owns the actor goes to the next owner. A request with an
/// unknown outcome is retried only if that is safe (A13).
///
/// A request may legitimately wait at its owner for hours, so it has no fixed timeout. Instead, the router
/// probes the owner with a read, which needs the same replicas as any response. If the probe gets no response
/// either, the partition is unavailable and its requests fail.
///
/// A subscription instead waits for an owner indefinitely, and resumes after its last event (A40).
package struct CallRouter<Caller: Sendable>: Sendable {
    package enum Effect: Sendable {
        /// Submit the request to this node's host, then report `attemptStarted` and `attemptEnded`.
        case submit(CallAttempt, ActorRequest)
        /// Send the request to another node, then report `attemptStarted` if it was sent, and `attemptEnded`.
        case forward(CallAttempt, ActorRequest, to: NodeID)
        case abandon(CallHandle)
        case reply(Caller, Result<ActorReply, ActorError>)
    }

    /// Tracks the liveness probes for one partition and owner while calls to that owner are slow.
    private struct RouteProbeState {
        /// The call ID of the probe in progress.
        var probe: UInt64?
        var probedAt: Duration?
        /// The send time of the first probe since the partition last responded.
        var silentSince: Duration?
    }

    private let localNode: NodeID
    private let timeout: Duration
    private let waitingMax: Int
    private var calls: [UInt64: RoutedCall<Caller>] = [:]
    /// The IDs of the calls that wait for their partition to have an owner, in arrival order. Cancelled calls
    /// stay in the list until the next `retry`.
    private var waitingCalls: [UInt64] = []
    /// Like `waitingCalls`, for subscriptions, which do not count toward `waitingMax`.
    private var waitingSubscriptions: [UInt64] = []
    private var probeStates: [CallRoute: RouteProbeState] = [:]
    /// Attempts that were cancelled before `attemptStarted` supplied their handles. The `abandon` effect is
    /// emitted when the handle arrives.
    private var abandonedAttempts: Set<CallAttempt> = []
    private var lastID: UInt64 = 0
    private var nextSweep = Duration.zero
    private var knownPauses: Duration = .zero
    private var isStopped = false
    /// The number of calls that wait in other routers. All routers share the `waitingMax` limit.
    package var otherWaitingCount = 0

    /// Creates a router for the node `me`.
    ///
    /// `timeout` is how long a call waits for a partition that has no owner or does not respond. `waitingMax`
    /// is the maximum number of calls that may wait for an owner.
    package init(me: NodeID, timeout: Duration = .seconds(10), waitingMax: Int = 16_384) {
        self.localNode = me
        self.timeout = timeout
        self.waitingMax = waitingMax
    }

    package var waitingCount: Int { waitingCalls.count }
    package var isEmpty: Bool { calls.isEmpty && probeStates.isEmpty && abandonedAttempts.isEmpty }

    // MARK: Events

    /// Starts routing a request, and returns the call ID to pass to `abandon`.
    package mutating func begin(
        _ request: ActorRequest, in partition: PartitionID, ownedBy owner: NodeID?, for caller: Caller,
        now: Duration, _ effects: inout [Effect]
    ) -> UInt64 {
        let id = allocateID()
        let deadline = request.timeLeftMillis.map { now + .milliseconds(Int64(min($0, 1 << 40))) }
        let call = RoutedCall(
            caller: caller, request: request, partition: partition, deadline: deadline,
            routingDeadline: now + timeout)
        route(call, id, to: owner, now, &effects)
        return id
    }

    /// Stores the handle with which an attempt can be cancelled. If the call was cancelled in the meantime,
    /// emits the `abandon` effect instead.
    package mutating func attemptStarted(
        _ attempt: CallAttempt, as handle: CallHandle, _ effects: inout [Effect]
    ) {
        if calls[attempt.call]?.activeAttempt?.attempt == attempt.number {
            calls[attempt.call]?.activeAttempt?.handle = handle
        } else if !abandonedAttempts.isEmpty, abandonedAttempts.remove(attempt) != nil {
            effects.append(.abandon(handle))
        }
    }

    /// Replies to the caller or retries the call after an attempt has ended. `progress` indicates whether
    /// part of a streamed reply was already delivered, and whether the stream can resume.
    package mutating func attemptEnded(
        _ attempt: CallAttempt, _ outcome: CallOutcome, progress: StreamProgress = .none, now: Duration,
        _ effects: inout [Effect]
    ) {
        guard let index = calls.index(forKey: attempt.call),
            calls.values[index].activeAttempt?.attempt == attempt.number
        else {
            abandonedAttempts.remove(attempt)
            return
        }
        var call = calls.remove(at: index).value
        guard let caller = call.caller else { return probeEnded(on: call.route, outcome) }
        let error: ActorError
        switch outcome {
        case .answered(.success(let reply)): return effects.append(.reply(caller, .success(reply)))
        case .answered(.failure(let failure)):
            error = call.activeAttempt?.node == localNode ? failure : failure.translatingPeerShutdown
        case .notSent: error = .notOwner
        case .lost: error = .moved
        }
        if progress != .none { call.deadline = nil }
        call.request.prepareRetry(after: progress)
        // If the action has passed on another partition's rejection, a retry here could recur without end.
        if error.isMoved, !error.isThrownByAction {
            guard progress != .unresumable else {
                return effects.append(.reply(caller, .failure(.streamInterrupted)))
            }
            call.request.identity = call.request.identity ?? error.metadata["identity"].map { .key($0) }
            guard call.request.identity != nil || call.isIdempotent || progress == .resumable else {
                return effects.append(.reply(caller, .failure(error)))
            }
            call.mayHaveExecuted = true
            call.routingDeadline = now + timeout
        } else if !error.isOwnedElsewhere, !call.isSubscription || error != .overloaded {
            // If an earlier attempt may have executed, report `moved` (unknown outcome) instead of
            // a rejection by the owner or a relay, which would imply that nothing was executed.
            let isRejection: Bool =
                error.is(.nodeOverloaded) || error == .ownerUnavailable || error == .deadlineExceeded
                || error == .stoppingBeforeStart
            let isUnknown = call.mayHaveExecuted && !call.isReadOnly && isRejection
            return effects.append(.reply(caller, .failure(isUnknown ? .moved : error)))
        }
        route(call, attempt.call, to: nil, now, &effects)
    }

    /// Cancels a call. The caller gets no reply.
    package mutating func abandon(_ id: UInt64, _ effects: inout [Effect]) {
        guard let placement = calls.removeValue(forKey: id)?.activeAttempt else { return }
        if let handle = placement.handle {
            effects.append(.abandon(handle))
        } else {
            abandonedAttempts.insert(CallAttempt(call: id, number: placement.attempt))
        }
    }

    /// Retries the calls that are waiting for an owner, and checks the calls in progress for unresponsive
    /// owners. Call this method on every tick and map change.
    package mutating func retry(
        now: Duration, owner: (PartitionID) -> NodeID?, _ effects: inout [Effect]
    ) {
        let ready = exchange(&waitingSubscriptions, with: []) + exchange(&waitingCalls, with: [])
        for id in ready {
            guard let call = calls.removeValue(forKey: id) else { continue }
            route(call, id, to: call.canAwaitOwner(at: now) ? owner(call.partition) : nil, now, &effects)
        }
        guard now >= nextSweep, !isStopped else { return }
        nextSweep = now + timeout / 20
        sweep(now, &effects)
    }

    /// Extends the timeouts for owners by any new pauses of this process (D56). `total` is the sum of all
    /// pauses so far. A client's deadline is not extended, because the client was not paused.
    package mutating func discountPauses(total: Duration, now: Duration) {
        guard case let pause = total - knownPauses, pause > .zero else { return }
        knownPauses = total
        for (id, call) in calls {
            calls[id]?.routingDeadline = min(call.routingDeadline + pause, now + timeout)
        }
        for (route, state) in probeStates {
            probeStates[route]?.silentSince = state.silentSince.map { min($0 + pause, now) }
        }
    }

    /// Fails all calls that are waiting for an owner. Later calls fail instead of waiting.
    package mutating func stop(now: Duration, _ effects: inout [Effect]) {
        isStopped = true
        retry(now: now, owner: { _ in nil }, &effects)
    }

    // MARK: Routing

    private mutating func allocateID() -> UInt64 {
        lastID += 1
        return lastID
    }

    /// Sends a call to `owner`. If `owner` is nil, queues the call, or fails it if it cannot wait. The call
    /// must not already be in `calls`.
    private mutating func route(
        _ call: RoutedCall<Caller>, _ id: UInt64, to owner: NodeID?, _ now: Duration,
        _ effects: inout [Effect]
    ) {
        var call = call
        if let owner {
            let attempt = CallAttempt(call: id, number: allocateID())
            let request = call.remainingRequest(at: now)
            call.activeAttempt = .init(attempt: attempt.number, node: owner, startedAt: now)
            calls[id] = call
            return effects.append(
                owner == localNode ? .submit(attempt, request) : .forward(attempt, request, to: owner))
        }
        guard let caller = call.caller else { return }
        guard call.canAwaitOwner(at: now), !isStopped else {
            return effects.append(.reply(caller, .failure(call.routingTimeoutError(at: now))))
        }
        guard call.isSubscription || waitingCalls.count + otherWaitingCount < waitingMax else {
            return effects.append(.reply(caller, .failure(call.mayHaveExecuted ? .moved : .overloaded)))
        }
        call.activeAttempt = nil
        calls[id] = call
        if call.isSubscription {
            waitingSubscriptions.append(id)
        } else {
            waitingCalls.append(id)
        }
    }

    // MARK: Owners that do not respond

    /// Probes the owners of partitions with slow calls, and fails those calls if the owner is unresponsive.
    /// With the default timeout of 10 s, probes are sent every 2 s once a call has waited for 1 s. A call
    /// fails after 10 s if no probe has succeeded for 8 s.
    private mutating func sweep(_ now: Duration, _ effects: inout [Effect]) {
        // For each route, pick one slow call and probe its actor. Avoid `awaitRun` calls, whose actor may be
        // hibernated: reading an actor in memory is a better probe, because it waits for the partition's
        // commits.
        var probed: [CallRoute: (rank: Int, id: UInt64)] = [:]
        var failed: [UInt64] = []
        for (id, call) in calls where call.caller != nil && !call.isSubscription {
            guard let since = call.activeAttempt?.startedAt, now - since >= timeout / 10,
                let route = call.route
            else { continue }
            if now - since >= timeout, let silent = probeStates[route]?.silentSince,
                now - silent >= timeout * 4 / 5
            {
                failed.append(id)
            } else {
                let rank =
                    if case .awaitRun = call.request.operation {
                        0
                    } else {
                        1
                    }
                if probed[route].map({ ($0.rank, $0.id) < (rank, id) }) ?? true { probed[route] = (rank, id) }
            }
        }
        for id in failed.sorted() {
            guard let call = calls[id], let caller = call.caller else { continue }
            abandon(id, &effects)
            effects.append(.reply(caller, .failure(call.isReadOnly ? .ownerUnavailable : .uncommitted)))
        }
        for route in probeStates.keys.filter({ probed[$0] == nil }).sorted() {
            if let probe = probeStates.removeValue(forKey: route)?.probe { abandon(probe, &effects) }
        }
        for (route, call) in probed.sorted(by: { $0.key < $1.key }) {
            if let target = calls[call.id]?.request.target { probe(route, target, now, &effects) }
        }
    }

    private mutating func probe(
        _ route: CallRoute, _ target: ActorAddress, _ now: Duration, _ effects: inout [Effect]
    ) {
        let watch = probeStates[route] ?? RouteProbeState()
        guard watch.probe == nil, watch.probedAt.map({ now - $0 >= timeout / 5 }) ?? true else { return }
        let id = allocateID()
        probeStates[route] = RouteProbeState(probe: id, probedAt: now, silentSince: watch.silentSince ?? now)
        let call = RoutedCall<Caller>(
            caller: nil, request: ActorRequest(target: target, operation: .describe),
            partition: route.partition, deadline: nil, routingDeadline: now)
        self.route(call, id, to: route.node, now, &effects)
    }

    private mutating func probeEnded(on route: CallRoute?, _ outcome: CallOutcome) {
        guard let route else { return }
        probeStates[route]?.probe = nil
        guard case .answered(let result) = outcome else { return }
        // Do not count a node-level error (such as a full queue) as a successful probe, because the partition
        // may still be blocked.
        if case .failure(let error) = result, error.group == "node" { return }
        probeStates[route]?.silentSince = nil
    }
}
