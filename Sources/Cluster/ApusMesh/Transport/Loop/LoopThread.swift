import ApusStorage
import CApusLibUV
import Foundation
import Synchronization

/// The thread of an `EventLoop`. It runs jobs between libuv's polls, and wakes up when another thread submits
/// a job. It sleeps outside libuv, so that another thread can own the idle loop for a moment (R29).
///
/// `@unchecked Sendable`: a lock protects `workQueue`, and `uv_async_send` is thread-safe. Only the thread
/// that has locked `ownership` accesses libuv and the other mutable state (see `isCurrent`).
package final class LoopThread: @unchecked Sendable {
    private enum Work {
        case job(UnownedJob)
        case call(@Sendable () -> Void)
    }

    private struct WorkQueue {
        var work: [Work] = []
        var isEnding = false
    }

    let loop: UnsafeMutablePointer<uv_loop_t>
    private var startedAt: UInt64 = 0
    /// Chooses which address of each host name to dial next. Accessed only on this thread.
    var addressRotation = AddressRotation()
    /// Set before the thread starts.
    private(set) var resolver: HostResolver?
    private let wakeUpHandle: UnsafeMutablePointer<uv_async_t>
    private let prepareHandle: UnsafeMutablePointer<uv_prepare_t>
    private let checkHandle: UnsafeMutablePointer<uv_check_t>
    private let idleHandle: UnsafeMutablePointer<uv_idle_t>
    private let name: String
    private let onExit: @Sendable (CInt) -> Void
    private let workQueue = Mutex(WorkQueue())
    /// The lock of the loop. Its value is the loop time at which the poll of this thread times out.
    private let ownership: Mutex<UInt64> = Mutex(0)
    /// The thread that has locked `ownership`, or 0.
    private let threadID = Atomic<UInt>(0)
    private weak var owner: EventLoop?
    private var work: [Work] = []
    private var endOfRoundWork: [Work] = []
    /// A spare empty array. It is swapped with a work list before that list's jobs run, so that no new array
    /// needs to be allocated.
    private var reusableBuffer: [Work] = []
    /// The maximum number of job rounds between polls, so that jobs that enqueue more jobs cannot starve I/O.
    private static let roundsMax = 16
    #if os(Linux)
    /// Before libuv 1.44, `uv_backend_timeout` ignores sockets that epoll does not watch yet.
    private static let runMode: uv_run_mode = uv_version() >= 0x01_2C_00 ? UV_RUN_NOWAIT : UV_RUN_DEFAULT
    #else
    /// Not every system can poll a kqueue, so the thread sleeps in libuv and never releases the loop.
    private static let runMode: uv_run_mode = UV_RUN_DEFAULT
    #endif

    init(name: String, whenEnded: @escaping @Sendable (CInt) -> Void) {
        self.name = name
        self.onExit = whenEnded
        loop = .allocate(capacity: 1)
        wakeUpHandle = .allocate(capacity: 1)
        prepareHandle = .allocate(capacity: 1)
        checkHandle = .allocate(capacity: 1)
        idleHandle = .allocate(capacity: 1)
    }

    /// The milliseconds from the start of the loop to its last poll.
    var elapsedMillis: UInt64 { uv_now(loop) - startedAt }

    deinit {
        loop.deallocate()
        wakeUpHandle.deallocate()
        prepareHandle.deallocate()
        checkHandle.deallocate()
        idleHandle.deallocate()
    }

    /// Creates the libuv loop and starts the thread, which retains this object. `owner` is held weakly, so
    /// that it can be deallocated and stop the thread when no actor uses it.
    func start(for owner: EventLoop) {
        self.owner = owner
        resolver = HostResolver(on: owner)
        let result = uv_loop_init(loop)
        // The mesh cannot run without a loop. Trapping at startup loses no acknowledged data.
        precondition(result == 0, "cannot create a libuv loop: \(UVError(result))")
        startedAt = uv_now(loop)
        // Any thread may write to a reset connection, which must fail instead of killing the process.
        // SwiftNIO ignores the signal in the same way on Linux.
        signal(SIGPIPE, SIG_IGN)
        let me = Unmanaged.passUnretained(self).toOpaque()
        uv_async_init(loop, wakeUpHandle) { LoopThread.fromContext($0?.pointee.data)?.collectQueuedWork() }
        uv_prepare_init(loop, prepareHandle)
        uv_check_init(loop, checkHandle)
        uv_idle_init(loop, idleHandle)
        wakeUpHandle.pointee.data = me
        prepareHandle.pointee.data = me
        checkHandle.pointee.data = me
        uv_prepare_start(prepareHandle) { LoopThread.fromContext($0?.pointee.data)?.drain() }
        uv_check_start(checkHandle) { LoopThread.fromContext($0?.pointee.data)?.drain() }
        Thread.detach(named: name) { [self] in run() }
    }

    private static func fromContext(_ data: UnsafeMutableRawPointer?) -> LoopThread? {
        data.map { Unmanaged<LoopThread>.fromOpaque($0).takeUnretainedValue() }
    }

    private func run() {
        var events: pollfd = pollfd(fd: uv_backend_fd(loop), events: Int16(POLLIN), revents: 0)
        var isAlive: Bool = true
        while isAlive {
            let timeoutMillis: CInt = ownership.withLock { wakeTime in
                let next = runAsOwner { isAlive = uv_run(loop, Self.runMode) != 0 }
                wakeTime = next.wakeTime
                return next.timeoutMillis
            }
            if timeoutMillis != 0 { poll(&events, 1, timeoutMillis) }
        }
        onExit(uv_loop_close(loop))
    }

    /// Runs `body` and the pending jobs, and returns when libuv must run next. Lock `ownership` first.
    private func runAsOwner(_ body: () -> Void) -> (timeoutMillis: CInt, wakeTime: UInt64) {
        threadID.store(Self.currentThread, ordering: .relaxed)
        defer { threadID.store(0, ordering: .relaxed) }
        body()
        drain()
        uv_update_time(loop)
        let timeout: CInt = uv_backend_timeout(loop)
        return (timeout, timeout < 0 ? .max : uv_now(loop) + UInt64(timeout))
    }

    var isCurrent: Bool { threadID.load(ordering: .relaxed) == Self.currentThread }

    private static var currentThread: UInt {
        #if os(Linux)
        pthread_self()
        #else
        UInt(bitPattern: pthread_self())
        #endif
    }

    // MARK: Jobs

    func enqueue(_ job: UnownedJob) { enqueue(.job(job)) }

    /// Runs `body` on this thread, after the work that is already queued.
    func post(_ body: @escaping @Sendable () -> Void) { enqueue(.call(body)) }

    /// Like `post`, but if the loop is idle, the calling thread runs `body` and the work that it causes.
    func perform(_ body: @escaping @Sendable () -> Void) {
        let isIdle: Bool = threadID.load(ordering: .relaxed) == 0 && workQueue.withLock { $0.work.isEmpty }
        guard isIdle else { return post(body) }
        let mustWake: Bool? = ownership.withLockIfAvailable { wakeTime in
            work.append(.call(body))
            return runAsOwner { uv_update_time(loop) }.wakeTime < wakeTime
        }
        guard let mustWake else { return post(body) }
        if mustWake { uv_async_send(wakeUpHandle) }
    }

    private func enqueue(_ new: Work) {
        if isCurrent { return work.append(new) }
        let mustWake = workQueue.withLock { workQueue in
            workQueue.work.append(new)
            return workQueue.work.count == 1
        }
        if mustWake { uv_async_send(wakeUpHandle) }
    }

    /// Stops the loop. Called when its `EventLoop` is deallocated.
    func stop() {
        workQueue.withLock { $0.isEnding = true }
        uv_async_send(wakeUpHandle)
    }

    /// Collects all work that other threads have queued. One call must collect everything, because libuv
    /// coalesces wake-ups.
    private func collectQueuedWork() {
        let isEnding = workQueue.withLock { workQueue in
            work.append(contentsOf: workQueue.work)
            workQueue.work.removeAll(keepingCapacity: true)
            return workQueue.isEnding
        }
        guard isEnding, uv_is_closing(apus_handle(wakeUpHandle)) == 0 else { return }
        for handle in [
            apus_handle(wakeUpHandle), apus_handle(prepareHandle), apus_handle(checkHandle),
            apus_handle(idleHandle),
        ] {
            uv_close(handle, nil)
        }
    }

    /// Runs the pending jobs, and then the work that they deferred with `atEndOfRound` (such as socket
    /// writes). Called before and after each libuv poll.
    private func drain() {
        guard !work.isEmpty || !endOfRoundWork.isEmpty, let owner else { return }
        let executor = owner.asUnownedSerialExecutor()
        var rounds = 0
        while rounds < Self.roundsMax, !work.isEmpty || !endOfRoundWork.isEmpty {
            run(take(&work), on: executor)
            if work.isEmpty { run(take(&endOfRoundWork), on: executor) }
            rounds += 1
        }
        run(take(&endOfRoundWork), on: executor)
        if work.isEmpty { uv_idle_stop(idleHandle) } else { uv_idle_start(idleHandle) { _ in } }
    }

    private func take(_ list: inout [Work]) -> [Work] {
        list.isEmpty ? [] : exchange(&list, with: exchange(&reusableBuffer, with: []))
    }

    private func run(_ pieces: consuming [Work], on executor: UnownedSerialExecutor) {
        guard !pieces.isEmpty else { return }
        for index in pieces.indices {
            switch pieces[index] {
            case .job(let job): job.runSynchronously(on: executor)
            case .call(let body): body()
            }
        }
        pieces.removeAll(keepingCapacity: true)
        reusableBuffer = pieces
    }

    /// Runs `body` after the jobs of the current round. Must be called on this thread.
    package func atEndOfRound(_ body: @escaping @Sendable () -> Void) { endOfRoundWork.append(.call(body)) }
}
