import Foundation

/// Blocks one thread until another thread wakes it. An `unpark` that precedes `park` is not lost.
///
/// `@unchecked Sendable`: the mutex protects `isSignaled`, and both pointers are valid until `deinit`.
package final class Parker: @unchecked Sendable {
    private let mutex: UnsafeMutablePointer<pthread_mutex_t>
    private let condition: UnsafeMutablePointer<pthread_cond_t>
    private var isSignaled = false

    package init() {
        mutex = .allocate(capacity: 1)
        condition = .allocate(capacity: 1)
        pthread_mutex_init(mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        #if os(Linux)
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        #endif
        pthread_cond_init(condition, &attributes)
        pthread_condattr_destroy(&attributes)
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    package func unpark() {
        pthread_mutex_lock(mutex)
        isSignaled = true
        pthread_mutex_unlock(mutex)
        // Signal after unlocking, so that the woken thread does not immediately block on the mutex.
        pthread_cond_signal(condition)
    }

    /// Blocks until `unpark` is called or the timeout expires. A timed wait may return early.
    package func park(micros: UInt64?) {
        pthread_mutex_lock(mutex)
        defer {
            isSignaled = false
            pthread_mutex_unlock(mutex)
        }
        guard let micros else {
            while !isSignaled { pthread_cond_wait(condition, mutex) }
            return
        }
        var limit = timespec()
        #if os(Linux)
        clock_gettime(CLOCK_MONOTONIC, &limit)
        #else
        clock_gettime(CLOCK_REALTIME, &limit)
        #endif
        // Wait at most 10 seconds, because this clock stops during system suspend while the caller's deadline
        // does not.
        let wait = min(micros, 10_000_000)
        limit.tv_sec += Int(wait / 1_000_000)
        limit.tv_nsec += Int(wait % 1_000_000) * 1_000
        if limit.tv_nsec >= 1_000_000_000 {
            limit.tv_sec += 1
            limit.tv_nsec -= 1_000_000_000
        }
        while !isSignaled, pthread_cond_timedwait(condition, mutex, &limit) == 0 {}
    }
}

/// Starts detached operating system threads with names that appear in `top -H`.
package enum SystemThread {
    private final class StartContext {
        let name: String
        let body: () -> Void
        init(name: String, body: @escaping () -> Void) {
            self.name = name
            self.body = body
        }
    }

    /// Runs `body` on a new thread. If `stackBytes` is nil, the default stack size is used.
    /// Call it only while the node starts; a running node must use `startIfPossible` (D244).
    static func start(name: String, stackBytes: Int? = nil, _ body: @escaping @Sendable () -> Void) {
        let result = create(name: name, stackBytes: stackBytes, body)
        // Crash, because the host cannot work without threads. No acknowledged data is lost.
        precondition(result == 0, "cannot create a thread: error \(result); check `ulimit -u` and `pids.max`")
    }

    /// Like `start`, but returns false if the system cannot create another thread.
    package static func startIfPossible(name: String, _ body: @escaping @Sendable () -> Void) -> Bool {
        create(name: name, stackBytes: nil, body) == 0
    }

    /// Returns the result of `pthread_create`.
    private static func create(
        name: String, stackBytes: Int?, _ body: @escaping @Sendable () -> Void
    ) -> Int32 {
        let context = Unmanaged.passRetained(StartContext(name: name, body: body))
        #if os(Linux)
        var thread = pthread_t()
        #else
        var thread: pthread_t?
        #endif
        // Avoid the Swift initializer of `pthread_attr_t`: it belongs to whichever C module the compiler
        // imported first.
        let attributes = UnsafeMutablePointer<pthread_attr_t>.allocate(capacity: 1)
        pthread_attr_init(attributes)
        defer {
            pthread_attr_destroy(attributes)
            attributes.deallocate()
        }
        #if canImport(Darwin)
        // Match the 8 MiB stack of Linux. The default on Darwin is only 512 KiB.
        pthread_attr_setstacksize(attributes, 8 << 20)
        #endif
        if let stackBytes { pthread_attr_setstacksize(attributes, stackBytes) }
        let result = pthread_create(
            &thread, attributes,
            { raw in
                #if os(Linux)
                let start = Unmanaged<StartContext>.fromOpaque(raw!).takeRetainedValue()
                SystemThread.nameCurrent(start.name)
                #else
                let start = Unmanaged<StartContext>.fromOpaque(raw).takeRetainedValue()
                #endif
                start.body()
                return nil
            }, context.toOpaque())
        guard result == 0 else {
            context.release()
            return result
        }
        #if os(Linux)
        pthread_detach(thread)
        #else
        if let thread { pthread_detach(thread) }
        #endif
        return 0
    }

    #if os(Linux)
    /// Sets the name through `/proc`, because `pthread_setname_np` is not visible to Swift.
    private static func nameCurrent(_ name: String) {
        let file = open("/proc/thread-self/comm", O_WRONLY)
        guard file >= 0 else { return }
        let bytes = Array(name.utf8.prefix(15))
        _ = bytes.withUnsafeBytes { write(file, $0.baseAddress, $0.count) }
        close(file)
    }
    #endif
}
