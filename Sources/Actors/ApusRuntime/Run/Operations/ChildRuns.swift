import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore

/// Starts child runs, and registers those that end with their parent.
struct ChildRuns {
    /// The recorded state of the call that starts a child.
    private enum Progress { case new, sent, answered }
    private struct Start {
        let call: OutgoingCall
        let progress: Progress
    }
    private enum Preparation {
        case ready(Start)
        /// The run has reached its limit on children.
        case needsRoom
        /// A child that an earlier run has cancelled is still reversing its work.
        case follows(child: String)
    }

    let shared: SharedRunState
    let recorder: RunRecorder
    let scheduler: RunScheduler
    let calls: RunCalls
    let ledger: RollbackLedger
    let cancellations: ChildCancellations

    private var host: any RunHost { recorder.host }

    /// Starts a child run, and waits until it exists. At the limit on children, first removes ended ones.
    @concurrent func start(
        _ name: String, in scope: WorkflowCore.Node, call start: OutgoingCall, endsWithParent: Bool
    ) async throws {
        let child = start.target.description
        let prepared = try await prepareWhenPossible(
            start, named: name, in: scope, endsWithParent: endsWithParent)
        let isOwn: Bool
        do {
            let response = try await calls.call(
                name, in: scope, outgoing: prepared.call, within: nil)
            isOwn = response == ChildStart.startedResponse
        } catch let error as ActorError {
            try await performIfOpen(scope) { shared.core.stopExpecting(child: child) }
            throw error
        }
        guard endsWithParent else { return }
        try await performIfOpen(scope) {
            if isOwn {
                adopt(child, progress: prepared.progress)
            } else {
                shared.core.stopExpecting(child: child)
            }
        }
    }

    /// Adds a child to the run record. This needs no immediate write, because after a crash the child is
    /// found by replay or in `startingChildren`.
    private func adopt(_ child: String, progress: Progress) {
        let isAdopted = shared.core.adopt(child: child, isKnownLinked: progress == .answered)
        // At the child limit, stall the run only for a new child. A replay also reaches children that have
        // already ended and been pruned.
        if !isAdopted, progress == .new { recorder.stall(Self.tooManyChildren) }
    }

    /// Builds the call that starts a child, once the run has room for it and its earlier children have ended.
    @concurrent private func prepareWhenPossible(
        _ start: OutgoingCall, named name: String, in scope: WorkflowCore.Node, endsWithParent: Bool
    ) async throws -> Start {
        while true {
            let prepared = try await performIfOpen(scope) {
                try prepare(start, named: name, in: scope, endsWithParent: endsWithParent)
            }
            switch prepared {
            case .ready(let start): return start
            case .needsRoom: try await pruneEndedChildren(in: scope)
            case .follows(let child):
                try await scheduler.performOperation { (call: OpenOperation<Void>) in
                    try recorder.requireOpen(scope)
                    cancellations.awaitEnd(of: child, in: scope, resuming: call)
                }
            }
        }
    }

    /// Builds the call that starts a child, and registers a new child that ends with its parent.
    /// A replayed call is unchanged, because it is not sent.
    private func prepare(
        _ start: OutgoingCall, named name: String, in scope: WorkflowCore.Node, endsWithParent: Bool
    ) throws -> Preparation {
        if let node = shared.core.history.node(named: name, in: scope) {
            guard case .call(_, _, .answered)? = shared.core.history.recordedOperation(at: node) else {
                return .ready(Start(call: start, progress: .sent))
            }
            return .ready(Start(call: start, progress: .answered))
        }
        // The replay stops at this call, so it must not register a child.
        if shared.core.history.isReplayOnly(scope) { return .ready(Start(call: start, progress: .sent)) }
        guard !endsWithParent || shared.core.hasRoom(for: start.target.description) else { return .needsRoom }
        if let child = cancellations.predecessor(of: start.target.description) {
            return .follows(child: child)
        }
        let path: HistoryPath = recorder.path(of: name, in: scope)
        let request: ChildCall.Request = try request(for: start, at: path, in: scope)
        if endsWithParent { shared.core.expect(child: start.target.description) }
        var call = start
        call.content = .startChild(ChildCall(request, from: recorder.parentLink(at: path, in: scope)))
        return .ready(Start(call: call, progress: .new))
    }

    /// Chooses the request of a new start. Stalls the run if its rollback cannot be recorded.
    private func request(
        for start: OutgoingCall, at path: HistoryPath, in scope: WorkflowCore.Node
    ) throws -> ChildCall.Request {
        guard start.childStart?.rollsBack == true else {
            guard followsReversibleWork(in: scope) else { return .start(input: start.input) }
            return .startAfterReversibleWork(input: start.input)
        }
        // The rollback and its call are recorded below the start.
        guard path.components.count + 2 <= HistoryPath.depthMax else {
            throw recorder.stall("\"\(path)\" is nested too deeply to record its rollback")
        }
        return .startReversible(input: start.input, abandons: ledger.owesRollback(of: path))
    }

    /// Whether this run can reverse the work before a child that `scope` starts, or abandon that scope.
    private func followsReversibleWork(in scope: WorkflowCore.Node) -> Bool {
        guard host.formatVersion.supports(.irreversibleSteps) else { return false }
        if shared.core.record.isReversibleChild { return true }
        if IrreversiblePlacement.deadlineOrRace(around: scope, in: shared.core) != nil { return true }
        let rollbacks = IrreversiblePlacement.rollbacks(precedingChildOf: scope, in: shared.core.history)
        return !rollbacks.isEmpty && RunPlans(host, shared).mayHaveEffect(anyOf: rollbacks)
    }

    /// Runs `body` on the shard. Throws `RunClosed` if `scope` is closed.
    @concurrent private func performIfOpen<Value: Sendable>(
        _ scope: WorkflowCore.Node, body: @escaping @Sendable () throws -> Value
    ) async throws -> Value {
        try await scheduler.performImmediately {
            try recorder.requireOpen(scope)
            return try body()
        }
    }

    // MARK: The limit on children

    /// How many children are asked for their status at once.
    private static let probesMax = 32
    private static let probeTimeoutMillis: UInt64 = 30_000
    private static let tooManyChildren = "the run has more than \(RunCore.childrenMax) child runs"

    /// Makes room under the child limit by removing children whose runs have ended. Stalls the run if all
    /// children are still running.
    @concurrent private func pruneEndedChildren(in scope: WorkflowCore.Node) async throws {
        var candidates: [String] = try await performIfOpen(scope) {
            shared.core.record.startingChildren + shared.core.record.children
        }
        var hasFreed = false
        while !candidates.isEmpty {
            // Probe the newest children first. Those that outlived earlier probes are probably still running.
            let batch = Array(candidates.suffix(Self.probesMax))
            candidates.removeLast(batch.count)
            let ended: [ChildProbe.EndedChild] = try await scheduler.performOperation {
                findEnded(batch, resuming: $0)
            }
            try await performIfOpen(scope) { remove(ended) }
            hasFreed = hasFreed || !ended.isEmpty
            // Stop once there is room, unless probing still finds mostly ended children.
            if hasFreed, ended.count < batch.count / 2 { break }
        }
        if hasFreed { return }
        let closed = try await performIfOpen(scope) { recorder.stall(Self.tooManyChildren) }
        throw closed
    }

    /// Unregisters ended children. The end of this run will not reach them, so it closes the failed ones now.
    private func remove(_ ended: [ChildProbe.EndedChild]) {
        for child in ended { shared.core.remove(child: child.address) }
        let closures: [TurnOperation] = cancellations.close(ended.filter(\.hasFailed).map(\.address))
        if !closures.isEmpty { host.record(closures) }
    }

    /// Asks each child for its status, and resumes `call` with those that have ended.
    private func findEnded(_ children: [String], resuming call: OpenOperation<[ChildProbe.EndedChild]>) {
        let probe = ChildProbe(count: children.count) { [executor = host.executor] ended in
            executor.perform { call.resume(.success(ended)) }
        }
        for child in children {
            guard let target = ActorAddress(path: child) else {
                // No actor can have an invalid address, so free its place.
                probe.record(ChildProbe.EndedChild(address: child, hasFailed: false))
                continue
            }
            let wasCreated = shared.core.record.children.contains(child)
            let request = ActorRequest(
                target: target, operation: .describe, timeLeftMillis: Self.probeTimeoutMillis)
            host.sendRequest(request) { probe.record(child, response: $0, wasCreated: wasCreated) }
        }
    }
}
