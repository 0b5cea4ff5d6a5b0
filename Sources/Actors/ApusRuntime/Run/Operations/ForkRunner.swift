import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import DequeModule

/// Runs the branches of joins and races (W41, W42).
struct ForkRunner {
    typealias Node = WorkflowCore.Node
    /// The outcome of a fork, the compensations of the work that gives no result, and the branches whose
    /// messages wait for those compensations.
    typealias ForkResult = (
        results: [BranchResult], node: Node, interrupted: Set<UInt64>, holding: [ScopeEnds.Ending]
    )

    /// `@unchecked Sendable`: used only on the shard's thread.
    final class State: @unchecked Sendable {
        fileprivate var activeForks: [Node: Execution] = [:]
        /// The branches whose code has not returned, including cancelled branches that are still running.
        fileprivate var branches: [RunCore.Ticket: Task<Void, Never>] = [:]
        /// The key in `branches` of each branch's scope.
        fileprivate var tickets: [Node: RunCore.Ticket] = [:]
        /// The branches that have begun but have no task yet. A job is queued while this is not empty.
        fileprivate var unlaunched: Deque<(fork: Execution, index: Int)> = []
    }

    /// A join or a race whose branches are running.
    fileprivate final class Execution {
        let request: ForkRequest
        let node: Node
        /// The ticket that orders this fork deterministically relative to others.
        let ticket: RunCore.Ticket
        /// The recorded outcomes, if the branches are replayed only to register their compensations.
        let recordedResults: [BranchResult]?
        let call: OpenOperation<ForkResult>
        /// The scopes of the branches that have begun, by index.
        var scopes: [Int: Node] = [:]
        var results: [Int: RecordedValue] = [:]
        /// The errors of the branches that have thrown in this execution, by their scope.
        var errors: [Node: any Error] = [:]
        var resultBytes = 0
        /// Whether the history shows that an earlier execution has reached this fork.
        var isReplayed: Bool = false

        init(
            _ request: ForkRequest, at node: Node, ticket: RunCore.Ticket, recorded: [BranchResult]?,
            resuming call: OpenOperation<ForkResult>
        ) {
            self.request = request
            self.node = node
            self.ticket = ticket
            self.recordedResults = recorded
            self.call = call
        }
    }

    /// The branch whose code runs in the current task.
    @TaskLocal static var currentBranch = Node.root
    /// The approximate limit on the UTF-8 size of all failure messages of one fork.
    private static let failureBytesMax = 2 << 20
    /// The size below which a branch's failure message is never truncated.
    private static let failureBytesPerBranchMin: Int = 64
    /// The limit on the size of all error values of one fork.
    private static let errorValueBytesMax: Int = 1 << 20
    /// The number of tasks that a wide run creates before the shard serves its other actors.
    private static let launchBatchSize: Int = 64

    let state: State
    let steps: StepRunner

    private var host: any RunHost { steps.context.host }
    private var shared: SharedRunState { steps.context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var scheduler: RunScheduler { RunScheduler(host, shared) }
    private var catchUp: CatchUp { CatchUp(host, shared) }
    private var waits: RunWaits { RunWaits(host, shared) }
    private var stopGate: StopGate { StopGate(host, shared) }
    private var plans: RunPlans { RunPlans(host, shared) }
    private var ends: BranchEnds { BranchEnds(steps: steps) }
    private var awaitedRuns: AwaitedRuns { AwaitedRuns(host, shared) }
    private var scopeEnds: ScopeEnds { ScopeEnds(host, shared) }

    var tasks: [Task<Void, Never>] { Array(state.branches.values) }
    var taskCount: Int { state.branches.count }

    /// Returns the scopes of the branches that have ended, or of those that are still running.
    private func scopes(of fork: Execution, ended: Bool) -> [Node] {
        let outcomes = shared.core.forks[fork.node]?.outcomes ?? []
        return outcomes.indices.filter { (outcomes[$0] != nil) == ended }.compactMap { fork.scopes[$0] }
    }

    /// Whether a running branch, or a branch inside it, is between two operations.
    private func isBusy(_ branch: Node) -> Bool {
        guard let node = shared.core.forks.fork(awaitedBy: branch), let inner = state.activeForks[node]
        else { return !shared.core.hasPendingOperation(in: branch) }
        return scopes(of: inner, ended: false).contains(where: isBusy)
    }

    /// Starts or replays a join or race. Stalls the run if its branches differ from the recorded ones.
    func start(_ request: ForkRequest, resuming call: OpenOperation<ForkResult>) throws {
        recorder.review?.fork(request, isRace: request.rule.isRace)
        let isReplayed = shared.core.history.node(named: request.name, in: request.scope) != nil
        let (node, recorded) = try recorder.visit(
            request.name, kind: request.rule.isRace ? .race : .join, in: request.scope)
        let asked = request.branches.map(\.name)
        var request = request
        var recordedResults: [BranchResult]?
        switch recorded {
        case .join(let branches), .race(let branches):
            let found = branches.map(\.name)
            guard found == asked else { throw stall(at: node, recorded: found, asked: asked) }
            recorder.review?.endedFork(at: node)
            restrictToCompensatingBranches(&request, at: node)
            recordedResults = branches.map(BranchResult.init)
        case _ where recorder.skippedIterations?.contains(node) == true:
            restrictToCompensatingBranches(&request, at: node)
        default: try prepareUnfinished(request, branchNames: asked, at: node)
        }
        let execution = Execution(
            request, at: node, ticket: shared.core.newTicket(), recorded: recordedResults, resuming: call)
        execution.isReplayed = isReplayed
        state.activeForks[node] = execution
        // Hold back new work until the first branch has checked for a stop message.
        if request.isStoppable, recordedResults == nil { stopGate.block(node) }
        let fork = Fork(branches: request.branches.count, rule: request.rule, limit: request.limit)
        let effects = shared.core.begin(fork, at: node)
        perform(effects, of: execution)
    }

    /// Makes a finished fork replay only the branches that must register compensations, each to its end.
    private func restrictToCompensatingBranches(_ request: inout ForkRequest, at node: Node) {
        let names = shared.core.history.branchesToCompensate(of: node)
        request.branches.removeAll { !names.contains($0.name) }
        request.rule = .all(failFast: false)
        request.limit = nil
    }

    /// Checks the branches of a fork that has no outcome yet, and records the items of a `forEach`.
    private func prepareUnfinished(_ request: ForkRequest, branchNames: [String], at node: Node) throws {
        guard branchNames.count <= BranchRecord.countMax else {
            let path = recorder.path(of: node)
            throw recorder.stall(
                "\"\(path)\" has more than \(BranchRecord.countMax) branches; use a paged forEach")
        }
        let found = shared.core.history.recordedBranches(of: node)
        guard Set(branchNames).isSuperset(of: found) else {
            throw stall(at: node, recorded: found, asked: branchNames)
        }
        if let items = request.items {
            // Record the item order before any step runs, so that items keep their idempotency keys.
            let entry = shared.core.recordItems(items, of: node)
            if let entry { host.record([TurnOperation(entry)]) }
        }
    }

    private func stall(at node: Node, recorded: [String], asked: [String]) -> RunClosed {
        let path = recorder.path(of: node)
        return recorder.stall(Divergence(path: path, reason: .branches(recorded: recorded, asked: asked)))
    }

    private func perform(_ effects: [Fork.Effect], of fork: Execution) {
        for effect in effects where !shared.core.isClosed {
            switch effect {
            case .begin(let index): begin(index, of: fork)
            case .end: end(fork)
            }
        }
    }

    /// Runs the branch at `index` in a new task, or stalls the run if it diverges from the history.
    private func begin(_ index: Int, of fork: Execution) {
        let branch = fork.request.branches[index]
        let node = fork.node
        let scope: Node
        do throws(Divergence) {
            scope = try shared.core.enter(
                branch: branch.name, of: node, isReplayOnly: fork.recordedResults != nil)
        } catch {
            recorder.stall(error.description)
            return
        }
        fork.scopes[index] = scope
        scopeEnds.enter(scope, as: form(of: branch, in: fork.request))
        if index == 0, fork.request.isStoppable { stopGate.add(stopBranch: scope, of: node) }
        recorder.publishPosition(at: scope)
        if state.unlaunched.isEmpty {
            guard taskCount >= Self.launchBatchSize else {
                launch(index, of: fork)
                return
            }
            scheduleLaunches()
        }
        state.unlaunched.append((fork, index))
    }

    private func form(of branch: ForkRequest.Branch, in request: ForkRequest) -> ScopeForm {
        if branch.role == .stop { return .stopWait }
        guard branch.role == .body else { return .branch }
        return request.isStoppable ? .stoppableBody : .deadlineBody
    }

    /// Launches the waiting branches in batches, each behind the work that the shard has received meanwhile.
    private func scheduleLaunches() {
        host.executor.post {
            for _ in 0..<min(Self.launchBatchSize, state.unlaunched.count) {
                let (fork, index) = state.unlaunched.removeFirst()
                if fork.isReplayed { scheduler.countReplayedBranch() }
                launch(index, of: fork)
            }
            scheduler.replayAdvanced()
            if !state.unlaunched.isEmpty { scheduleLaunches() }
        }
    }

    /// Creates the task of a branch, unless its fork has already ended.
    private func launch(_ index: Int, of fork: Execution) {
        let branch = fork.request.branches[index]
        let node = fork.node
        guard state.activeForks[node] === fork, let scope = fork.scopes[index] else { return }
        let ticket = shared.core.newTicket()
        let isReplaying = shared.core.history.unvisitedEntryCount > 0
        let execution: ExecutionID = shared.core.execution
        let task = Task(executorPreference: host) {
            if isReplaying { scheduler.report(from: execution) { scheduler.beginBranchReplay() } }
            let result: Result<RecordedValue, any Error>
            do {
                result = .success(
                    try await Self.$currentBranch.withValue(scope) {
                        try await ToolTask.$isInTool.withValue(branch.isInTool) {
                            try await branch.body(scope)
                        }
                    })
            } catch {
                result = .failure(error)
            }
            scheduler.report(from: execution, cleanUp: { removeTask(ticket, of: scope) }) {
                catchUp.delayEnd(of: scope) { branchReturned(index, of: node, at: scope, result: result) }
            }
        }
        state.branches[ticket] = task
        state.tickets[scope] = ticket
    }

    private func removeTask(_ ticket: RunCore.Ticket, of scope: Node) {
        state.branches[ticket] = nil
        recorder.rejections.branchEnded(scope)
        if state.tickets[scope] == ticket { state.tickets[scope] = nil }
        if shared.core.isClosed { shared.lateCalls.branchEnded() }
    }

    /// Passes a branch's outcome to its fork, which then starts another branch, waits or ends.
    private func branchReturned(
        _ index: Int, of node: Node, at scope: Node, result: Result<RecordedValue, any Error>
    ) {
        guard recorder.isOpen(scope), let fork = state.activeForks[node] else { return }
        host.touch()
        func hasBusySibling() -> Bool {
            scopes(of: fork, ended: false).contains { $0 != scope && isBusy($0) }
        }
        if recorder.doubts.holds(
            scope, of: node, succeeds: result.completesBranch, hasBusySibling: hasBusySibling)
        {
            recorder.doubts.hold(scope, of: node, hasBusySibling: hasBusySibling) {
                branchReturned(index, of: node, at: scope, result: result)
            }
            return
        }
        do {
            try recorder.leave(scope)
        } catch {
            // The branch has diverged. `leave` has stalled the run, which also ends the fork.
            return
        }
        // A branch that only replayed has no new outcome.
        guard !shared.core.history.isReplayOnly(scope) else {
            perform(shared.core.finishBranch(index, at: scope, of: node, as: .cancelled), of: fork)
            return
        }
        if case .success(let value) = result, fork.resultBytes + value.bytes.count > RecordedValue.bytesMax,
            !fork.request.branches[index].isInTool
        {
            // The results are not recorded yet, so code that returns less can continue from the same steps.
            recorder.stall(
                """
                the combined result of the branches of "\(recorder.path(of: node))" exceeds \
                the limit of \(RecordedValue.bytesMax) bytes; deploy code whose branches return less
                """)
            return
        }
        let outcome = collect(result, ofBranch: index, at: scope, in: fork)
        do {
            try ends.finish(branch: scope, error: fork.errors[scope])
        } catch {
            // The run has stalled, and its replay ends this branch again.
            return
        }
        let effects = shared.core.finishBranch(index, at: scope, of: node, as: outcome)
        if case .completed = outcome, !effects.contains(.end) { markProcessed(in: scope) }
        perform(effects, of: fork)
        host.report(.descriptionChanged)
    }

    /// Stores that a branch has processed its messages, which only the end of its fork would show otherwise.
    private func markProcessed(in branch: Node) {
        guard !host.kind.queues.isEmpty else { return }
        let marks: [HistoryEntry] = shared.core.markProcessed(in: branch, at: host.now)
        if !marks.isEmpty { host.record(marks.map(TurnOperation.init)) }
    }

    /// Adds a branch's value to the fork's results. A branch that threw, or a tool's branch that makes the
    /// combined result too large, fails. The error of a body is the value with which it ends its race.
    private func collect(
        _ result: Result<RecordedValue, any Error>, ofBranch index: Int, at scope: Node, in fork: Execution
    ) -> BranchOutcome {
        do {
            let value = try result.get()
            try ActorError.checkSize(
                fork.resultBytes + value.bytes.count, "the combined result of the branches",
                limit: RecordedValue.bytesMax)
            fork.resultBytes += value.bytes.count
            fork.results[index] = value
            return .completed(value: value.bytes)
        } catch let failure as BodyFailure {
            fork.errors[scope] = failure.cause
            fork.results[index] = failure.recorded
            return .completed(value: failure.recorded.bytes)
        } catch {
            fork.errors[scope] = error
            return .failed(host.turns.failureRecord(of: error))
        }
    }

    /// Records the outcome of each branch, and cancels the branches that are still running. A fork that only
    /// replayed records nothing.
    private func end(_ fork: Execution) {
        let node = fork.node
        let outcomes = shared.core.forks[fork.node]?.outcomes ?? []
        guard fork.recordedResults == nil, !shared.core.history.isReplayOnly(node) else {
            endReplay(of: fork)
            return
        }
        let records = records(of: fork, outcomes: outcomes)
        let outcome: HistoryOperation = fork.request.rule.isRace ? .race(records) : .join(records)
        let released: RunChange
        do {
            try ends.requireFormat(toEnd: node, as: outcome)
            released = try ends.releaseOrHoldMessages(of: scopes(of: fork, ended: false), in: node)
        } catch {
            // The run has stalled, and its replay ends this fork again.
            return
        }
        state.activeForks[node] = nil
        var operations = released.operations + ends.markStoppedWork(of: node, endingAs: outcome)
        operations += interruptUnfinishedBranches(of: fork)
        operations += ends.markUnusedBranches(of: node, endingAs: outcome)
        shared.core.addToDigest(branches: scopes(of: fork, ended: true), at: node)
        CompensationTable(host, shared).markIfIncomplete(fork: node)
        let cancelledCalls = scopes(of: fork, ended: false).flatMap { awaitedRuns.calls(under: $0) }
        closeBranches(of: node)
        operations += awaitedRuns.withdraw(cancelledCalls)
        operations.append(recorder.addEntry(outcome, at: node))
        // Pass on the values that are still in memory, which saves decoding them.
        let results = records.enumerated().map { index, record in
            fork.results[index].map { .completed(.fresh($0.value)) } ?? BranchResult(record)
        }
        host.record(operations) {
            released.onCommit()
            resume(fork, with: results)
        }
    }

    /// Returns the stored form of the outcomes. Unfinished branches count as cancelled, and the failure
    /// messages share one size limit. The first failures also keep their values.
    private func records(of fork: Execution, outcomes: [BranchOutcome?]) -> [BranchRecord] {
        var spareBytes: Int = Self.errorValueBytesMax
        let messageBytes = max(Self.failureBytesPerBranchMin, Self.failureBytesMax / max(1, outcomes.count))
        let storesRoles: Bool = fork.request.rule.isRace && host.formatVersion.supports(.branchRoles)
        return outcomes.indices.map { index in
            let branch: ForkRequest.Branch = fork.request.branches[index]
            var stored: BranchOutcome = (outcomes[index] ?? .cancelled).truncated(to: messageBytes)
            if case .failed(let failure) = stored, let value = failure.value {
                spareBytes -= value.type.utf8.count + value.json.count
                if spareBytes < 0 { stored = .failed(failure.withoutValue) }
            }
            let hasThrown: Bool = fork.scopes[index].flatMap { fork.errors[$0] } != nil
            let role: BranchRole = branch.role == .body && hasThrown ? .failedBody : branch.role
            return BranchRecord(name: branch.name, outcome: stored, role: role, storesRole: storesRoles)
        }
    }

    /// Ends a fork whose branches were only replayed, without recording anything.
    private func endReplay(of fork: Execution) {
        state.activeForks[fork.node] = nil
        closeBranches(of: fork.node)
        recorder.leaveRecordedScope(fork.node)
        if let results = fork.recordedResults, !recorder.stopsSkippedCode(in: fork.request.scope) {
            resume(fork, with: results)
        } else {
            // The replay stops here, because the fork has no recorded outcome, or its iteration is skipped.
            fork.call.failAtEpochEnd()
        }
    }

    /// Records the steps of running branches as interrupted.
    private func interruptUnfinishedBranches(of fork: Execution) -> [TurnOperation] {
        if !scopes(of: fork, ended: false).isEmpty {
            awaitDeferredRollbacks(ofHandlersIn: fork.node)
            steps.leases.revokeUnopened(under: fork.node, as: .cancelled)
        }
        let interrupted = shared.core.interruptSteps(under: fork.node, at: host.now, isFinal: true)
        let unused = shared.core.removeUnusedRollbacks(under: fork.node)
        return interrupted.map(TurnOperation.init) + unused.map(TurnOperation.deleteEntry)
    }

    /// Makes the redelivery of an interrupted handler's messages wait for its deferred rollbacks.
    private func awaitDeferredRollbacks(ofHandlersIn fork: Node) {
        let deferred: [Node] = shared.core.history.deferredRollbacks(under: fork).filter {
            Rollbacks(in: shared.core.history).isInUnfinishedHandler($0, under: fork)
        }
        DeferredRetries(steps: steps).reopen(deferred)
    }

    /// Returns a fork's results to the workflow, or throws `RunClosed` to it if the fork was discarded.
    private func resume(_ fork: Execution, with results: [BranchResult]) {
        // Look up the node again, because a management command may have replaced the history during the
        // commit.
        guard let node = shared.core.history.node(named: fork.request.name, in: fork.request.scope) else {
            fork.call.failAtEpochEnd()
            return
        }
        let holding: [ScopeEnds.Ending] = ends.holdingBranches(of: node, errors: fork.errors)
        fork.call.resume(.success((results, node, plans.planEnd(of: node).awaitedIDs, holding)))
    }

    /// Cancels the tasks of a fork's branches, and makes their operations throw (W45).
    private func closeBranches(of node: Node) {
        let (branches, pending) = shared.core.end(fork: node)
        for ticket in branches.compactMap({ state.tickets[$0] }).sorted() {
            host.cancel(state.branches[ticket])
        }
        shared.positions.remove(branches)
        abort(pending)
        stopGate.remove(node)
    }

    /// Fails the operations of closed branches. The order is fixed, because workflow code can observe it.
    func abort(_ pending: RunCore.PendingOperations, cancelsEffects: Bool = true) {
        StepInterruptions(context: steps.context).abort(pending.steps, cancelsEffects: cancelsEffects)
        steps.permits.abort(pending)
        waits.cancel(pending.waits)
        let forks = pending.forks.compactMap { state.activeForks.removeValue(forKey: $0) }
        for fork in forks.sorted(by: { $0.ticket < $1.ticket }) {
            stopGate.remove(fork.node)
            recorder.rejections.noteCancellation(at: fork.node)
            fork.call.failAtEpochEnd()
        }
    }
}

extension Result<RecordedValue, any Error> {
    /// Whether the fork counts the branch as completed. The error of a body ends its race like a value.
    fileprivate var completesBranch: Bool {
        guard case .failure(let error) = self else { return true }
        return error is BodyFailure
    }
}

extension Fork.Rule {
    fileprivate var isRace: Bool {
        if case .all = self { return false }
        return true
    }
}

extension BranchOutcome {
    fileprivate func truncated(to bytes: Int) -> BranchOutcome {
        guard case .failed(var failure) = self else { return self }
        let spareBytes: Int = bytes - failure.message.utf8.count
        failure.errorDescription = spareBytes > 0 ? failure.errorDescription?.prefix(bytes: spareBytes) : nil
        failure.message = String(decoding: failure.message.utf8.prefix(bytes), as: UTF8.self)
        return .failed(failure)
    }
}

extension BranchResult {
    init(_ record: BranchRecord) {
        switch record.outcome {
        case .completed(let value): self = .completed(.recorded(value))
        case .failed(let failure): self = .failed(failure)
        case .cancelled: self = .cancelled
        }
    }
}
