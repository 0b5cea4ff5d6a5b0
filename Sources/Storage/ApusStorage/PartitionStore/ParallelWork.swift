import Dispatch
import Synchronization

/// Spreads blocking work over the caller and the threads of a pool. A network volume reaches its rate of
/// operations only with many requests in flight, so the number of threads does not depend on the processors.
///
/// The caller never waits for a thread to become available, so a busy or empty pool only slows it (D280).
package struct ParallelWork: Sendable {
    package typealias Submit = @Sendable (_ job: @escaping @Sendable () -> Void) -> Void

    static let serial: ParallelWork = ParallelWork(threadCount: 1) { _ in }

    /// The maximum number of threads, including the caller's.
    let threadCount: Int
    private let submit: Submit

    /// - Parameter submit: Runs a job on any thread, at any later time or never.
    package init(threadCount: Int, submit: @escaping Submit) {
        self.threadCount = max(1, threadCount)
        self.submit = submit
    }

    func limited(to threadsMax: Int) -> ParallelWork {
        ParallelWork(threadCount: min(threadCount, threadsMax), submit: submit)
    }

    /// Calls `body` for each element, and returns when all calls have ended. No call starts after a failure.
    func forEach<Element: Sendable>(
        _ elements: [Element], _ body: @escaping @Sendable (Element) throws(StoreError) -> Void
    ) throws(StoreError) {
        let loop = SharedLoop(over: elements.indices) { index in
            Result { () throws(StoreError) in try body(elements[index]) }
        }
        for _ in elements.prefix(threadCount).dropFirst() { submit { loop.participate() } }
        loop.participate()
        try loop.finish()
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

/// A loop whose iterations any number of threads can perform.
private final class SharedLoop: Sendable {
    typealias Body = @Sendable (Int) -> Result<Void, StoreError>

    private struct State {
        var remaining: Range<Int>
        /// Nil after the loop, so that a job that is still queued keeps no file open.
        var body: Body?
        var failure: StoreError?
    }

    private let state: Mutex<State>
    private let runningIterations: DispatchGroup = DispatchGroup()

    init(over indices: Range<Int>, _ body: @escaping Body) {
        state = Mutex(State(remaining: indices, body: body))
    }

    /// Performs iterations until none is left to start.
    func participate() {
        while let index = beginIteration() {
            perform(index)
            runningIterations.leave()
        }
    }

    /// Waits for the iterations of other threads, and throws the first failure. Call `participate` first.
    func finish() throws(StoreError) {
        runningIterations.wait()
        state.withLock { $0.body = nil }
        if let failure = state.withLock({ $0.failure }) { throw failure }
    }

    private func beginIteration() -> Int? {
        state.withLock { state in
            guard state.failure == nil, !state.remaining.isEmpty else { return nil }
            runningIterations.enter()
            return state.remaining.removeFirst()
        }
    }

    private func perform(_ index: Int) {
        let body: Body? = state.withLock { $0.body }
        let result = body?(index)
        guard case .failure(let error) = result else { return }
        state.withLock { $0.failure = $0.failure ?? error }
    }
}
