import Foundation
import Synchronization

/// Spreads blocking work over temporary threads. A network volume reaches its rate of operations only with
/// many requests in flight, so the number of threads does not depend on the processors.
struct ParallelWork: Sendable {
    private final class Progress: Sendable {
        let nextIndex: Atomic<Int> = Atomic(0)
        let failure: Mutex<StoreError?> = Mutex(nil)
    }

    static let serial: ParallelWork = ParallelWork(threadCount: 1)

    /// The maximum number of threads, including the caller's.
    let threadCount: Int

    /// Calls `body` for each element, and returns when all calls have ended. No call starts after a failure.
    func forEach<Element: Sendable>(
        _ elements: [Element], _ body: @escaping @Sendable (Element) throws(StoreError) -> Void
    ) throws(StoreError) {
        let progress = Progress()
        let work: @Sendable () -> Void = {
            while progress.failure.withLock({ $0 == nil }) {
                let index: Int = progress.nextIndex.add(1, ordering: .relaxed).oldValue
                guard index < elements.count else { return }
                do throws(StoreError) { try body(elements[index]) } catch {
                    progress.failure.withLock { $0 = $0 ?? error }
                }
            }
        }
        let threads: [JoinableThread] = (0..<min(threadCount, elements.count)).dropFirst().compactMap { _ in
            JoinableThread(work)
        }
        work()
        for thread in threads { thread.join() }
        if let failure = progress.failure.withLock({ $0 }) { throw failure }
    }

    /// Like `forEach`, but returns the results in the order of the elements.
    func map<Element: Sendable, Value: Sendable>(
        _ elements: [Element], _ body: @escaping @Sendable (Element) throws(StoreError) -> Value
    ) throws(StoreError) -> [Value] {
        let results = Mutex<[Int: Value]>([:])
        try forEach(Array(elements.indices)) { (index) throws(StoreError) in
            let value: Value = try body(elements[index])
            results.withLock { $0[index] = value }
        }
        return results.withLock { values in elements.indices.compactMap { values[$0] } }
    }
}

/// A POSIX thread. Unlike `Thread`, it reports a failure to start, and can be joined.
private final class JoinableThread {
    private let body: @Sendable () -> Void
    private var handle: pthread_t?

    /// Returns nil if the process cannot have another thread.
    init?(_ body: @escaping @Sendable () -> Void) {
        self.body = body
        #if canImport(Darwin)
        var created: pthread_t?
        #else
        var created = pthread_t()
        #endif
        let status: Int32 = pthread_create(
            &created, nil, { JoinableThread.run($0) }, Unmanaged.passUnretained(self).toOpaque())
        guard status == 0 else { return nil }
        handle = created
    }

    private static func run(_ context: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
        if let context { Unmanaged<JoinableThread>.fromOpaque(context).takeUnretainedValue().body() }
        return nil
    }

    /// Waits for the thread to end. Call it before releasing the object, which the thread does not retain.
    func join() {
        guard let handle else { return }
        _ = withExtendedLifetime(self) { pthread_join(handle, nil) }
    }
}
