import CApusTraps
import DequeModule
import Synchronization

/// Cancels tasks on a dedicated thread pool. Callable from any thread.
///
/// `Task.cancel` runs cancellation handlers synchronously, and a handler in user code or Foundation may block
/// or trap. That must not happen on a shard. If all threads are busy, the pool grows up to `threadsMax`.
package final class Canceller: Sendable {
    package static let shared = Canceller()

    private struct Queue: Sendable {
        var tasks = Deque<Task<Void, Never>>()
        var idleThreads: [Parker] = []
        var threadCount: Int = 1
        var trappedCount: Int = 0
        /// The `apus_actor_thread` addresses of the threads that are cancelling a task.
        var busyThreads: Set<UInt> = []
    }

    private let queue = Mutex(Queue())
    private static let threadsMax: Int = 32
    /// The maximum number of threads that have not trapped.
    private static let liveThreadsMax: Int = min(threadsMax, max(2, ThreadBudget.shared.limit / 4))

    /// Starts the first thread, so that no cancellation depends on a new one.
    private init() { SystemThread.start(name: "apus-cancel") { [self] in run() } }

    package func cancel(_ task: Task<Void, Never>) {
        let (idle, isNew) = queue.withLock { queue -> (Parker?, Bool) in
            queue.tasks.append(task)
            if let idle = queue.idleThreads.popLast() { return (idle, false) }
            let countMax: Int = min(Self.threadsMax, Self.liveThreadsMax + queue.trappedCount)
            guard queue.threadCount < countMax else { return (nil, false) }
            queue.threadCount += 1
            return (nil, true)
        }
        idle?.unpark()
        guard isNew else { return }
        let isStarted = SystemThread.startIfPossible(name: "apus-cancel") { [self] in run() }
        if !isStarted { queue.withLock { $0.threadCount -= 1 } }
    }

    private func run() {
        guard let thread = apus_thread_register() else { return }
        let parker = Parker()
        let id = UInt(bitPattern: thread)
        while true {
            let next = queue.withLock { queue -> Task<Void, Never>? in
                let next = queue.tasks.popFirst()
                if next == nil {
                    queue.busyThreads.remove(id)
                    queue.idleThreads.append(parker)
                } else {
                    queue.busyThreads.insert(id)
                }
                return next
            }
            guard let next else {
                parker.park(micros: nil)
                continue
            }
            thread.pointee.visit = 1
            next.cancel()
            thread.pointee.visit = 0
        }
    }

    /// Returns the traps that occurred in cancellation handlers since the last call. The trapped threads
    /// never resume.
    func takeTraps() -> [Trap] {
        queue.withLock { queue in
            let trapped = queue.busyThreads.compactMap {
                UnsafeMutablePointer<apus_actor_thread>(bitPattern: $0)
            }
            .filter { apus_thread_has_trapped($0) }
            for thread in trapped { queue.busyThreads.remove(UInt(bitPattern: thread)) }
            queue.trappedCount += trapped.count
            return trapped.map { Trap(of: $0) }
        }
    }
}
