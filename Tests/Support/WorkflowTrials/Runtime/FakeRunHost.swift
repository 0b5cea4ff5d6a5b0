import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

@testable import ApusActorData
@testable import ApusExecutor
@testable import ApusRuntime
@testable import enum ApusRuntime.Release

/// Hosts a run without a shard. The test runs its tasks, commits its records and advances time.
///
/// `@unchecked Sendable`: its executor has no thread, so everything happens on the test's thread.
final class FakeRunHost: RunHost, @unchecked Sendable {
    /// The underlying host, which provides the actor's parts, clock and storage.
    let base: FakeHost
    let effects: EffectLog
    let executor = ShardExecutor()
    let options = ActorOptions()
    var commit: ActorCommit
    var calls = OpenSet<OpenCall>()
    var defersSteps = false
    private(set) var events: [String] = []
    private(set) var postedMessages: [ActorMessage] = []
    private let state: RunState
    private var committedRun: RunRecord
    private var uncommittedCount = 0

    convenience init(_ script: @escaping LabActor.Script) throws {
        let effects = EffectLog()
        self.init(try FakeHost(Lab(effects, script)), effects, record: nil)
        run.start()
        runTasks()
    }

    private init(_ base: FakeHost, _ effects: EffectLog, record: RunRecord?) {
        self.base = base
        self.effects = effects
        base.settings.steppedSeed = 1
        // The shared clock counts the pauses of the test process, which must not shift a step's timeout.
        executor.runningClock = RunningClock { 1 }
        var core = RunCore(startedAt: base.now)
        if let record { core = RunCore(record, wake: .atOnce) }
        committedRun = core.record
        commit = ActorCommit(creating: core.record)
        state = RunState(core, input: nil)
        executor.startStepped(
            seed: 1, ShardExecutor.RoundHooks(begin: {}, flush: {}, idleTimeoutMicros: { nil }), nil,
            WatchdogHooks(blockedWarningMicros: .max, warn: { _ in }, whenCommitted: { $0(true) }))
    }

    var run: ActorRun { ActorRun(state, in: self) }
    var status: String { run.record.status.name }

    /// Returns a new host that restores the run from the records committed so far.
    func reactivated() throws -> FakeRunHost {
        let next = FakeRunHost(try base.reactivated(), effects, record: committedRun)
        try next.run.loadHistory()
        next.run.wake(hasStalledHere: false) {}
        next.settle()
        return next
    }

    /// Runs the workflow's tasks until all of them wait, for example for a commit or a timer.
    func runTasks() { while executor.step() {} }

    func commitOnce() {
        uncommittedCount = 0
        committedRun = run.record
        base.commit()
        runTasks()
    }

    func settle() {
        runTasks()
        repeat { commitOnce() } while uncommittedCount > 0
    }

    func advance(by duration: Duration) {
        base.now = base.now + duration
        fireTimer()
        settle()
    }

    private func fireTimer() {
        run.timeOutSteps(at: now)
        _ = run.endDueWaits(at: now)
        run.settle()
    }

    /// Queues a message as if another actor had sent it.
    func deliver(_ body: String, to queue: String) throws {
        let delivery = MessageDelivery(delayMicros: 0, priority: 0, deduplicationKey: nil)
        _ = try queues.intake.receive(
            Array(body.utf8), to: queue, delivery, position: { .wake(at: nil) }, self)
        settle()
    }

    /// Performs a management command, and returns the detail of its outcome.
    func command(_ perform: (RunCommands) throws -> RunCommandResult) rethrows -> String {
        var outcome = ""
        let request = RunCommands.Request(
            steering: Steering(.resume, by: "ada").with(options: [], repeating: ["*"]), claimActor: { _ in },
            recordCommand: { detail in RunChange { outcome = detail } })
        if case .unchanged(let reason) = try perform(run.commands(request)) { return reason }
        run.settle()
        settle()
        return outcome
    }

    // MARK: RunHost

    let isCodeUnchanged: Bool = false
    let hasAbandonedCode: Bool = false
    let mayHaveSubAgents: Bool = false
    let isBeingDestroyed: Bool = false
    var queues: QueuePart { base.parts.queues }
    var streams: StreamPart { base.parts.streams }
    var traces: TracePart { base.parts.traces }
    var blobs: BlobPart { base.parts.blobs }
    var isAwake: Bool { true }
    var claims: StepClaims? { nil }
    var isInTurn: Bool { false }
    var defersEvents: Bool { false }
    var pausedSince: Timestamp? { nil }
    var nextScheduleTime: Timestamp? { nil }
    var durability: (wake: WakeTime, isCommitted: Bool) { (.interrupted, uncommittedCount == 0) }
    var blamedActor: any UserCode { self }

    func runName(_ lineage: RunLineage) -> [UInt8] { [UInt8(lineage.restartCount)] }
    func storedHistory() throws -> [HistoryEntry] {
        try base.fakeStorage.items(in: .history).map { try HistoryEntry.decode($0.body) }
    }
    func admitDestruction(by operation: WorkflowCore.Node?, at site: TurnSite) {}
    func random() -> Double { 0 }
    func perform(_ use: BlobRequest, at address: ActorAddress?, _ done: @escaping BlobService.Reply) {
        done(.failure(.stopping))
    }
    func whenOutsideTurn(_ body: @escaping () -> Void) { body() }
    func afterDeferredWork(_ body: @escaping () -> Void) { body() }
    func armTimer() {}
    func settleRun() { run.settle() }
    func turnWillBegin() { run.turnWillBegin() }
    var execution: any ExecutionControl { run.execution }
    func recordWake(isLeaving: Bool, _ then: @escaping () -> Void) { record([], then) }
    func recordPendingIfUnsafe() {}
    func enqueue(_ job: consuming ExecutorJob) { executor.enqueue(UnownedJob(job), of: self) }
    func describe(isTurn: Bool) -> String { "the run" }
    func blockingTimeLimit(isTurn: Bool) -> Duration? { nil }
    func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) { events.append("lost") }

    func report(_ event: RunEvent) {
        // Ignore this event, which only reports metrics.
        if case .attemptEnded = event { return }
        events.append(String("\(event)".prefix { $0 != "(" }))
        if case .catchUpReady = event { fireTimer() }
    }

    func record(_ operations: [TurnOperation], noting entry: HistoryEntry?, _ release: Release) {
        let all = commit.operations + operations + (entry.map { [TurnOperation($0)] } ?? [])
        commit.removeAll()
        uncommittedCount += 1
        base.record(all, release.perform)
    }

    func post(_ message: ActorMessage) -> (message: SentMessage, operation: TurnOperation) {
        postedMessages.append(message)
        return (
            SentMessage(target: "\(message.target)", partition: 0, number: UInt64(postedMessages.count)),
            .wake(at: nil)
        )
    }

    func sendRequest(
        _ request: ActorRequest, _ done: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) {
        done(.failure(.stopping))
    }
}

/// Implements the host protocols that `ActorParts` requires, mostly by forwarding to `base`.
extension FakeRunHost {
    var address: ActorAddress { base.address }
    var id: ActorID { base.id }
    var kind: any ActorKindDefinition { base.kind }
    var settings: HostSettings { base.settings }
    var logger: Logger { base.logger }
    var now: Timestamp { base.now }
    var admission: RecordAdmission { base.admission }
    var isActive: Bool { true }
    var storage: any ActorStorage { base.storage }
    var jobs: [JobRecord] { [] }
    var pendingByteCount: Int { commit.byteCount }
    var instance: any ActorInstance { base.instance }
    var turns: TurnRunner { base.turns }
    var logPosition: LogPosition { base.logPosition }
    var overflowTarget: ActorAddress? { nil }
    var rejectsMessages: Bool { hasRunEnded }
    var hasRunEnded: Bool { run.record.status.hasEnded }
    var hasRunFailed: Bool { run.status == .failed }
    var isParked: Bool { false }
    var isQuarantined: Bool { false }
    var waiterCount: Int { 0 }

    func record(_ operations: [TurnOperation], _ then: @escaping () -> Void) {
        record(operations, noting: nil, .call(then))
    }
    func record(_ turn: RecordableTurn, also extra: [TurnOperation], _ then: @escaping () -> Void) {
        record(turn.operations + extra, then)
    }
    func addToCommit(_ operations: [TurnOperation]) { commit.add(operations) }
    func whenCommitted(_ then: @escaping () -> Void) { record([], then) }
    func afterRecordsAreApplied(_ then: @escaping () -> Void) {}
    func replyToRead(_ request: ShardRequest, with result: Result<ActorReply, ActorError>) {
        request.reply(result)
    }
    func touch() {}
    func deadlinesChanged() {}
    func scheduleNextRound(_ body: @escaping () -> Void) { base.scheduleNextRound(body) }
    func increment(_ counter: WritableKeyPath<HostCounters, UInt64>, by amount: UInt64) {
        base.increment(counter, by: amount)
    }
    func runUserCode<Value>(_ place: TurnSite, _ body: () throws -> Value) rethrows -> Value { try body() }
    func didAcceptInput(of request: ShardRequest) {}
    func checkRoom(for messages: [ActorMessage]) throws(ActorError) { try base.checkRoom(for: messages) }
    func isRunWaiting(on queue: String) -> Bool { run.isWaiting(on: queue) }
    func deliverDirectly(_ message: QueuedMessage, _ then: @escaping () -> Void) {
        run.deliverDirectly(message, then)
    }
    func messagesArrived() { run.messagesArrived() }
    func wait(for message: UInt64, _ timeoutMillis: UInt64?, _ request: ShardRequest) {
        base.wait(for: message, timeoutMillis, request)
    }
    func notifyWaiters(of message: UInt64, _ result: Result<ActorReply, ActorError>) {
        base.notifyWaiters(of: message, result)
    }
}

extension FakeRunHost {
    var replayCheck: ReplayFindings.Reporter? { nil }
}
