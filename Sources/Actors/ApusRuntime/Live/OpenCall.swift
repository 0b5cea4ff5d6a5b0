import Apus
import ApusExecutor

/// Tracks the open calls of an actor's code, so that they can fail when its epoch ends.
protocol OpenCallOwner: AnyObject {
    var calls: OpenSet<OpenCall> { get set }
    var executor: ShardExecutor { get }
}

/// A pending call from user code into the runtime, for example one that awaits a commit. It resumes exactly
/// once: with its result, or when the epoch ends.
///
/// `@unchecked Sendable`: used only on its actor's shard.
class OpenCall: OpenEntry, @unchecked Sendable {
    private let actor: any OpenCallOwner
    final var openSetIndex: Int?

    init(of actor: any OpenCallOwner) {
        assert(actor.executor.isOnShard)
        self.actor = actor
        actor.calls.insert(self)
    }

    /// Fails the call when the epoch ends, so that the suspended task can finish. The call cannot report
    /// success, because its record may not have been committed.
    func failAtEpochEnd() {}

    /// Unregisters the call. Returns false if it has already ended and must not be resumed again.
    final func unregister() -> Bool {
        assert(actor.executor.isOnShard)
        guard openSetIndex != nil else { return false }
        actor.calls.remove(self)
        return true
    }
}

/// An `OpenCall` that resumes a continuation.
///
/// `@unchecked Sendable`: used only on its actor's shard.
final class OpenOperation<Value: Sendable>: OpenCall, @unchecked Sendable {
    private let continuation: UnsafeContinuation<Value, any Error>
    private let epochEndError: (any Error)?

    /// Registers the call with `actor`. The continuation throws `lost`, or `RunClosed` by default, if the
    /// epoch ends before the call completes.
    init(
        _ continuation: UnsafeContinuation<Value, any Error>, of actor: any OpenCallOwner,
        lost: (any Error)? = nil
    ) {
        self.continuation = continuation
        self.epochEndError = lost
        super.init(of: actor)
    }

    func resume(_ result: Result<Value, any Error>) { if unregister() { continuation.resume(with: result) } }

    /// Ends this call without a result, so that another operation can resume its code.
    /// - Returns: nil if the call has already ended.
    func takeContinuation() -> UnsafeContinuation<Value, any Error>? { unregister() ? continuation : nil }

    func succeed() where Value == Void { resume(.success(())) }

    override func failAtEpochEnd() { resume(.failure(epochEndError ?? RunClosed())) }
}
