import ApusBase
import ApusStorage
import CApusTraps
import DequeModule
import Synchronization

/// The event loop of a shard. It runs on one thread at a time, so the shard's state needs no locks.
///
/// One thread *owns* the executor. While that thread runs user code, `ShardWatchdog` may *detach* it and
/// transfer ownership to a spare thread. This happens if the code traps or runs for more than about 10 ms.
/// When a detached turn returns, its thread reclaims ownership, because runtime code is still on its stack.
/// When a detached job returns, its thread becomes a spare. See `UserCode` for how traps are handled.
///
/// A thread switch costs more than a small turn, so work is processed in batches, called rounds. Other
/// threads append to a queue, and wake the owner only if the queue was empty.
///
/// `@unchecked Sendable`: locks protect `workQueue`, `spareThreads` and `detachedThreads`. The other mutable
/// state, except `watchdogState`, is written only by the owning thread outside user code (`isCurrent`).
@usableFromInline
package final class ShardExecutor: TaskExecutor, @unchecked Sendable {
    enum Work {
        case job(UnownedJob, UserCodeCall?)
        case call(@Sendable () -> Void)
        /// A detached thread has finished its turn and needs ownership back.
        case claim(OwnershipClaim)
    }

    private struct WorkQueue: Sendable {
        var work: [Work] = []
        var isStopped = false
    }

    /// The shard's event loop callbacks, which run on the owning thread.
    package struct RoundHooks {
        /// Called before each round of work.
        var begin: () -> Void
        /// Called after each round to send the accumulated records and messages.
        var flush: () -> Void
        /// Returns how long the idle thread may sleep, in microseconds; nil for no limit.
        var idleTimeoutMicros: () -> UInt64?

        package init(
            begin: @escaping () -> Void, flush: @escaping () -> Void,
            idleTimeoutMicros: @escaping () -> UInt64?
        ) {
            self.begin = begin
            self.flush = flush
            self.idleTimeoutMicros = idleTimeoutMicros
        }
    }

    enum RoundResult {
        case busy
        case idle(wait: UInt64?)
        case stopped
        /// Ownership has moved to another thread.
        case left
    }

    private let workQueue = Mutex(WorkQueue())
    private let parker = Parker()
    private var localQueue = Deque<Work>()
    /// The ownership counter: even in runtime code, odd in user code. The returning thread and the watchdog
    /// race to increment an odd value with a compare-and-swap, and the winner gets the executor.
    let ownerCounter = Atomic<UInt64>(0)
    /// The address of the owning thread's `apus_actor_thread`.
    let ownerThread = Atomic<UInt>(0)
    /// The user code that is running. Valid while `ownerCounter` is odd.
    private(set) var currentCall: UserCodeCall?
    let spareThreads: SpareThreads
    let detachedThreads = Mutex<[UInt64: DetachedThread]>([:])
    /// The number of work items started. Only the owning thread writes it.
    private let startedWorkCount = Atomic<UInt64>(0)
    private let idleFlag = Atomic<Bool>(false)
    private var roundHooks: RoundHooks?
    package private(set) var name = ""
    private(set) var watchdogHooks: WatchdogHooks?
    private var steppedTraps: SteppedTraps?
    /// Whether an executor without a thread is outside `step()`, so that its caller may inspect the shard.
    private var isBetweenSteps: Bool = false
    /// Set these four before the executor starts.
    package var overdueTasks: OverdueTasks = OverdueTasks()
    package var exits: ExitLedger?
    package var runningClock: RunningClock = .shared
    package var adoptingClock: AdoptingClock?
    /// The value of `HostSettings.pauseBaseline`, which steps read here to avoid copying the settings.
    package var pauseBaseline: UInt64 { runningClock.pauseBaseline + (adoptingClock?.adoptedMicros ?? 0) }
    /// The watchdog's last observation of this executor. Only the `ShardWatchdog` thread accesses it.
    var watchdogState = WatchedShard()
    /// The process-wide trap count when the executor was created.
    let initialTrapCount = apus_traps_count()
    /// When the shard became blocked, in microseconds of `RunningClock`; 0 if it is not blocked.
    package let blockedSince = Atomic<UInt64>(0)
    /// Randomizes the order of ready jobs in simulations; nil for FIFO order.
    private var shuffleGenerator: SplitMix64?
    /// Whether a commit is in flight, so that the thread should busy-poll before it sleeps.
    package var expectsWork = false
    private var polling = SpinWaiter(limit: .microseconds(400))
    /// Allows only one shard in the process to busy-poll, which limits the cost to one core.
    private static let isPolling = Atomic<Bool>(false)
    /// The maximum number of work items between two flushes.
    package static let itemsPerRoundMax = 512

    init(spareThreads: SpareThreads) { self.spareThreads = spareThreads }

    package convenience init() { self.init(spareThreads: SpareThreads()) }

    /// Starts the executor's thread, and registers the executor with the watchdog.
    package func start(name: String, _ roundHooks: RoundHooks, _ reports: WatchdogHooks) {
        self.roundHooks = roundHooks
        self.name = name
        self.watchdogHooks = reports
        SystemThread.start(name: name) { [self] in runThread(SpareThread(hasOwnership: true)) }
        ShardWatchdog.shared.add(self)
    }

    // MARK: Simulation

    /// Starts the executor without a thread. The caller runs each round with `step()`.
    /// - Parameters:
    ///   - seed: determines the order of ready jobs, which Swift leaves unspecified. Posted closures stay in
    ///     FIFO order, which the host relies on.
    ///   - trapHooks: enables trap containment. If nil, user code runs on the caller's thread and must not
    ///     trap.
    package func startStepped(
        seed: UInt64, _ roundHooks: RoundHooks, _ trapHooks: SteppedTraps?, _ reports: WatchdogHooks
    ) {
        self.roundHooks = roundHooks
        self.watchdogHooks = reports
        steppedTraps = trapHooks
        isBetweenSteps = true
        shuffleGenerator = SplitMix64(seed: seed)
    }

    /// Runs one round of an executor that has no thread.
    /// - Returns: whether the round received work, or work remains.
    @discardableResult
    package func step() -> Bool {
        guard roundHooks != nil else { return false }
        isBetweenSteps = false
        defer { isBetweenSteps = true }
        guard let steppedTraps else { return stepOnCurrentThread() }
        switch steppedTraps.thread.run({ [self] in stepOnCurrentThread() }) {
        case .done(let isBusy): return isBusy
        case .trapped(let trap):
            abandonTrappedCall(trap, steppedTraps)
            return true
        }
    }

    private func stepOnCurrentThread() -> Bool {
        guard let thread = apus_thread_register() else { return false }
        let outer = (thread.pointee.shard, thread.pointee.visit)
        (thread.pointee.shard, thread.pointee.visit) = (UnsafeRawPointer(identity), 0)
        defer { (thread.pointee.shard, thread.pointee.visit) = outer }
        if case .busy = runRound() { return true }
        return false
    }

    /// Whether any work is queued. Timers are not included.
    package var hasWork: Bool { !localQueue.isEmpty || workQueue.withLock { !$0.work.isEmpty } }

    /// The number of work items that the shard has accepted but not yet run. Read this on the shard.
    package var localWorkCount: Int {
        assert(isOnShard)
        return localQueue.count
    }

    /// Stops an executor that was started with `startStepped`.
    package func endStepped() { (roundHooks, watchdogHooks) = (nil, nil) }

    // MARK: Work

    private var identity: UnsafeMutableRawPointer { Unmanaged.passUnretained(self).toOpaque() }

    /// Whether the calling thread owns the executor and is not in user code.
    package var isCurrent: Bool { apus_thread_owns_shard(identity) }

    /// Whether the caller may use the shard's state. Code that uses the state asserts this.
    ///
    /// It is false in user code, including the closure of a turn, because the shard can move at any time.
    package var isOnShard: Bool { isCurrent || isBetweenSteps }

    @usableFromInline
    package func enqueue(_ job: consuming ExecutorJob) { enqueue(UnownedJob(job), of: nil) }

    /// Enqueues a job, attributed to the given user code, or to the runtime if that is nil.
    package func enqueue(_ job: UnownedJob, of userCode: (any UserCode)?) {
        let work = Work.job(job, userCode.map { UserCodeCall(userCode: $0) })
        let entry = enterRuntime()
        guard entry.ownsExecutor else { return post(work) }
        localQueue.append(work)
        leaveRuntime(entry)
    }

    /// Enqueues a closure to run on the shard. Callable from any thread.
    package func post(_ body: @escaping @Sendable () -> Void) {
        let entry = enterRuntime()
        guard entry.ownsExecutor else { return post(.call(body)) }
        localQueue.append(.call(body))
        leaveRuntime(entry)
    }

    /// Enqueues a closure to run after the current round has been flushed.
    package func postToNextRound(_ body: @escaping @Sendable () -> Void) { post(.call(body)) }

    /// Runs a closure directly after the current work item, while its data is still in the CPU cache. Call
    /// this on the shard.
    package func performNext(_ body: @escaping @Sendable () -> Void) {
        assert(isOnShard)
        localQueue.prepend(.call(body))
    }

    /// Runs a closure immediately if the calling thread owns the executor, and enqueues it otherwise.
    package func perform(_ body: @escaping @Sendable () -> Void) {
        let entry = enterRuntime()
        guard entry.ownsExecutor else { return post(.call(body)) }
        body()
        leaveRuntime(entry)
    }

    /// A counter that increases with each work item.
    var progress: UInt64 { startedWorkCount.load(ordering: .relaxed) }
    /// Whether the owning thread is idle.
    var isWaiting: Bool { idleFlag.load(ordering: .relaxed) }
    var isStopped: Bool { workQueue.withLock { $0.isStopped } }

    /// Wakes the thread so that it recomputes its deadline.
    package func wakeUp() { parker.unpark() }

    /// Stops the threads once the queued work is done.
    package func stop() {
        workQueue.withLock { $0.isStopped = true }
        parker.unpark()
        spareThreads.stop()
    }

    func post(_ work: Work) {
        let wasEmpty = workQueue.withLock { workQueue in
            workQueue.work.append(work)
            return workQueue.work.count == 1
        }
        guard wasEmpty else { return }
        parker.unpark()
        // User code is running and might block this work, so have the watchdog check soon.
        if ownerCounter.load(ordering: .relaxed) & 1 == 1 { ShardWatchdog.shared.wakeEarly() }
    }

    // MARK: Ownership

    /// The result of `enterRuntime`, which must be passed to `leaveRuntime`.
    package struct Entry {
        /// Whether the calling thread may access the shard's state.
        package var ownsExecutor: Bool
        /// The user code that called into the runtime, if any.
        var caller: UserCodeCall?
    }

    /// Switches from user code to runtime code, where the watchdog cannot detach the thread. The result's
    /// `ownsExecutor` is false if the calling thread does not own the executor.
    package func enterRuntime() -> Entry {
        guard let thread = apus_thread_current(), thread.pointee.shard == UnsafeRawPointer(identity) else {
            return Entry(ownsExecutor: false)
        }
        let number = thread.pointee.visit
        if number == 0 { return Entry(ownsExecutor: true) }
        guard
            ownerCounter.compareExchange(expected: number, desired: number &+ 1, ordering: .acquiring)
                .exchanged
        else { return Entry(ownsExecutor: false) }
        thread.pointee.visit = 0
        return Entry(ownsExecutor: true, caller: currentCall)
    }

    /// Switches back to the user code that called `enterRuntime`, if any.
    package func leaveRuntime(_ entry: Entry) { if let caller = entry.caller { beginUserCode(caller) } }

    /// Runs synchronous user code with trap containment. The shard may continue on another thread meanwhile,
    /// so any state that the caller read earlier may be stale on return. After a trap, this method never
    /// returns.
    @inlinable
    package func runContained<Value>(_ userCode: any UserCode, _ body: () throws -> Value) rethrows -> Value {
        beginTurn(of: userCode)
        defer { reclaimOwnership() }
        return try body()
    }

    /// Like `runContained`, for the start of a step's body. If the attempt was abandoned meanwhile, the
    /// thread has the lowest priority and does not regain the executor. The caller must then return at once.
    @inlinable
    package func runFirstJob<Value>(
        of userCode: any UserCode, _ body: () -> Value
    ) -> (Value, ownsExecutor: Bool) {
        beginTurn(of: userCode)
        return (body(), reclaimOwnership(unlessAbandoned: true))
    }

    /// Names the user code of the calling thread, which is in the call `number`.
    func describeCall(_ number: UInt64) -> String? {
        detachedThreads.withLock { $0[number]?.place ?? currentCall?.description }
    }

    @usableFromInline
    func beginTurn(of userCode: any UserCode) {
        beginUserCode(UserCodeCall(userCode: userCode, isTurn: true))
    }

    private func beginUserCode(_ visit: UserCodeCall) {
        assert(isOnShard)
        guard let thread = apus_thread_current() else { return }
        self.currentCall = visit
        apus_marker_begin(thread, visit.userCode.exitMark)
        let number = ownerCounter.load(ordering: .relaxed) &+ 1
        thread.pointee.visit = number
        ownerCounter.store(number, ordering: .releasing)
    }

    /// Marks the end of user code.
    /// - Returns: whether the thread still owns the executor.
    private func endUserCode() -> Bool {
        guard let thread = apus_thread_current() else { return true }
        apus_marker_end(thread)
        let number = thread.pointee.visit
        let isStillOwner = ownerCounter.compareExchange(
            expected: number, desired: number &+ 1, ordering: .acquiring
        )
        .exchanged
        if isStillOwner {
            thread.pointee.visit = 0
        } else {
            // The watchdog holds this lock until it has retained the user code, which the caller may release.
            detachedThreads.withLock { _ in }
        }
        return isStillOwner
    }

    @discardableResult @usableFromInline
    func reclaimOwnership(unlessAbandoned: Bool = false) -> Bool {
        guard !endUserCode(), let thread = apus_thread_current() else { return true }
        let claim = OwnershipClaim(visit: thread.pointee.visit)
        // The wait behind other actors' work must not count toward this turn's time limit.
        let wasAbandoned = detachedThreads.withLock { threads in
            threads[claim.callNumber]?.hasReturned = true
            return threads[claim.callNumber]?.wasAbandoned == true
        }
        if unlessAbandoned, wasAbandoned { return false }
        post(.claim(claim))
        // Blocks forever if the code was abandoned meanwhile, so that its late result has no effect.
        claim.parker.park(micros: nil)
        thread.pointee.visit = 0
        ownerThread.store(UInt(bitPattern: thread), ordering: .releasing)
        return true
    }

    /// Passes ownership to the claiming thread. Returns false if that thread's code has been abandoned.
    private func grant(_ claim: OwnershipClaim) -> Bool {
        let detached = detachedThreads.withLock { detachedThreads in
            detachedThreads[claim.callNumber].flatMap {
                $0.wasAbandoned ? nil : detachedThreads.removeValue(forKey: claim.callNumber)
            }
        }
        guard detached != nil else { return false }
        claim.parker.unpark()
        return true
    }

    // MARK: Threads

    /// The body of each shard thread: waits for ownership, runs rounds until it loses it, and repeats.
    func runThread(_ spare: SpareThread) {
        guard let thread = apus_thread_register() else { return }
        apus_thread_keep_reserve(thread)
        thread.pointee.read_clock = ReadClock.current.address
        exits?.attach(thread)
        while spareThreads.waitForOwnership(spare) {
            thread.pointee.shard = UnsafeRawPointer(identity)
            ownerThread.store(UInt(bitPattern: thread), ordering: .releasing)
            guard runRounds() else {
                // The owner is the one thread of a shard that the `ThreadBudget` does not count.
                apus_thread_retire(thread)
                return
            }
            thread.pointee.shard = nil
            let detached = detachedThreads.withLock { $0.removeValue(forKey: thread.pointee.visit) }
            thread.pointee.visit = 0
            // A lowered priority cannot be raised again, so the thread exits instead of becoming a spare.
            if detached?.wasAbandoned ?? false { break }
        }
        apus_thread_retire(thread)
        spareThreads.didEnd(thread)
    }

    /// Runs rounds until the thread loses ownership (returns true) or the executor is stopped (returns
    /// false).
    private func runRounds() -> Bool {
        while true {
            switch runRound() {
            case .busy: continue
            case .stopped: return false
            case .left: return true
            case .idle(let wait):
                idleFlag.store(true, ordering: .relaxed)
                if expectsWork, wait != 0 { poll() }
                parker.park(micros: wait)
                idleFlag.store(false, ordering: .relaxed)
                // User code can exhaust the memory within the watchdog's idle interval.
                ShardWatchdog.shared.wakeEarly()
            }
        }
    }

    private func poll() {
        expectsWork = false
        guard !Self.isPolling.exchange(true, ordering: .relaxed) else { return }
        polling.wait { hasWork }
        Self.isPolling.store(false, ordering: .relaxed)
    }

    /// Runs up to `itemsPerRoundMax` queued work items, and then flushes their output.
    private func runRound() -> RoundResult {
        guard let roundHooks else { return .stopped }
        let (hasArrived, isStopped) = workQueue.withLock { workQueue in
            defer { workQueue.work.removeAll(keepingCapacity: true) }
            localQueue.append(contentsOf: workQueue.work)
            return (!workQueue.work.isEmpty, workQueue.isStopped)
        }
        roundHooks.begin()
        var done = 0
        while done < Self.itemsPerRoundMax, let work = nextWork() {
            guard run(work) else { return .left }
            done += 1
        }
        roundHooks.flush()
        if !localQueue.isEmpty || hasArrived { return .busy }
        return isStopped ? .stopped : .idle(wait: roundHooks.idleTimeoutMicros())
    }

    private func nextWork() -> Work? {
        guard shuffleGenerator != nil, localQueue.count > 1 else { return localQueue.popFirst() }
        let index = Int((shuffleGenerator?.next() ?? 0) % UInt64(localQueue.count))
        if case .job = localQueue[index] { return localQueue.remove(at: index) }
        let first = localQueue.firstIndex { if case .job = $0 { false } else { true } }
        return localQueue.remove(at: first ?? index)
    }

    /// Runs `body` as user code.
    /// - Returns: whether the thread still owns the executor.
    private func run(_ visit: UserCodeCall, _ body: () -> Void) -> Bool {
        beginUserCode(visit)
        body()
        return endUserCode()
    }

    /// Runs one work item, and returns whether the thread still owns the executor.
    private func run(_ work: Work) -> Bool {
        startedWorkCount.store(startedWorkCount.load(ordering: .relaxed) &+ 1, ordering: .relaxed)
        switch work {
        case .job(let job, let visit?):
            // Retain the user code and its actor, because finishing the task could release their last
            // references.
            let (actor, other) = visit.retainOwners()
            defer { actor.release() }
            let isStillOwner = run(visit) { job.runSynchronously(on: visit.userCode.asUnownedTaskExecutor()) }
            guard let other else { return isStillOwner }
            guard isStillOwner else {
                other.release()
                return false
            }
            // Release the object with trap containment, because this may run deinitializers of user types.
            return run(UserCodeCall(userCode: visit.userCode.blamedActor)) { other.release() }
        case .job(let job, nil): job.runSynchronously(on: asUnownedTaskExecutor())
        case .call(let body):
            body()
            // `runFirstJob` can return without ownership.
            return apus_thread_current()?.pointee.visit ?? 0 == 0
        case .claim(let claim): return !grant(claim)
        }
        return true
    }
}
