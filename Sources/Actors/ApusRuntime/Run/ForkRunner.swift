import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import DequeModule

/// Runs the branches of joins and races (W41, W42).
struct ForkRunner {
    typealias Node = WorkflowCore.Node
    /// The outcome of a fork, and the compensations of the steps that it interrupted.
    typealias ForkResult = (results: [BranchResult], node: Node, interrupted: Set<UInt64>)

    struct State {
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
    /// The number of tasks that a wide run creates before the shard serves its other actors.
    private static let launchBatchSize: Int = 64

    let run: RunContext

    var tasks: [Task<Void, Never>] { Array(run.state.forks.branches.values) }
    var taskCount: Int { run.state.forks.branches.count }
    var isEmpty: Bool { run.state.forks.activeForks.isEmpty }

    /// The scopes that the workflow is currently executing, excluding those in finished branches.
    var activeScopes: [Node] {
        let endedBranches = run.state.forks.activeForks.values.flatMap { scopes(of: $0, ended: true) }
        let ended = Set(endedBranches.flatMap { run.state.core.history.openScopes(in: $0) })
        return run.state.core.history.openScopes(in: .root).filter { !ended.contains($0) }
    }

    /// Returns the running fork whose first branch is `scope`. In `Workflow.run(_:until:)`, the first branch
    /// waits for the stop message.
    func fork(stoppedBy scope: Node) -> Node? {
        guard let fork = run.state.core.history.parent(of: scope) else { return nil }
        return run.state.forks.activeForks[fork]?.scopes[0] == scope ? fork : nil
    }

    /// Returns the scopes of the branches that have ended, or of those that are still running.
    private func scopes(of fork: Execution, ended: Bool) -> [Node] {
        let outcomes = run.state.core.forks[fork.node]?.outcomes ?? []
        return outcomes.indices.filter { (outcomes[$0] != nil) == ended }.compactMap { fork.scopes[$0] }
    }

    /// Starts or replays a join or race. Stalls the run if its branches differ from the recorded ones.
    func start(_ request: ForkRequest, resuming call: OpenOperation<ForkResult>) throws {
        run.review?.fork(request, isRace: request.rule.isRace)
        let isReplayed = run.state.core.history.node(named: request.name, in: request.scope) != nil
        let (node, recorded) = try run.visit(
            request.name, kind: request.rule.isRace ? .race : .join, in: request.scope)
        let asked = request.branches.map(\.name)
        var request = request
        var recordedResults: [BranchResult]?
        switch recorded {
        case .join(let branches), .race(let branches):
            let found = branches.map(\.name)
            guard found == asked else { throw stall(at: node, recorded: found, asked: asked) }
            restrictToCompensatingBranches(&request, at: node)
            recordedResults = branches.map(BranchResult.init)
        default: try prepareUnfinished(request, branchNames: asked, at: node)
        }
        let execution = Execution(
            request, at: node, ticket: run.state.core.newTicket(), recorded: recordedResults, resuming: call)
        execution.isReplayed = isReplayed
        run.state.forks.activeForks[node] = execution
        // Hold back new work until the first branch has checked for a stop message.
        if request.isStoppable, recordedResults == nil { run.stopGate.block(node) }
        let fork = Fork(branches: request.branches.count, rule: request.rule, limit: request.limit)
        let effects = run.state.core.begin(fork, at: node)
        perform(effects, of: execution)
    }

    /// Makes a finished fork replay only the branches that must register compensations, each to its end.
    private func restrictToCompensatingBranches(_ request: inout ForkRequest, at node: Node) {
        let names = run.state.core.history.branchesToCompensate(of: node)
        request.branches.removeAll { !names.contains($0.name) }
        request.rule = .all(failFast: false)
        request.limit = nil
    }

    /// Checks the branches of a fork that has no outcome yet, and records the items of a `forEach`.
    private func prepareUnfinished(_ request: ForkRequest, branchNames: [String], at node: Node) throws {
        guard branchNames.count <= BranchRecord.countMax else {
            let path = run.state.core.history.path(of: node)
            throw run.stall(
                "\"\(path)\" has more than \(BranchRecord.countMax) branches; use a paged forEach")
        }
        let found = run.state.core.history.recordedBranches(of: node)
        guard Set(branchNames).isSuperset(of: found) else {
            throw stall(at: node, recorded: found, asked: branchNames)
        }
        if let items = request.items, run.host.formatVersion >= .v4 {
            // Record the item order before any step runs, so that items keep their idempotency keys.
            let entry = run.state.core.history.record(items, of: node)
            if let entry { run.host.record([TurnOperation(entry)]) }
        }
    }

    private func stall(at node: Node, recorded: [String], asked: [String]) -> RunClosed {
        let path = run.state.core.history.path(of: node)
        return run.stall(Divergence(path: path, reason: .branches(recorded: recorded, asked: asked)))
    }

    private func perform(_ effects: [Fork.Effect], of fork: Execution) {
        for effect in effects where !run.state.core.isClosed {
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
            scope = try run.state.core.history.enter(
                branch: branch.name, of: node, isReplayOnly: fork.recordedResults != nil)
        } catch {
            run.execution.stall(error.description)
            return
        }
        fork.scopes[index] = scope
        run.publishPosition(at: scope)
        if run.state.forks.unlaunched.isEmpty {
            guard taskCount >= Self.launchBatchSize else {
                launch(index, of: fork)
                return
            }
            scheduleLaunches()
        }
        run.state.forks.unlaunched.append((fork, index))
    }

    /// Launches the waiting branches in batches, each behind the work that the shard has received meanwhile.
    private func scheduleLaunches() {
        run.host.executor.post {
            for _ in 0..<min(Self.launchBatchSize, run.state.forks.unlaunched.count) {
                let (fork, index) = run.state.forks.unlaunched.removeFirst()
                if fork.isReplayed { run.state.replayProgress += 1 }
                launch(index, of: fork)
            }
            run.replayAdvanced()
            if !run.state.forks.unlaunched.isEmpty { scheduleLaunches() }
        }
    }

    /// Creates the task of a branch, unless its fork has already ended.
    private func launch(_ index: Int, of fork: Execution) {
        let branch = fork.request.branches[index]
        let node = fork.node
        guard run.state.forks.activeForks[node] === fork, let scope = fork.scopes[index] else { return }
        let ticket = run.state.core.newTicket()
        let isReplaying = run.state.core.history.unvisitedEntryCount > 0
        let task = Task(executorPreference: run.host) {
            if isReplaying { run.host.onShard { run.beginBranchReplay() } }
            let result: Result<RecordedValue, any Error>
            do {
                result = .success(
                    try await Self.$currentBranch.withValue(scope) {
                        try await OversizedTurn.$shouldFail.withValue(branch.failsIfOversized) {
                            try await branch.body(scope)
                        }
                    })
            } catch {
                result = .failure(error)
            }
            run.host.onShard {
                run.state.forks.branches[ticket] = nil
                if run.state.forks.tickets[scope] == ticket { run.state.forks.tickets[scope] = nil }
                run.execution.branchTaskEnded()
                run.catchUp.delayEnd(of: scope) { branchReturned(index, of: node, at: scope, result: result) }
            }
        }
        run.state.forks.branches[ticket] = task
        run.state.forks.tickets[scope] = ticket
    }

    /// Passes a branch's outcome to its fork, which then starts another branch, waits or ends.
    private func branchReturned(
        _ index: Int, of node: Node, at scope: Node, result: Result<RecordedValue, any Error>
    ) {
        guard run.isOpen(scope), let fork = run.state.forks.activeForks[node] else { return }
        run.host.touch()
        do {
            try run.leave(scope)
        } catch {
            // The branch has diverged. `leave` has stalled the run, which also ends the fork.
            return
        }
        // A branch that only replayed has no new outcome.
        guard !run.state.core.history.isReplayOnly(scope) else {
            perform(run.state.core.finishBranch(index, at: scope, of: node, as: .cancelled), of: fork)
            return
        }
        if case .success(let value) = result, fork.resultBytes + value.bytes.count > RecordedValue.bytesMax,
            !fork.request.branches[index].failsIfOversized
        {
            // The results are not recorded yet, so code that returns less can continue from the same steps.
            run.stall(
                """
                the combined result of the branches of "\(run.state.core.history.path(of: node))" exceeds \
                the limit of \(RecordedValue.bytesMax) bytes; deploy code whose branches return less
                """)
            return
        }
        let outcome = collect(result, ofBranch: index, at: scope, in: fork)
        let effects = run.state.core.finishBranch(index, at: scope, of: node, as: outcome)
        perform(effects, of: fork)
        run.host.report(.descriptionChanged)
        run.host.armTimer()
    }

    /// Adds a branch's value to the fork's results. A branch that threw, or a tool's branch that makes the
    /// combined result too large, fails and releases its messages.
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
        } catch {
            run.messages.release(takenIn: scope, because: error)
            return .failed(run.host.turns.failureRecord(of: error))
        }
    }

    /// Records the outcome of each branch, and cancels the branches that are still running. A fork that only
    /// replayed records nothing.
    private func end(_ fork: Execution) {
        let node = fork.node
        let outcomes = run.state.core.forks[fork.node]?.outcomes ?? []
        run.state.forks.activeForks[node] = nil
        guard fork.recordedResults == nil, !run.state.core.history.isReplayOnly(node) else {
            endReplay(of: fork)
            return
        }
        var operations = interruptUnfinishedBranches(of: fork)
        let ended = scopes(of: fork, ended: true)
        run.state.core.history.addToDigest(branches: ended, at: node)
        let records = Self.records(of: fork, outcomes: outcomes)
        run.compensations.markIfIncomplete(fork: node)
        closeBranches(of: node)
        operations.append(run.addEntry(fork.request.rule.isRace ? .race(records) : .join(records), at: node))
        // Pass on the values that are still in memory, which saves decoding them.
        let results = records.enumerated().map { index, record in
            fork.results[index].map { .completed(.fresh($0.value)) } ?? BranchResult(record)
        }
        run.host.record(operations) { resume(fork, with: results) }
        // Other waits may take the messages that the cancelled branches have returned.
        run.messages.offer()
    }

    /// Returns the stored form of the outcomes. Unfinished branches count as cancelled, and the failure
    /// messages share one size limit.
    private static func records(of fork: Execution, outcomes: [BranchOutcome?]) -> [BranchRecord] {
        let messageBytes = max(failureBytesPerBranchMin, failureBytesMax / max(1, outcomes.count))
        return zip(fork.request.branches, outcomes).map { branch, outcome in
            BranchRecord(name: branch.name, outcome: (outcome ?? .cancelled).truncated(to: messageBytes))
        }
    }

    /// Ends a fork whose branches were only replayed, without recording anything.
    private func endReplay(of fork: Execution) {
        closeBranches(of: fork.node)
        run.leaveRecordedScope(fork.node)
        if let results = fork.recordedResults {
            resume(fork, with: results)
        } else {
            // The replay stops here, because the fork has no recorded outcome.
            fork.call.failAtEpochEnd()
        }
    }

    /// Returns the messages of running branches to their queues, and records their steps as interrupted.
    private func interruptUnfinishedBranches(of fork: Execution) -> [TurnOperation] {
        let unfinished = scopes(of: fork, ended: false).flatMap { run.state.core.history.openScopes(in: $0) }
        let requeued = run.messages.requeue(from: unfinished)
        if !unfinished.isEmpty { run.leases.revokeUnopened(under: fork.node, as: .cancelled) }
        let interrupted = run.state.core.interruptSteps(under: fork.node, at: run.now, isFinal: true)
        let unused = run.state.core.removeUnusedRollbacks(under: fork.node)
        return requeued + interrupted.map(TurnOperation.init) + unused.map(TurnOperation.deleteEntry)
    }

    /// Returns a fork's results to the workflow, or throws `RunClosed` to it if the fork was discarded.
    private func resume(_ fork: Execution, with results: [BranchResult]) {
        // Look up the node again, because a management command may have replaced the history during the
        // commit.
        guard let node = run.state.core.history.node(named: fork.request.name, in: fork.request.scope) else {
            fork.call.failAtEpochEnd()
            return
        }
        let interrupted = run.state.core.history.rollbacksOfOpenSteps(under: node)
        fork.call.resume(.success((results, node, interrupted)))
    }

    /// Cancels the tasks of a fork's branches, and makes their operations throw (W45).
    private func closeBranches(of node: Node) {
        let (branches, pending) = run.state.core.end(fork: node)
        for ticket in branches.compactMap({ run.state.forks.tickets[$0] }).sorted() {
            run.host.cancel(run.state.forks.branches[ticket])
        }
        run.state.positions.remove(branches)
        run.execution.abort(pending)
        run.stopGate.remove(node)
    }

    /// Fails the given forks with `RunClosed`.
    func abort(_ nodes: [Node]) {
        let forks = nodes.compactMap { run.state.forks.activeForks.removeValue(forKey: $0) }
        for fork in forks.sorted(by: { $0.ticket < $1.ticket }) {
            run.stopGate.remove(fork.node)
            fork.call.failAtEpochEnd()
        }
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
