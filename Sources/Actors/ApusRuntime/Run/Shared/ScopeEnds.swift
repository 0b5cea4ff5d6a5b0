import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Keeps the notes of a run's scopes, and releases the messages of the scopes that give no result (W288).
///
/// The fate of a message depends on the work that remains, so a scope *holds* its messages while a rollback
/// can still reverse that work.
struct ScopeEnds {
    typealias Node = WorkflowCore.Node

    /// A scope that gives no result.
    struct Ending: Sendable {
        let scope: Node
        /// Nil if the scope was interrupted.
        let error: (any Error)?
    }

    struct State {
        /// The failed iterations and attempts that hold messages. Their error either reaches a scope that
        /// reverses their work, or is caught, so that their work stays.
        fileprivate var failed: [(ending: Ending, execution: ExecutionID)] = []

        var hasFailedScopes: Bool { !failed.isEmpty }
    }

    private static let interruption: ActorError = ActorError(
        .messageUnanswered, "the scope that took the message was interrupted, and some of its work remains")

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var history: WorkflowCore { shared.core.history }
    private var plans: RunPlans { RunPlans(host, shared) }
    private var taken: TakenMessages { TakenMessages(host, shared) }

    // MARK: Notes

    func add(_ note: ScopeNote, to node: Node) -> [TurnOperation] {
        ScopeNotes.add(note, to: node, in: &shared.core).map { [TurnOperation($0)] } ?? []
    }

    func remove(_ notes: [ScopeNote], from node: Node) -> [TurnOperation] {
        ScopeNotes.remove(notes, from: node, in: &shared.core).map(TurnOperation.deleteEntry)
    }

    /// Adopts the form of a scope that has not ended. Earlier code may have begun it in another form.
    func enter(_ scope: Node, as form: ScopeForm) {
        ScopeNotes.setForm(form, of: scope, in: &shared.core)
        // A replay also enters the finished branches of a join, which must not get a note again.
        guard form != .branch, history.lastRollback(under: scope) != nil, !history.isReplayOnly(scope) else {
            return
        }
        if form == .plain { stage(remove([.provisional], from: scope)) }
        stage(ScopeNotes.addToReversibleScopes(around: scope, in: &shared.core).map(TurnOperation.init))
    }

    /// Notes that an operation is no lasting work of the tool around it. A tool runs in an `attempt`.
    func markRepeatable(_ name: String, in scope: Node) {
        guard !history.isReplayOnly(scope), let operation = history.node(named: name, in: scope),
            history.entry(at: operation) != nil,
            history.ancestors(of: operation).contains(where: { history.form(of: $0) == .reversibleAttempt })
        else { return }
        stage(add(.repeatable, to: operation))
    }

    /// Notes that the iterations which a loop is about to prune have final work, so that a message before the
    /// loop does not repeat it.
    func noteFinalWork(of loop: Node, before end: UInt64) {
        guard !host.kind.queues.isEmpty, !history.has(.finalIterations, at: loop),
            history.iterations(of: loop, before: end).contains(where: plans.hasFinalWork)
        else { return }
        stage(add(.finalIterations, to: loop))
    }

    private func stage(_ operations: [TurnOperation]) {
        if !operations.isEmpty { host.addToCommit(operations) }
    }

    // MARK: Scopes that end

    /// Ends a scope that has given its result.
    func succeed(_ scope: Node) throws(RunClosed) {
        guard history.mayHaveNotes else { return }
        try codeContinues(in: scope)
        stage(remove([.provisional, .unfinished, .undecided, .holdsMessages], from: scope))
    }

    /// Releases or holds the messages of an iteration or an `attempt` that has thrown.
    /// - Returns: The change to record.
    func fail(_ scope: Node, with error: any Error) throws(RunClosed) -> RunChange {
        // During a replay for a rollback, the plan of the command or of the enclosing fork decides.
        if host.kind.queues.isEmpty || history.isReplayOnly(scope) { return RunChange() }
        let isHolding: Bool = history.has(.holdsMessages, at: scope)
        guard isHolding || !ScopeOutcomes(in: history).hasContinued(after: scope) else { return RunChange() }
        let ending = Ending(scope: scope, error: error)
        guard history.lastRollback(under: scope) != nil else { return try release([ending]) }
        stage(hold(scope))
        if history.has(.holdsMessages, at: scope) {
            shared.scopeEnds.failed.append((ending, shared.core.execution))
        }
        return RunChange()
    }

    /// Ends an `attempt` whose own rollbacks have ended.
    func endAttempt(_ scope: Node, failure: (any Error)?) throws(RunClosed) {
        if history.isReplayOnly(scope) { return }
        guard let failure else {
            try succeed(scope)
            return
        }
        guard history.has(.holdsMessages, at: scope), history.lastRollback(under: scope) == nil else {
            return
        }
        record(try release([Ending(scope: scope, error: failure)]))
    }

    /// Releases the messages of the failed scopes whose errors the code in `scope` has caught.
    func codeContinues(in scope: Node) throws(RunClosed) {
        guard shared.scopeEnds.hasFailedScopes, !history.isReplayOnly(scope) else { return }
        let branch: Node = history.branch(of: scope)
        for (ending, execution) in exchange(&shared.scopeEnds.failed, with: []) {
            guard execution == shared.core.execution, history.isOpen(ending.scope),
                history.has(.holdsMessages, at: ending.scope)
            else { continue }
            if history.branch(of: ending.scope) == branch {
                record(try release([ending]))
            } else {
                shared.scopeEnds.failed.append((ending, execution))
            }
        }
    }

    // MARK: Messages

    /// Stores that the messages of a scope wait for its rollbacks, if it has any messages.
    func hold(_ scope: Node) -> [TurnOperation] {
        guard !host.kind.queues.isEmpty, plans.holdsMessages(in: scope) else { return [] }
        return add(.holdsMessages, to: scope)
    }

    /// Gives each message of the scopes its fate. The rollbacks of the scopes must have ended.
    /// - Throws: `RunClosed`, without any change, if the run stalls because a dead-letter queue is full.
    func release(_ endings: [Ending]) throws(RunClosed) -> RunChange {
        if host.kind.queues.isEmpty { return RunChange() }
        let planned: [[PlannedMessage]] = endings.map {
            plans.messages(releasedBy: $0.scope, hasFailed: $0.error != nil)
        }
        try taken.requireRoom(for: Array(planned.joined()))
        var operations: [TurnOperation] = []
        var notifications: [() -> Void] = []
        for (ending, messages) in zip(endings, planned) {
            let notes: [UInt64] = ScopeNotes.removeAll(.holdsMessages, under: ending.scope, in: &shared.core)
            operations += notes.map(TurnOperation.deleteEntry)
            if messages.isEmpty { continue }
            let change: RunChange = taken.apply(messages, because: ending.error ?? Self.interruption)
            operations += change.operations
            notifications.append(change.onCommit)
        }
        return RunChange(operations: operations) { for notify in notifications { notify() } }
    }

    /// Releases the messages of a fork's branches, unless an enclosing scope has ended meanwhile.
    func releaseAfterRollbacks(_ endings: [Ending], of fork: Node) throws(RunClosed) {
        try RunRecorder(host, shared).requireOpen(fork)
        if !history.isReplayOnly(fork) { record(try release(endings)) }
    }

    /// Records a release, and calls `then` after its commit, or at once if it changes nothing.
    func record(_ change: RunChange, then: @escaping () -> Void = {}) {
        guard !change.operations.isEmpty else {
            then()
            return
        }
        host.record(change + RunChange(onCommit: then))
    }
}
