import ApusProtocol
import DequeModule

/// Runs each search on a dedicated thread, so that searches never delay a shard. Only a few run concurrently.
actor SearchGate {
    static let runningMax = 4
    static let waitingMax = 256

    private var runningCount = 0
    private var waiters = Deque<CheckedContinuation<Void, Never>>()

    /// Runs `body` on a new thread when a slot is free. Throws `.overloaded` if too many searches are
    /// waiting.
    func run<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        if runningCount < Self.runningMax {
            runningCount += 1
        } else {
            guard waiters.count < Self.waitingMax else { throw ActorError.overloaded }
            await withCheckedContinuation { waiters.append($0) }
        }
        defer {
            if let next = waiters.popFirst() {
                next.resume()
            } else {
                runningCount -= 1
            }
        }
        return try await Thread.run(name: "apus-search", body)
    }
}

extension Thread {
    /// Performs blocking work on a new thread.
    static func run<Value: Sendable>(
        name: String, _ body: @escaping @Sendable () throws -> Value
    ) async throws -> Value {
        try await withCheckedThrowingContinuation { continuation in
            start(name: name) { continuation.resume(with: Result(catching: body)) }
        }
    }
}
