import Apus
import ByteCoding
import ClientProtocol
import Synchronization
import WorkflowCore

/// A join or a race whose branches run.
final class ForkExecution {
    let request: ForkRequest
    let node: WorkflowCore.Node
    /// Forks have an order by it.
    let ticket: RunCore.Ticket
    /// Where the branches are that have begun.
    var scopes: [Int: WorkflowCore.Node] = [:]
    var results: [Int: RecordedValue] = [:]
    var resultBytes = 0
    /// How its branches have ended, if it has ended before and only says how it is undone.
    let ended: [BranchResult]?
    let resume: (Result<[BranchResult], any Error>) -> Void

    init(
        _ request: ForkRequest, at node: WorkflowCore.Node, ticket: RunCore.Ticket,
        ended: [BranchResult]? = nil,
        _ resume: @escaping (Result<[BranchResult], any Error>) -> Void
    ) {
        self.request = request
        self.node = node
        self.ticket = ticket
        self.ended = ended
        self.resume = resume
    }
}

/// The code of a branch that has not returned. One that was given up may take a while to notice.
struct BranchTask {
    var scope: WorkflowCore.Node
    var task: Task<Void, Never>
}

/// The branch of a join or a race that runs the current code; nil for the run's own.
enum RunBranch {
    @TaskLocal static var current: WorkflowCore.Node?
}

/// Joins and races (W41, W42).
extension LiveActor {
    @concurrent func fork(_ request: ForkRequest) async throws -> [BranchResult] {
        typealias End = (results: [BranchResult], node: WorkflowCore.Node, interrupted: Set<UInt64>)
        let end: End = try await operation { resume in
            self.startFork(request) { result in
                guard let node = self.run.history.node(named: request.name, in: request.scope) else {
                    return resume(.failure(RunClosed()))
                }
                resume(result.map { ($0, node, self.run.history.rollbacksOfOpenSteps(under: node)) })
            }
        }
        // No code will ever learn the outcome of the steps that the fork interrupted.
        if !end.interrupted.isEmpty { try await undo(end.node, among: end.interrupted, inCode: true) }
        return end.results
    }

    private func startFork(
        _ request: ForkRequest, _ resume: @escaping (Result<[BranchResult], any Error>) -> Void
    ) {
        let kind = request.rule == .first ? OperationKind.race : .join
        guard let (node, recorded) = visit(.name(request.name), kind, in: request.scope) else {
            return resume(.failure(RunClosed()))
        }
        let asked = request.branches.map(\.name)
        switch recorded {
        case .join(let branches), .race(let branches):
            let found = branches.map(\.name)
            guard found == asked else { return diverge(at: node, found, asked, resume) }
            // The code of branches in which something can be undone says how.
            var undoable = request
            let names = run.history.branchesToUndo(of: node)
            undoable.branches.removeAll { !names.contains($0.name) }
            (undoable.rule, undoable.limit) = (.all(failFast: false), nil)
            run(undoable, at: node, ended: branches.map(BranchResult.init), resume)
        default:
            guard request.branches.count <= BranchRecord.countMax else {
                stall("\"\(run.history.path(of: node))\" has more than \(BranchRecord.countMax) branches")
                return resume(.failure(RunClosed()))
            }
            let found = run.history.recordedBranches(of: node)
            guard Set(asked).isSuperset(of: found) else { return diverge(at: node, found, asked, resume) }
            run(request, at: node, ended: nil, resume)
        }
    }

    private func diverge(
        at node: WorkflowCore.Node, _ found: [String], _ asked: [String],
        _ resume: (Result<[BranchResult], any Error>) -> Void
    ) {
        let path = run.history.path(of: node)
        stall("\(Divergence(path: path, reason: .branches(recorded: found, asked: asked)))")
        resume(.failure(RunClosed()))
    }

    private func run(
        _ request: ForkRequest, at node: WorkflowCore.Node, ended: [BranchResult]?,
        _ resume: @escaping (Result<[BranchResult], any Error>) -> Void
    ) {
        let execution = ForkExecution(request, at: node, ticket: run.newTicket(), ended: ended, resume)
        code.forks[node] = execution
        let fork = Fork(branches: request.branches.count, rule: request.rule, limit: request.limit)
        perform(run.begin(fork, at: node), of: execution)
    }

    private func perform(_ effects: [Fork.Effect], of execution: ForkExecution) {
        for effect in effects where !run.isClosed {
            switch effect {
            case .begin(let index): begin(index, of: execution)
            case .end: end(execution)
            }
        }
    }

    private func begin(_ index: Int, of execution: ForkExecution) {
        let branch = execution.request.branches[index]
        let scope: WorkflowCore.Node
        do throws(Divergence) {
            scope = try run.history.enter(
                branch: branch.name, of: execution.node, isReplayOnly: execution.ended != nil)
        } catch {
            return stall(error.description)
        }
        execution.scopes[index] = scope
        showTime(at: scope)
        let (ticket, fork) = (run.newTicket(), execution.node)
        let task = Task(executorPreference: self) { [self] in
            let result: Result<RecordedValue, any Error>
            do {
                let value = try await RunBranch.$current.withValue(scope) { try await branch.body(scope) }
                result = .success(value)
            } catch { result = .failure(error) }
            shard.executor.perform {
                self.whenFree {
                    self.code.branches[ticket] = nil
                    self.afterInterruptedStepsAreFound(besides: scope) {
                        self.branchEnded(index, of: fork, at: scope, result)
                    }
                }
            }
        }
        code.branches[ticket] = BranchTask(scope: scope, task: task)
    }

    private func branchEnded(
        _ index: Int, of fork: WorkflowCore.Node, at scope: WorkflowCore.Node,
        _ result: Result<RecordedValue, any Error>
    ) {
        guard !run.isClosed, run.history.isOpen(scope), let execution = code.forks[fork] else { return }
        touch()
        do { try run.history.leave(scope) } catch { return stall(error.description) }
        guard !run.history.isReplayOnly(scope) else {
            return perform(run.settle(index, of: fork, .cancelled), of: execution)
        }
        let outcome: BranchOutcome
        do {
            let value = try result.get()
            guard execution.resultBytes + value.bytes.count <= RecordedValue.bytesMax else {
                throw ActorError.tooLarge(
                    "the combined result of the branches", limit: RecordedValue.bytesMax)
            }
            execution.resultBytes += value.bytes.count
            execution.results[index] = value
            outcome = .completed(value: value.bytes)
        } catch {
            releaseMessages(of: scope, error)
            outcome = .failed(failureRecord(of: error))
        }
        perform(run.settle(index, of: fork, outcome), of: execution)
        arm()
    }

    /// A join or race is over: records how each branch ended, and gives up those that still run.
    private func end(_ execution: ForkExecution) {
        let (request, outcomes) = (execution.request, run.forks[execution.node]?.outcomes ?? [])
        code.forks[execution.node] = nil
        guard execution.ended == nil, !run.history.isReplayOnly(execution.node) else {
            run.end(fork: execution.node)
            closeBranches()
            pass(execution.node)
            return execution.resume(execution.ended.map { .success($0) } ?? .failure(RunClosed()))
        }
        let open = outcomes.indices.filter { outcomes[$0] == nil }.compactMap { execution.scopes[$0] }
        var operations = takeBack(from: open.flatMap(run.history.openScopes(in:)))
        operations += run.interruptSteps(under: execution.node, at: now, isFinal: true).map(
            TurnOperation.init)
        operations += run.removeNeedlessRollbacks(under: execution.node).map(TurnOperation.deleteEntry)
        let ended = outcomes.indices.filter { outcomes[$0] != nil }.compactMap { execution.scopes[$0] }
        run.history.digest(branches: ended, at: execution.node)
        // Where very many fail, each says less.
        let room = max(64, Self.failureBytesMax / max(1, outcomes.count))
        let records = zip(request.branches, outcomes).map { branch, outcome in
            BranchRecord(name: branch.name, outcome: (outcome ?? .cancelled).cut(to: room))
        }
        if run.history.rollbacks(under: execution.node).contains(where: { code.compensations[$0] == nil }) {
            // It was decided before a loser had gone over its records.
            code.lacksCompensations = true
        }
        run.end(fork: execution.node)
        closeBranches()
        operations.append(
            entry(request.rule == .first ? .race(records) : .join(records), at: execution.node))
        let results = records.enumerated().map { index, record in
            execution.results[index].map { .completed(.fresh($0.value)) } ?? BranchResult(record)
        }
        record(operations) { execution.resume(.success(results)) }
        offerMessages()
    }

    /// UTF-8 of what all failures of one join or race say, at the most, about.
    private static let failureBytesMax = 2 << 20

    /// Ends what branches that are over still do: it throws, and its tasks are cancelled (W45).
    private func closeBranches() {
        let tasks = code.branches.sorted { $0.key < $1.key }.map(\.value)
        for branch in tasks where !run.history.isOpen(branch.scope) {
            shard.cancel(branch.task)
        }
        let positions = branchPositions.withLock { $0 }.filter { run.history.isOpen($0.key) }
        branchPositions.withLock { $0 = positions }
        end(run.closeBranches())
    }

    /// Lets what the run's code waits for throw.
    func end(_ waiting: RunCore.Waiting) {
        // In a fixed order, because the code that hears of it can tell.
        for ticket in waiting.steps.sorted() {
            guard let step = code.steps.removeValue(forKey: ticket) else { continue }
            step.task.map(shard.cancel)
            (step.givenUp, step.isRunning) = (step.attempt, false)
            step.resume(.failure(RunClosed()))
        }
        for ticket in waiting.waits.sorted() { code.waits.removeValue(forKey: ticket)?.close() }
        let forks = waiting.forks.compactMap { code.forks.removeValue(forKey: $0) }
        for fork in forks.sorted(by: { $0.ticket < $1.ticket }) { fork.resume(.failure(RunClosed())) }
    }
}

extension BranchOutcome {
    fileprivate func cut(to bytes: Int) -> BranchOutcome {
        guard case .failed(var failure) = self, failure.message.utf8.count > bytes else { return self }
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
