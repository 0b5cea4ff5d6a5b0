import ApusBase
import Logging
import Synchronization

/// Code that wraps each local attempt of every step and rollback.
///
/// Use middleware to bind task-local values, report errors or record metrics. List it in
/// ``Registry/stepMiddleware``.
///
/// ```swift
/// struct TenantMiddleware: StepMiddleware {
///     func handle(_ step: RunningStep, next: NextStepHandler) async throws {
///         try await Tenant.$current.withValue(step.key.parts.first) { try await next() }
///     }
/// }
/// ```
///
/// Middleware runs in the attempt's task and counts against the step's timeout. It does not run for a step
/// that is replayed or that a worker executes.
public protocol StepMiddleware: Sendable {
    /// Runs one attempt by calling `next` once.
    ///
    /// If this method returns, the outcome of `next` is the outcome of the attempt, also if it is an error.
    /// - Parameters:
    ///   - step: The actor, the step and the attempt.
    ///   - next: Runs the remaining middleware and the step's closure.
    /// - Throws: An error fails the attempt, and the step's retry policy applies.
    func handle(_ step: RunningStep, next: NextStepHandler) async throws
}

/// The attempt that a ``StepMiddleware`` wraps.
public struct RunningStep: Sendable {
    /// The name of the actor's kind.
    public let kind: String
    /// The actor's key.
    public let key: ActorKey
    /// The step's name, without its scopes and loop iterations.
    public let name: String
    /// Whether the attempt runs the step's `rollback:` closure.
    public let isRollback: Bool
    /// The attempt's number, path, idempotency key and logger.
    public let attempt: StepAttempt

    package init(_ request: StepRequest, of address: ActorAddress, attempt: StepAttempt) {
        kind = address.kind.name
        key = address.key
        name = request.name
        isRollback = request.isRollback
        self.attempt = attempt
    }
}

/// The rest of an attempt, which a ``StepMiddleware`` runs by calling this value.
public final class NextStepHandler: Sendable {
    package typealias Effect = @Sendable () async throws -> RecordedValue

    private enum Progress {
        case notCalled
        case running
        case ended(Result<RecordedValue, any Error>)
        /// The middleware has returned, so the effect may no longer start.
        case closed
    }

    private let effect: Effect
    private let progress: Mutex<Progress> = Mutex(.notCalled)

    private init(_ effect: @escaping Effect) { self.effect = effect }

    /// Runs the remaining middleware and the step's closure.
    /// - Throws: The error of the attempt. A second call runs nothing, and throws.
    public func callAsFunction() async throws {
        let isFirstCall: Bool = progress.withLock { progress in
            guard case .notCalled = progress else { return false }
            progress = .running
            return true
        }
        guard isFirstCall else {
            throw StepMiddlewareError(description: "`next` can be called only once, before `handle` returns")
        }
        do {
            let value = try await effect()
            progress.withLock { $0 = .ended(.success(value)) }
        } catch {
            progress.withLock { $0 = .ended(.failure(error)) }
            throw error
        }
    }

    /// Returns an effect that passes through a kind's middleware, whose first element is the outermost.
    package static func wrap(
        _ effect: @escaping Effect, inMiddlewareOf kind: any ActorKindDefinition, for step: RunningStep
    ) -> Effect {
        var wrapped: Effect = effect
        for layer in kind.stepMiddleware.reversed() {
            wrapped = { [inner = wrapped] in
                try await NextStepHandler(inner).run(through: layer, for: step)
            }
        }
        return wrapped
    }

    private func run(through layer: any StepMiddleware, for step: RunningStep) async throws -> RecordedValue {
        var thrown: (any Error)?
        do {
            try await layer.handle(step, next: self)
        } catch {
            thrown = error
        }
        let last: Progress = progress.withLock { exchange(&$0, with: .closed) }
        guard case .ended(let outcome) = last else {
            throw thrown
                ?? StepMiddlewareError(description: "\(type(of: layer)) returned without awaiting `next`")
        }
        guard let thrown, Self.mayReplace(outcome, with: thrown) else { return try outcome.get() }
        throw thrown
    }

    private static func mayReplace(
        _ outcome: Result<RecordedValue, any Error>, with thrown: any Error
    ) -> Bool {
        guard case .failure(let original) = outcome else { return true }
        // An unstorable result has taken effect, so the step must keep it for its rollback and must not
        // repeat. The error of a second `next` would only hide the reason for the failure.
        return !(original is UnstorableResult || thrown is StepMiddlewareError)
    }
}

private struct StepMiddlewareError: Error, CustomStringConvertible {
    let description: String
}
