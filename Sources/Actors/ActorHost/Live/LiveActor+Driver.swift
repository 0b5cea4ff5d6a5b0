import Apus
import ByteCoding
import ClientProtocol
import Identifiers
import MailboxCore
import Synchronization
import TimeAndChance
import WorkflowCore

extension LiveActor: RunDriver {
    func historyTime(in branch: WorkflowCore.Node) -> Timestamp {
        let time = branch == .root ? nil : branchTimes.withLock { $0[branch] }
        return Timestamp(rawValue: time ?? passedAt.load(ordering: .relaxed))
    }

    /// Starts an operation on the shard's thread and waits until it calls back.
    @concurrent func operation<Value: Sendable>(
        _ start: @escaping @Sendable (@escaping @Sendable (Result<Value, any Error>) -> Void) -> Void
    ) async throws -> Value {
        try await withUnsafeThrowingContinuation { continuation in
            shard.executor.perform {
                if self.leavesBehind() { return }
                let call = OpenOperation(continuation, of: self)
                self.whenFree { start { call.resume($0) } }
            }
        }
    }

    /// The same as `operation`, with fewer closures: steps are what a node does most.
    @concurrent func step(_ request: StepRequest) async throws -> OperationResult {
        try await withUnsafeThrowingContinuation { continuation in
            let entry = shard.executor.enter()
            guard entry.isInside, turn == nil else {
                shard.executor.leave(entry)
                return shard.executor.post {
                    self.whenFree { if !self.leavesBehind() { self.startStep(request, continuation) } }
                }
            }
            if !leavesBehind() { startStep(request, continuation) }
            shard.executor.leave(entry)
        }
    }

    @concurrent func turn(_ request: TurnRequest) async throws -> OperationResult {
        try await operation { self.startTurn(request, $0) }
    }

    private func startTurn(
        _ request: TurnRequest, _ resume: @escaping (Result<OperationResult, any Error>) -> Void
    ) {
        guard let (node, recorded) = visit(.name(request.name), .turn, in: request.scope) else {
            return resume(.failure(RunClosed()))
        }
        switch recorded {
        case .turn(.completed(let value)):
            if let answering = request.answering { _ = completionPlace(answering.node, answering.index) }
            return resume(.success(.recorded(value)))
        case .turn(.failed(let failure)): return resume(.failure(turnFailure(failure, node)))
        default: break
        }
        do {
            if let answering = request.answering,
                run.history.branch(of: answering.node) != run.history.branch(of: request.scope)
            {
                throw MessageOfAnotherBranch(number: answering.message.number)
            }
            if let answering = request.answering,
                run.history.isVisited(.iteration(UInt64(answering.index)), in: answering.node)
            {
                throw MessageAlreadyCompleted(number: answering.message.number)
            }
            let (value, turn) = try performTurn(.turn(request.name)) { try request.body(now) }
            var extra = [entry(.turn(.completed(value: value.bytes)), at: node)]
            var answer: (() -> Void)?
            if let answering = request.answering {
                guard
                    let completion = completion(
                        of: answering.message, at: answering.node, answering.index, value.bytes)
                else { return resume(.failure(MessageAlreadyCompleted(number: answering.message.number))) }
                extra += completion.operations
                answer = completion.tell
            }
            record(turn, also: extra) { answer?() }
            afterRecord { resume(.success(.fresh(value.value))) }
        } catch let error as ActorError where error.isOfState {
            // To fail would lose what waits in the queues, and undo what was done; other code can go on.
            stall(error.message)
            resume(.failure(RunClosed()))
        } catch let error as DatabaseError where error.reason == .unavailable {
            stall(error.message)
            resume(.failure(RunClosed()))
        } catch {
            let failure = failureRecord(of: error)
            record([entry(.turn(.failed(failure)), at: node)]) { [self] in
                resume(.failure(turnFailure(failure, node)))
            }
        }
    }

    /// A message that finds the run waiting lets so many `next` and `turn` share its commit. More would let
    /// a loop of turns run away from the disk.
    static let leadMax = 4

    /// Lets the code go on after a record that changes nothing outside. Steps, replies, events and messages
    /// wait for the commit by themselves (R17).
    private func afterRecord(_ then: @escaping () -> Void) {
        // Branches go on in the order of their records, which decides a race (W42).
        guard code.lead > 0, code.forks.isEmpty, phase == .awake else { return whenCommitted(then) }
        code.lead -= 1
        then()
    }

    private func turnFailure(_ failure: FailureRecord, _ node: WorkflowCore.Node) -> StepFailure {
        StepFailure(
            step: run.history.path(of: node).description, type: failure.type, message: failure.message,
            attempts: 1, timedOut: false, history: [], value: failure.value)
    }

    // MARK: Sleep

    @concurrent func sleep(_ name: String, in scope: WorkflowCore.Node, until goal: SleepGoal) async throws {
        try await operation { self.startSleep(name, scope, goal, $0) }
    }

    private func startSleep(
        _ name: String, _ scope: WorkflowCore.Node, _ goal: SleepGoal,
        _ resume: @escaping (Result<Void, any Error>) -> Void
    ) {
        guard let (node, recorded) = visit(.name(name), .sleep, in: scope) else {
            return resume(.failure(RunClosed()))
        }
        let until: UInt64
        if case .sleep(let recordedUntil, let done) = recorded {
            if done { return resume(.success(())) }
            until = recordedUntil
        } else {
            switch goal {
            case .after(let duration): until = (now + duration).rawValue
            case .at(let time): until = time.rawValue
            }
        }
        let wake = { [self] in
            record([entry(.sleep(until: until, done: true), at: node)]) { resume(.success(())) }
        }
        if until <= now.rawValue { return wake() }
        if recorded == nil { record([entry(.sleep(until: until, done: false), at: node)]) {} }
        wait(
            for: .sleep, at: node, until: until,
            CodeWait(due: wake, close: { resume(.failure(RunClosed())) }))
    }

    // MARK: Messages

    @concurrent func next(
        _ request: NextRequest
    ) async throws -> (node: WorkflowCore.Node, taken: [TakenMessage]) {
        try await operation { self.startNext(request, $0) }
    }

    private func startNext(
        _ request: NextRequest,
        _ resume: @escaping (Result<(node: WorkflowCore.Node, taken: [TakenMessage]), any Error>) -> Void
    ) {
        guard let (node, recorded) = visit(.name(request.name), .next, in: request.scope) else {
            return resume(.failure(RunClosed()))
        }
        var deadline: UInt64?
        if case .next(let recordedDeadline, let taken) = recorded {
            if let taken {
                guard !taken.isEmpty || request.within != nil else {
                    stall(Self.waitedInVain(run.history.path(of: node)))
                    return resume(.failure(RunClosed()))
                }
                return resume(.success((node, taken)))
            }
            // The code may wait without a limit by now.
            deadline = request.within == nil ? nil : recordedDeadline
        } else if let within = request.within {
            deadline = (now + within).rawValue
        }
        // Taking messages and recording that is one commit (W31).
        let took = { [self] (messages: [TakenMessage]) in
            let gone = shard.settings.rules.contains(.takenWithRecord) ? messages : []
            record(
                [entry(.next(deadline: deadline, taken: messages), at: node)]
                    + gone.map { .delete(.message, id: TurnOperation.itemID($0.number)) }
            ) {}
            afterRecord { resume(.success((node, messages))) }
        }
        expireMessages(in: request.queues)
        let messages = mailbox.take(from: request.queues, upTo: request.limit, at: now.rawValue)
        if !messages.isEmpty {
            return took(messages.map(TakenMessage.init))
        }
        let timeOut = { [self] in
            record([entry(.next(deadline: deadline, taken: []), at: node)]) { resume(.success((node, []))) }
        }
        if let deadline, deadline <= now.rawValue { return timeOut() }
        if recorded == nil, deadline != nil {
            record([entry(.next(deadline: deadline, taken: nil), at: node)]) {}
        }
        wait(
            for: .message(queues: request.queues, limit: request.limit), at: node, until: deadline,
            CodeWait(due: timeOut, taken: took, close: { resume(.failure(RunClosed())) }))
    }

    static func waitedInVain(_ path: HistoryPath) -> String {
        "the history has that \"\(path)\" ran out of time, and the code waits there without a limit"
    }

    /// Gives waiting messages to the run, if it waits for such.
    func offerMessages() {
        for (ticket, wait) in run.waits.sorted(by: { $0.key < $1.key }) {
            guard case .message(let queues, let limit) = wait.goal else { continue }
            expireMessages(in: queues)
            let messages = mailbox.take(from: queues, upTo: limit, at: now.rawValue)
            if !messages.isEmpty { give(messages, to: ticket) }
        }
    }

    /// A wait of the run's code ends with messages.
    func give(_ messages: [QueuedMessage], to ticket: RunCore.Ticket) {
        guard run.endWait(ticket) else { return }
        code.waits.removeValue(forKey: ticket)?.taken?(messages.map(TakenMessage.init))
    }

    @concurrent func complete(
        _ message: TakenMessage, node: WorkflowCore.Node, index: Int, reply: [UInt8]
    ) async throws {
        let branch = RunBranch.current ?? .root
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard !self.run.isClosed, self.run.history.isOpen(node) else {
                return resume(.failure(RunClosed()))
            }
            guard self.run.history.branch(of: node) == branch else {
                return resume(.failure(MessageOfAnotherBranch(number: message.number)))
            }
            guard let completion = self.completion(of: message, at: node, index, reply) else {
                return resume(.failure(MessageAlreadyCompleted(number: message.number)))
            }
            if completion.operations.isEmpty { return resume(.success(())) }
            self.record(completion.operations) {
                completion.tell()
                resume(.success(()))
            }
        }
    }

    /// What completing a message takes: nothing on a replay; nil if the code completes it a second time.
    private func completion(
        of message: TakenMessage, at node: WorkflowCore.Node, _ index: Int, _ reply: [UInt8]
    ) -> (operations: [TurnOperation], tell: () -> Void)? {
        guard let place = completionPlace(node, index) else { return nil }
        if place.recorded != nil { return ([], {}) }
        var operations = [entry(.completion(message: message.number), at: place.node)]
        let answer = ActorReply.completed(Payload(reply))
        operations += self.answer(message.requester, .success(answer))
        return (operations, { [self] in tellWaiters(of: message.number, .success(answer)) })
    }

    /// Where the completion of a message is recorded; nil the second time that this life asks.
    func completionPlace(
        _ node: WorkflowCore.Node, _ index: Int
    ) -> (node: WorkflowCore.Node, recorded: HistoryOperation?)? {
        try? run.history.visit(.iteration(UInt64(index)), kind: .completion, in: node)
    }

    // MARK: Loops

    @concurrent func enterLoop(
        _ name: String, in scope: WorkflowCore.Node, state: [UInt8]
    ) async throws -> LoopEntrance {
        try await operation { resume in
            guard let (loop, recorded) = self.visit(.name(name), .loop, in: scope) else {
                return resume(.failure(RunClosed()))
            }
            guard case .loop(let iteration, let recordedState, let result) = recorded else {
                let first = self.run.history.enter(iteration: 0, of: loop)
                return resume(
                    .success(
                        LoopEntrance(loop: loop, scope: first, iteration: 0, state: state, result: nil)))
            }
            if let first = self.run.history.firstIterationToUndo(of: loop), first < iteration || result != nil
            {
                // From there on the code says how what it did is undone.
                return resume(.success(self.enter(loop, again: first, initially: state)))
            }
            guard let result else {
                return resume(.success(self.enter(loop, again: iteration, initially: state)))
            }
            self.run.history.skipIterations(of: loop, before: .max)
            self.pass(loop)
            resume(
                .success(
                    LoopEntrance(
                        loop: loop, scope: loop, iteration: iteration, state: recordedState, result: result)))
        }
    }

    @concurrent func nextIteration(
        of loop: WorkflowCore.Node, after iteration: UInt64, scope: WorkflowCore.Node, state: [UInt8]
    ) async throws -> WorkflowCore.Node {
        try await operation { resume in
            guard self.leave(scope, resume) else { return }
            if self.hasPassed(loop, iteration) {
                let next = self.run.history.enterAgain(iteration: iteration + 1, of: loop)
                self.showTime(at: loop)
                return resume(.success(next.scope))
            }
            guard !self.run.history.isReplayOnly(scope) else { return resume(.failure(RunClosed())) }
            self.keepStart(of: iteration, at: scope, of: loop)
            self.commit.replace(
                self.entry(.loop(iteration: iteration + 1, state: state, result: nil), at: loop))
            self.prune(loop, current: iteration + 1)
            let next = self.run.history.enter(iteration: iteration + 1, of: loop)
            // Progress rides with the next record; a loop without operations must not grow or spin unseen.
            if self.commit.operations.count < 64 { return resume(.success(next)) }
            self.record([]) { resume(.success(next)) }
        }
    }

    @concurrent func endLoop(
        _ loop: WorkflowCore.Node, iteration: UInt64, scope: WorkflowCore.Node, result: [UInt8]
    ) async throws {
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard self.leave(scope, resume) else { return }
            if self.hasPassed(loop, iteration) {
                self.pass(loop)
                return resume(.success(()))
            }
            guard !self.run.history.isReplayOnly(scope) else { return resume(.failure(RunClosed())) }
            self.keepStart(of: iteration, at: scope, of: loop)
            let done = self.entry(.loop(iteration: iteration, state: [], result: result), at: loop)
            self.prune(loop, current: iteration + 1)
            self.record([done]) { resume(.success(())) }
        }
    }

    private func enter(
        _ loop: WorkflowCore.Node, again iteration: UInt64, initially state: [UInt8]
    ) -> LoopEntrance {
        run.history.skipIterations(of: loop, before: iteration)
        let (scope, recorded) = run.history.enterAgain(iteration: iteration, of: loop)
        showTime(at: loop)
        return LoopEntrance(
            loop: loop, scope: scope, iteration: iteration, state: recorded ?? state, result: nil)
    }

    /// Whether the history is further than that iteration already.
    private func hasPassed(_ loop: WorkflowCore.Node, _ iteration: UInt64) -> Bool {
        guard case .loop(let current, _, let result) = run.history.recorded(at: loop) else { return false }
        return current > iteration || result != nil
    }

    /// Where something can be undone, an iteration may have to run once more, from the state and the time
    /// that it began with. The first one begins with what the code says.
    private func keepStart(
        of iteration: UInt64, at scope: WorkflowCore.Node, of loop: WorkflowCore.Node
    ) {
        guard iteration > 0, run.history.lastRollback(under: loop) != nil,
            let start = run.history.startOfIteration(of: loop)
        else { return }
        commit.replace(entry(start, at: scope))
    }

    /// Ends a scope, or parks the run because the history has more in it.
    func leave<Value>(
        _ scope: WorkflowCore.Node, _ resume: (Result<Value, any Error>) -> Void
    ) -> Bool {
        do {
            guard !run.isClosed, run.history.isOpen(scope) else {
                resume(.failure(RunClosed()))
                return false
            }
            try run.history.leave(scope)
            return true
        } catch {
            stall("\(error)")
            resume(.failure(RunClosed()))
            return false
        }
    }

    private func prune(_ loop: WorkflowCore.Node, current: UInt64) {
        let retained = UInt64(max(0, options.retainedIterations))
        guard current > retained else { return }
        for sequence in run.history.prune(loop, before: current - retained) {
            commit.add(.delete(.history, id: TurnOperation.itemID(sequence)))
        }
        if !code.compensations.isEmpty {
            code.compensations = code.compensations.filter { run.history.holds($0.key) }
        }
    }
}

extension TakenMessage {
    init(_ message: QueuedMessage) {
        self.init(
            number: message.number, queue: message.queue, body: message.body, requester: message.requester,
            priority: message.priority, delivery: message.delivery)
    }
}
