import ApusExecutor
import ApusStorage
import DequeModule
import Synchronization

/// The threads that perform all blocking reads of the runtime, and those of the store (D244).
/// They start on demand and exit when idle.
///
/// Jobs start in the order of their arrival. Each caller on a shard has at most one job for each partition,
/// and the store adds a few for each round that reads from the disk. All other callers use a `ReaderQuota`.
final class ReaderPool: Sendable {
    typealias Job = @Sendable () -> Void

    private struct State {
        var jobs: Deque<Job> = []
        /// The waiting threads. The last one gets the next job, so that the others can time out.
        var idleThreads: [Parker] = []
        var threadCount: Int = 0
    }

    private enum Assignment {
        case idleThread(Parker)
        case newThread
        case queued
    }

    private enum NextStep {
        case run(Job)
        case wait
        case exit
    }

    static let shared: ReaderPool = ReaderPool(budget: .shared, memoryBytes: ProcessMemory().limitBytes)

    /// A network volume needs about this many concurrent reads to reach its rate of operations.
    private static let readsInFlightMax: Int = 32
    /// The memory limit that justifies one reader, which holds a stack and one stored value.
    private static let memoryBytesPerThread: Int = 8 << 20

    let threadsMax: Int
    private let budget: ThreadBudget
    private let idleMicrosMax: UInt64
    private let state: Mutex<State> = Mutex(State())

    /// Creates a pool that leaves most of `budget` to the shards whose threads are blocked by user code.
    init(budget: ThreadBudget, memoryBytes: Int, idleMicrosMax: UInt64 = 10_000_000) {
        self.budget = budget
        self.idleMicrosMax = idleMicrosMax
        let affordable = min(budget.limit / 4, memoryBytes / Self.memoryBytesPerThread)
        threadsMax = max(1, min(Self.readsInFlightMax, affordable))
    }

    var threadCount: Int { state.withLock { $0.threadCount } }

    /// Runs `job` on a reader. If the pool has no thread and cannot start one, the caller runs the job.
    func run(_ job: @escaping Job) {
        let assignment: Assignment = state.withLock { state in
            state.jobs.append(job)
            if let parker = state.idleThreads.popLast() { return .idleThread(parker) }
            guard state.threadCount < threadsMax else { return .queued }
            state.threadCount += 1
            return .newThread
        }
        switch assignment {
        case .idleThread(let parker): parker.unpark()
        case .newThread: startThread()
        case .queued: break
        }
    }

    /// Queues `job` only if other jobs are waiting for a reader, and returns whether it did.
    func queueIfContended(_ job: @escaping Job) -> Bool {
        state.withLock { state in
            guard !state.jobs.isEmpty, state.idleThreads.isEmpty else { return false }
            state.jobs.append(job)
            return true
        }
    }

    private func startThread() {
        let isStarted = budget.startThread(name: "apus-reader", mayExceedLimit: false) { [self] in
            runJobs()
            budget.release()
        }
        guard !isStarted else { return }
        let strandedJobs: Deque<Job> = state.withLock { state in
            state.threadCount -= 1
            return state.threadCount == 0 ? exchange(&state.jobs, with: []) : []
        }
        for job in strandedJobs { job() }
    }

    private func runJobs() {
        let parker = Parker()
        while true {
            switch nextStep(of: parker) {
            case .run(let job): job()
            case .wait: parker.park(micros: idleMicrosMax)
            case .exit: return
            }
        }
    }

    private func nextStep(of parker: Parker) -> NextStep {
        state.withLock { state in
            // `run` removes a thread from the list before it wakes the thread.
            let hasTimedOut = state.idleThreads.contains { $0 === parker }
            if hasTimedOut { state.idleThreads.removeAll { $0 === parker } }
            if let job = state.jobs.popFirst() { return .run(job) }
            if hasTimedOut {
                state.threadCount -= 1
                return .exit
            }
            state.idleThreads.append(parker)
            return .wait
        }
    }
}

extension ParallelWork {
    /// Uses at most half of the process's readers, which leaves the others to load actors.
    package static var readers: ParallelWork {
        ParallelWork(threadCount: ReaderPool.shared.threadsMax / 2) { ReaderPool.shared.run($0) }
    }
}
