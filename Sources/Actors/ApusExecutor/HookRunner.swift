import ApusProtocol
import ApusStorage
import CApusTraps
import DequeModule
import Foundation
import Logging
import Synchronization

/// Runs a user hook that is not tied to an actor, such as `authorize`, on a dedicated thread. A trap or an
/// infinite loop then fails only one request, without blocking connections or shards. The thread exits when
/// it is idle.
///
/// Each job of an asynchronous hook runs on the same thread, with the same protection.
package final class HookRunner: Sendable {
    /// One call of the hook.
    package enum Work: Sendable {
        case synchronous(@Sendable () throws -> Void)
        case asynchronous(@Sendable () async throws -> Void)
    }

    private struct HookCall: Sendable {
        /// Identifies the caller or event. A source whose calls repeatedly trap or hang is rejected.
        var source: String?
        var work: Work
        var reply: @Sendable (ActorError?) -> Void
        /// The next job of an asynchronous hook; nil for a new call.
        var job: (UnownedJob, AsyncHookExecutor)?
    }

    /// One call of an asynchronous hook, and the executor of its task.
    private final class AsyncHookExecutor: TaskExecutor {
        private let runner: HookRunner
        private let hookCall: HookCall
        /// The timeout task and the hook's task; nil once the reply is sent.
        private let tasks = Mutex<[Task<Void, Never>]?>([])

        init(_ hookCall: HookCall, _ runner: HookRunner) {
            self.hookCall = hookCall
            self.runner = runner
        }

        func start(_ rule: @escaping @Sendable () async throws -> Void) {
            let decision = Task(executorPreference: self) { [self] in
                do {
                    try await rule()
                    finish(nil)
                } catch let error as ActorError { finish(error.publicForm) } catch {
                    finish(runner.failure, because: "failed: \(error)")
                }
            }
            let timer = Task { [self] in
                guard (try? await RunningClock.shared.sleep(for: runner.timeout)) != nil else { return }
                finish(runner.failure, because: "took longer than \(runner.timeout)")
            }
            // Storing the tasks cannot race with the hook's completion, because the hook's first job runs
            // later on this same thread.
            tasks.withLock { $0? = [timer, decision] }
        }

        func enqueue(_ job: consuming ExecutorJob) {
            var next = hookCall
            next.job = (UnownedJob(job), self)
            next.reply = { self.finish($0) }
            runner.enqueue(next)
        }

        private func finish(_ rejection: ActorError?, because problem: String? = nil) {
            guard let tasks = tasks.withLock({ $0.take() }) else { return }
            if let problem { runner.logger.error("\(runner.name) \(problem)") }
            hookCall.reply(rejection)
            tasks.first?.cancel()
            // Cancel on another thread, because cancellation handlers are user code and may block or trap.
            if problem != nil, let decision = tasks.last { Canceller.shared.cancel(decision) }
        }
    }

    private enum HookOutcome {
        case decided(ActorError?)
        /// The hook is asynchronous, and its executor sends the reply later.
        case pending
    }

    private struct State {
        /// The queued calls, at most one for each connection. The first is running.
        var queuedCalls = Deque<HookCall>()
        var completedCount: UInt64 = 0
        /// The current worker thread, or nil if none is running.
        var worker: Worker?
        /// The number of abandoned threads that have not returned, by source.
        var abandonedCounts: [String?: Int] = [:]
    }

    private final class Worker: Sendable {
        let parker = Parker()
        /// The address of the thread's `apus_actor_thread`. An abandoned thread keeps it allocated.
        let thread = Atomic<UInt>(0)

        deinit { apus_thread_free(.init(bitPattern: thread.load(ordering: .acquiring))) }

        var trap: Trap? {
            UnsafeMutablePointer<apus_actor_thread>(bitPattern: thread.load(ordering: .acquiring))
                .flatMap { apus_thread_has_trapped($0) ? Trap(of: $0) : nil }
        }
    }

    private static let abandonedPerSourceMax = 3
    private static let abandonedThreadsMax = 32
    private static let tickMicros: UInt64 = 20_000
    /// The time limit of one call, in watchdog ticks. Counting ticks avoids false timeouts if the process is
    /// paused.
    private let ticksMax: Int

    private let name: String
    private let failure: ActorError
    private let logger: Logger
    private let timeout: Duration
    private let state = Mutex(State())

    /// Creates a runner for one hook.
    /// - Parameters:
    ///   - name: The hook's name in log messages.
    ///   - failure: The error to reply with if the hook traps, times out, or throws anything but an
    ///     `ActorError`.
    ///   - timeout: The total time limit of an asynchronous hook.
    ///   - blockingLimit: How long the hook may run without suspending.
    package init(
        name: String, failure: ActorError, logger: Logger, timeout: Duration = .seconds(5),
        blockingLimit: Duration = .seconds(1)
    ) {
        ticksMax = Int(blockingLimit / .microseconds(Self.tickMicros))
        self.name = name
        self.failure = failure
        self.logger = logger
        self.timeout = timeout
        apus_traps_install()
    }

    /// Queues a call of the hook. `reply` is called once on an arbitrary thread, and receives the error or
    /// nil on success.
    package func run(_ work: Work, for source: String?, reply: @escaping @Sendable (ActorError?) -> Void) {
        enqueue(HookCall(source: source, work: work, reply: reply))
    }

    private func enqueue(_ hookCall: HookCall) {
        state.withLock { state in
            state.queuedCalls.append(hookCall)
            state.worker?.parker.unpark()
        }
        startWorkerIfNeeded()
    }

    /// Starts a worker for the queued calls, or fails them if the system cannot start its threads.
    private func startWorkerIfNeeded() {
        let rejectedCalls: Deque<HookCall> = state.withLock { state in
            guard state.worker == nil, !state.queuedCalls.isEmpty else { return [] }
            state.worker = startWorker()
            return state.worker == nil ? exchange(&state.queuedCalls, with: []) : []
        }
        for call in rejectedCalls { call.reply(.overloaded) }
    }

    /// Without a watchdog, the first thread exits, because it does not become the current worker.
    private func startWorker() -> Worker? {
        let worker = Worker()
        let isStarted: Bool = SystemThread.startIfPossible(name: "apus-hook") { self.runWorker(worker) }
        guard isStarted else { return nil }
        let isWatched: Bool = SystemThread.startIfPossible(name: "apus-hook") { self.watch(worker) }
        return isWatched ? worker : nil
    }

    private func runWorker(_ worker: Worker) {
        guard let thread = apus_thread_register() else { return }
        apus_thread_keep_reserve(thread)
        defer { apus_thread_retire(thread) }
        let exits = ExitLedger.processOwner.withLock { $0 }
        let label = strdup(name)
        defer { free(label) }
        exits?.attach(thread)
        thread.pointee.name = UnsafePointer(label)
        worker.thread.store(UInt(bitPattern: thread), ordering: .releasing)
        while let (next, abandonedCounts) = state.withLock({
            $0.worker === worker ? ($0.queuedCalls.first, $0.abandonedCounts) : nil
        }
        ) {
            guard let next else {
                worker.parker.park(micros: nil)
                continue
            }
            let mark = ExitMark(name: name, key: CollectionOfOne(next.source ?? ""))
            let endsProcess = exits?.hasReachedStrikeLimit(mark) == true
            if endsProcess { logger.error("\(name) rejects a request that repeatedly ended the process") }
            let isSourceBlocked =
                endsProcess || abandonedCounts[next.source, default: 0] >= Self.abandonedPerSourceMax
                || abandonedCounts.values.reduce(0, +) >= Self.abandonedThreadsMax
            apus_marker_begin(thread, mark)
            let verdict = isSourceBlocked ? .decided(failure) : invoke(next, on: thread)
            apus_marker_end(thread)
            let completed = state.withLock { state -> HookCall? in
                guard state.worker === worker else {
                    // The abandoned call has returned, so it no longer counts against its source.
                    let count = state.abandonedCounts[next.source, default: 0]
                    state.abandonedCounts[next.source] = count > 1 ? count - 1 : nil
                    return nil
                }
                state.completedCount += 1
                return state.queuedCalls.popFirst()
            }
            if case .decided(let rejection) = verdict { completed?.reply(rejection) }
        }
    }

    private func invoke(
        _ hookCall: HookCall, on thread: UnsafeMutablePointer<apus_actor_thread>
    ) -> HookOutcome {
        thread.pointee.visit = 1
        defer { thread.pointee.visit = 0 }
        do {
            switch (hookCall.work, hookCall.job) {
            case (.synchronous(let rule), _):
                try rule()
                return .decided(nil)
            case (.asynchronous(let rule), nil): AsyncHookExecutor(hookCall, self).start(rule)
            case (.asynchronous, let (job, decision)?):
                job.runSynchronously(on: decision.asUnownedTaskExecutor())
            }
            return .pending
        } catch let error as ActorError { return .decided(error.publicForm) } catch {
            // Format the error while traps are still contained, because its description is user code. Then
            // leave user code to log it.
            let text = "\(error)"
            thread.pointee.visit = 0
            logger.error("\(name) failed: \(text)")
            return .decided(failure)
        }
    }

    /// Monitors a worker thread. If its call traps or blocks for `ticksMax` ticks, abandons the thread and
    /// fails the call. If the thread is idle for that long, stops it.
    private func watch(_ worker: Worker) {
        let pause = Parker()
        var seen = (UInt64.max, true)
        var ticks = 0
        while true {
            pause.park(micros: Self.tickMicros)
            let trap = worker.trap
            let (isOver, hookCall) = state.withLock { state -> (Bool, HookCall?) in
                let now = (state.completedCount, state.queuedCalls.isEmpty)
                ticks = now == seen ? ticks + 1 : 0
                seen = now
                guard trap != nil || ticks >= ticksMax else { return (false, nil) }
                let hookCall = state.queuedCalls.popFirst()
                if let hookCall { state.abandonedCounts[hookCall.source, default: 0] += 1 }
                state.worker = nil
                return (true, hookCall)
            }
            guard isOver else { continue }
            if hookCall != nil { logIfAtThreadLimit() }
            startWorkerIfNeeded()
            guard let hookCall else { return worker.parker.unpark() }
            let located = trap?.symbolized()
            let loss =
                located.map(ThreadLoss.trapped) ?? .held(.microseconds(Self.tickMicros) * ticksMax)
            logger.critical("\(name) \(loss.description)")
            if let trap, trap.isFatal { ShardWatchdog.endProcess(trap.signal) }
            if trap == nil,
                let thread = UnsafePointer<apus_actor_thread>(
                    bitPattern: worker.thread.load(ordering: .acquiring))
            {
                apus_thread_yield_processor(thread)
            }
            return hookCall.reply(failure)
        }
    }

    private func logIfAtThreadLimit() {
        let count: Int = state.withLock { $0.abandonedCounts.values.reduce(0, +) }
        guard count == Self.abandonedThreadsMax else { return }
        logger.error(
            "\(name) has lost \(count) threads and now rejects all calls; fix the code and restart the node")
    }
}
