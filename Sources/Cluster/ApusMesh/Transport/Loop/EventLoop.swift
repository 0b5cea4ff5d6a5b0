import CApusLibUV

/// A thread that runs a libuv loop and serves as a serial executor for Swift actors.
///
/// The loop's callbacks and its actors call each other synchronously with `assumeIsolated`. Never run
/// blocking code here, such as SQLite or user code (D35). The thread stops when this object is deallocated.
package final class EventLoop: SerialExecutor, Sendable {
    package let thread: LoopThread

    /// Starts the thread. `top -H` shows the first 15 bytes of `name`.
    package convenience init(name: String = "mesh") { self.init(name: name) { _ in } }

    /// Starts the thread. Just before the thread exits, it calls `whenEnded` with the result of
    /// `uv_loop_close`, which is zero if every handle was closed.
    init(name: String, whenEnded: @escaping @Sendable (CInt) -> Void) {
        thread = LoopThread(name: name, whenEnded: whenEnded)
        thread.start(for: self)
    }

    deinit { thread.stop() }

    package func enqueue(_ job: consuming ExecutorJob) { thread.enqueue(UnownedJob(job)) }

    /// Runs `body` asynchronously on the loop's thread. Calls from the same thread run in order.
    package func post(_ body: @escaping @Sendable () -> Void) { thread.post(body) }

    /// Like `post`, but saves a thread wake-up by running `body` on the calling thread if the loop is idle.
    /// The caller must not hold a lock that the loop's callbacks take.
    package func perform(_ body: @escaping @Sendable () -> Void) { thread.perform(body) }

    package func asUnownedSerialExecutor() -> UnownedSerialExecutor { UnownedSerialExecutor(ordinary: self) }

    package func checkIsolated() {
        // Trap, because accessing the loop's state from another thread would be a data race.
        precondition(thread.isCurrent, "this must run on the thread of the event loop")
    }

    package func isIsolatingCurrentContext() -> Bool? { thread.isCurrent }

    /// The monotonic time since an arbitrary origin. It includes pauses of the process.
    package static var now: Duration { .nanoseconds(Int64(bitPattern: uv_hrtime())) }
}
