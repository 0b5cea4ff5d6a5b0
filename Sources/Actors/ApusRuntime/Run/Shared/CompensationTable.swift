import Apus
import ApusBase
import ApusWorkflowCore
import Logging

/// Tracks the pending compensations of a run's operations (W50 to W54).
///
/// The history stores which compensations are pending. Closures cannot be stored, so each execution registers
/// them again as it reaches their operations.
struct CompensationTable {
    typealias Node = WorkflowCore.Node

    /// The code that reverses an operation.
    enum Handler {
        case step(StepHandler)
        /// `argument` is the JSON that the code now passes to the call or send.
        case turn(name: String, TurnCompensation, argument: [UInt8]?)
    }

    /// A compensation that runs as a step, under the limit of the step that it reverses.
    struct StepHandler {
        let name: String
        let limit: StepLimit?
        /// Nil if the step is local.
        let job: RemoteJob?
        /// Nil if the step is remote or has no input.
        let input: StepInput?
        let rollback: StepRollback
        /// Calls the rollback's effect with the step's result.
        let body: @Sendable () async throws -> Void
    }

    struct State {
        /// The code of each compensation, by its node in the history.
        fileprivate var handlers: [Node: Handler] = [:]
        /// The wait of each rollback turn, by the node of the call that it awaits, or else by its own node.
        fileprivate var outcomeWaits: [Node: RunCore.Ticket] = [:]
        /// Whether some closures are not registered, because a race ended before a losing branch had
        /// replayed.
        fileprivate(set) var isIncomplete: Bool = false
        /// The number of handlers above which `removePruned` examines them again.
        fileprivate var pruneThreshold: Int = 0
        /// The compensations that a deploy check has reported as discarded. They need no code.
        fileprivate var discarded: Set<Node> = []
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var waits: RunWaits { RunWaits(host, shared) }

    subscript(node: Node) -> Handler? { shared.compensations.handlers[node] }

    /// Whether a rollback is retried after a final error. A command with `--abandon` does not wait for that.
    func retriesEveryError(_ node: Node) -> Bool {
        if shared.core.record.pendingCommand?.options.abandons == true { return false }
        return host.options.failedRollbacks == .retry || isOfReversibleStep(node)
    }

    func isOfReversibleStep(_ node: Node) -> Bool {
        guard case .step? = self[node] else { return false }
        return true
    }

    /// Whether a rollback may run beside later code. One that reverses a commit may not, because later code
    /// would see that commit's changes.
    func isDeferrable(_ node: Node) -> Bool {
        guard case .step(let handler)? = self[node] else { return false }
        return handler.rollback.commit == nil || !Rollbacks(in: shared.core.history).mayChangeState(node)
    }

    /// Adds a pending compensation to an operation, and returns the changes for that operation's record.
    func add(to operation: Node) -> [TurnOperation] {
        // Replace any earlier entry: compensations run in reverse entry order, so entries must be ordered by
        // when their operations ended.
        let deletions = remove(of: operation)
        let notes = ScopeNotes.addToReversibleScopes(around: operation, in: &shared.core).map(
            TurnOperation.init)
        let node = shared.core.addRollback(to: operation)
        return deletions + notes + [recorder.addEntry(.unstartedRollback, at: node)]
    }

    /// Adds and registers the compensation of a new call, send or turn, if it has one.
    func add(
        _ rollback: TurnCompensation?, named name: String, argument: [UInt8]? = nil, to operation: Node
    ) -> [TurnOperation] {
        guard let rollback else { return [] }
        let changes = add(to: operation)
        register(.turn(name: name, rollback, argument: argument), for: operation)
        return changes
    }

    /// Stores the code that reverses an operation, if the history contains a compensation for it.
    func register(_ handler: Handler, for operation: Node) {
        guard let node = shared.core.history.rollback(of: operation) else { return }
        shared.compensations.handlers[node] = handler
        removePruned()
    }

    /// Registers the compensation of a recorded call, send or turn. Call this before visiting the operation,
    /// because a replay for a rollback stops at a call that is in flight.
    func register(_ rollback: TurnCompensation?, named name: String, argument: [UInt8]? = nil, in scope: Node)
    {
        guard let rollback, recorder.isOpen(scope),
            let operation = shared.core.history.node(named: name, in: scope)
        else { return }
        register(.turn(name: name, rollback, argument: argument), for: operation)
    }

    /// Like `register`, for a call or a message. Stalls the run if its target or its argument has changed,
    /// because the rollback may have captured the new value (W160).
    func register(
        _ rollback: TurnCompensation?, named name: String, sending argument: [UInt8], to target: ActorAddress,
        in scope: Node
    ) throws(RunClosed) {
        guard let rollback, recorder.isOpen(scope) else { return }
        // The visit reports a name that is used twice.
        if let operation = shared.core.history.node(named: name, in: scope),
            !shared.core.history.isVisited(.name(name), in: scope),
            let reason = change(of: operation, to: TypedJSON(argument, as: rollback.argumentType), at: target)
        {
            // The epoch can end while the user's decoder runs.
            try recorder.requireOpen(scope)
            throw recorder.stall(Divergence(path: recorder.path(of: operation), reason: reason))
        }
        register(rollback, named: name, argument: argument, in: scope)
    }

    /// Returns nil if the operation is unchanged, or if it has no pending rollback.
    private func change(
        of operation: Node, to argument: TypedJSON, at target: ActorAddress
    ) -> Divergence.Reason? {
        guard shared.core.history.lastRollback(under: operation) != nil else { return nil }
        let sent: SentMessage
        switch shared.core.history.recordedOperation(at: operation) {
        case .call(let message, _, _), .send(let message): sent = message
        default: return nil
        }
        guard sent.target == target.description else {
            return .target(recorded: sent.target, computed: target.description)
        }
        guard let recorded = shared.core.history.recordedOperation(at: operation)?.recordedInput,
            recorded != argument.json
        else { return nil }
        let isSame: Bool = host.runUserCode(.value) { (try? argument.matches(recorded)) == true }
        if isSame { return nil }
        return .argument(
            recorded: AuditedJSON.excerpt(recorded, differingFrom: argument.json),
            computed: AuditedJSON.excerpt(argument.json, differingFrom: recorded))
    }

    /// Makes the pending compensations of a scope due, and returns the operations for the caller's record.
    func makeDue(under scope: Node) -> [TurnOperation] {
        var entries: [HistoryEntry] = []
        for node in shared.core.history.rollbacks(under: scope)
        where shared.core.history.recordedOperation(at: node) == .unstartedRollback {
            let entry = shared.core.setRollback(node, to: .retrying(at: host.now.rawValue), at: host.now)
            if let entry { entries.append(entry) }
        }
        return entries.map(TurnOperation.init)
    }

    /// Marks a reversible step whose workflow gets no result, and makes its rollback due (W164).
    func markWithoutResult(_ step: Node) -> [TurnOperation] {
        let mark: HistoryEntry = shared.core.markWithoutResult(step, at: host.now)
        return [TurnOperation(mark)] + makeDue(under: step)
    }

    /// Marks the unfinished scopes, the child runs and the reversible step whose results a stopped body does
    /// not get. Its other work stays in effect.
    func markInterruptedWork(in branch: Node) -> [TurnOperation] {
        let interrupted = InterruptedWork(in: shared.core.history)
        let scopes: [Node] = interrupted.unfinishedScopes(in: branch)
        var operations: [Node] = interrupted.awaitedChildren(in: branch)
        if let last = rollbackOfUnusedResult(in: branch), let step = shared.core.history.parent(of: last) {
            operations.insert(step, at: 0)
        }
        let marks = scopes.map { TurnOperation(shared.core.markUnused(branch: $0, at: host.now)) }
        return marks + operations.flatMap(markWithoutResult)
    }

    /// Returns the rollback of a reversible step that has completed, if its branch has not continued yet.
    func rollbackOfUnusedResult(in branch: Node) -> Node? {
        let history: WorkflowCore = shared.core.history
        guard !shared.core.hasPendingOperation(in: branch), let last = history.lastRollback(under: branch),
            isOfReversibleStep(last), InterruptedWork(in: history).isLastResult(last, in: branch)
        else { return nil }
        return last
    }

    /// Returns the pending and deferred compensations in a scope whose closures this execution has not
    /// registered.
    func unregistered(under scope: Node) -> [Node] {
        let history: WorkflowCore = shared.core.history
        return (history.rollbacks(under: scope) + history.deferredRollbacks(under: scope)).filter { node in
            // A child run has its own code, and pruned rollbacks have none.
            self[node] == nil && !Rollbacks(in: history).isPruned(node)
                && !shared.compensations.discarded.contains(node)
                && history.parent(of: node).flatMap(history.recordedOperation)?.startsChild != true
        }
    }

    /// Sets `isIncomplete` if a join or race ends before all of its compensation closures are registered.
    func markIfIncomplete(fork node: Node) {
        if !unregistered(under: node).isEmpty { shared.compensations.isIncomplete = true }
    }

    // MARK: Calls in flight

    /// Begins a wait whose trigger is signalled when the call at `node` has its response.
    func awaitOutcome(of call: Node, _ wait: PendingWait) {
        shared.compensations.outcomeWaits[call] = waits.add(wait)
        host.report(.waitBegan)
    }

    func callEnded(at call: Node) {
        let ticket = shared.compensations.outcomeWaits.removeValue(forKey: call)
        if let ticket { waits.signal(ticket) }
    }

    /// Makes the waiting rollback turns examine their history entries again.
    func signalAll() {
        let tickets: [RunCore.Ticket] = shared.compensations.outcomeWaits.values.sorted()
        shared.compensations.outcomeWaits = [:]
        for ticket in tickets { waits.signal(ticket) }
    }

    // MARK: Removing

    /// Drops the compensations of all earlier steps (W50).
    func checkpoint(_ name: String, in scope: Node, isLocal: Bool, resuming call: OpenOperation<Void>) throws
    {
        let (node, recorded) = try recorder.visit(name, kind: .checkpoint, in: scope)
        guard recorded == nil else {
            call.succeed()
            return
        }
        let entry = recorder.addEntry(.checkpoint, at: node)
        let deletions: [TurnOperation] = isLocal ? removeAll(under: scope) : makeFinal(before: node)
        host.record([entry] + deletions, then: call.succeed)
    }

    /// Drops the compensations that a checkpoint or an irreversible step covers.
    func makeFinal(before operation: Node) -> [TurnOperation] {
        let discarded: [Node] = Rollbacks(in: shared.core.history).discarded(by: operation)
        return discarded.flatMap(delete)
    }

    /// Makes the pending rollbacks of a scope owed, because a library no longer has their code.
    func abandon(under scope: Node, because reason: String) {
        let history: WorkflowCore = shared.core.history
        // A replay that only registers compensations changes nothing.
        guard shared.core.rollbackCause == nil else { return }
        let nodes: [Node] = history.rollbacks(under: scope)
        guard let check = host.replayCheck else {
            if history.isReplayOnly(scope) { return }
            RollbackLedger(host, shared).abandon(nodes.map(Rollbacks(in: history).reference), because: reason)
            return
        }
        for node in nodes {
            guard let path = history.parent(of: node).map({ history.path(of: $0) }) else { continue }
            shared.compensations.discarded.insert(node)
            let text: String = "the rollback of \"\(path.name)\" becomes owed, because \(reason)"
            check.report(DeployFinding(text, .undecided(path.name)))
        }
    }

    func remove(of operation: Node) -> [TurnOperation] {
        shared.core.history.rollback(of: operation).map(delete) ?? []
    }

    /// Makes the operations of a scope final.
    func removeAll(under scope: Node) -> [TurnOperation] {
        shared.core.history.rollbacks(under: scope).flatMap(delete)
    }

    func delete(_ node: Node) -> [TurnOperation] {
        shared.compensations.handlers[node] = nil
        return shared.core.removeRollback(node).map(TurnOperation.deleteEntry)
    }

    /// Releases the closures of compensations whose history entries were pruned.
    private func removePruned() {
        guard shared.compensations.handlers.count > shared.compensations.pruneThreshold else {
            return
        }
        shared.compensations.handlers = shared.compensations.handlers.filter {
            shared.core.history.isValid($0.key)
        }
        shared.compensations.pruneThreshold = 2 * shared.compensations.handlers.count
    }

    /// Releases all compensation closures, which may retain the actor.
    func removeAll() { shared.compensations = State() }
}
