import Apus
import ApusBase
import ApusProtocol
import ApusTransport
import Observation

/// Runs the subscription of a live model for the duration of a task, and retries it after temporary errors.
///
/// At most one subscription changes a model: a new one starts only after the previous one has ended.
@MainActor @Observable
final class LiveSubscription {
    private struct Source: Equatable {
        var session: SessionID?
        var address: ActorAddress
    }

    private(set) var status: ConnectionStatus = .idle
    private(set) var error: (any Error)?
    /// Whether a node is delivering updates that the model can apply.
    private var isReceiving: Bool = false
    var isCurrent: Bool { isReceiving && status == .connected }
    @ObservationIgnored private var task: Task<Void, Never>?
    @ObservationIgnored private var source: Source?
    @ObservationIgnored private var failureCount: Int = 0

    /// Runs `receive` until it returns or fails permanently, or until the task is cancelled.
    ///
    /// `reset` discards the model's values. It runs if the actor or the client has changed, and after the
    /// client is closed, because another user may sign in next. `prepare` runs once, before `receive`.
    func run<Definition>(
        on actor: ActorReference<Definition>,
        reset: @escaping @MainActor () -> Void = {}, prepare: @escaping @MainActor () -> Void = {},
        receive: @escaping @MainActor () async throws -> Void
    ) async {
        guard !Task.isCancelled else { return }
        let previous = task
        previous?.cancel()
        let current = Task {
            await previous?.value
            guard !Task.isCancelled else { return }
            // An invalid address has no connection, and `receive` throws the reason.
            let connection = try? actor.connection
            let newSource = Source(session: connection?.session, address: actor.address)
            if newSource != source { reset() }
            prepare()
            source = newSource
            clearError()
            let statusTask = Task { await copyStatus(of: connection) }
            await retry(receive, on: connection)
            isReceiving = false
            statusTask.cancel()
            await statusTask.value
            status = connection?.status == .closed ? .closed : .idle
            if status == .closed { reset() }
        }
        task = current
        await withTaskCancellationHandler(operation: { await current.value }, onCancel: { current.cancel() })
    }

    /// Passes each new description of an actor to `update`, or nil if the actor does not exist.
    func receiveChanges<Definition, Value: Sendable>(
        of actor: ActorReference<Definition>, decode: @Sendable (Payload) throws -> Value,
        update: (Value?) -> Void
    ) async throws {
        for try await next in try actor.connection.latestChanges(of: actor.address) {
            switch next {
            case .interrupted(let cause): markStale(cause)
            case .changes(let changes):
                let result = await Self.decodeActor(in: changes, decode)
                try Task.checkCancellation()
                do {
                    update(try result.get())
                    markCurrent()
                } catch {
                    // Keep the subscription, because a later description may match the app's types.
                    markStale(error)
                }
            }
        }
    }

    /// Runs `body`, and keeps `isCurrent` up to date for the request to which `body` passes the observer.
    func observingFlow(_ body: @MainActor (@escaping StreamFlow.Observer) async throws -> Void) async throws {
        let (flows, continuation) = AsyncStream<StreamFlow>.makeStream(bufferingPolicy: .bufferingNewest(1))
        let task = Task {
            for await flow in flows where !Task.isCancelled {
                switch flow {
                case .opened: markCurrent()
                case .interrupted(let cause): markStale(cause)
                }
            }
        }
        defer { task.cancel() }
        try await body { continuation.yield($0) }
    }

    func markCurrent() {
        if !isReceiving { isReceiving = true }
        clearError()
    }

    private func markStale(_ cause: (any Error)?) {
        isReceiving = false
        if let cause { error = cause }
    }

    private func clearError() {
        failureCount = 0
        if error != nil { error = nil }
    }

    /// Decodes outside the main actor, because a state can be large.
    @concurrent
    private nonisolated static func decodeActor<Value: Sendable>(
        in changes: Payload, _ decode: @Sendable (Payload) throws -> Value
    ) async -> Result<Value?, any Error> {
        guard let description = changes["actor"], description != .null else { return .success(nil) }
        return Result { try decode(description) }
    }

    private func copyStatus(of connection: ApusConnection?) async {
        guard let connection else { return }
        for await current in connection.statuses { status = current }
    }

    private func retry(_ receive: @MainActor () async throws -> Void, on connection: ApusConnection?) async {
        let backoff = Backoff(minimum: .milliseconds(100), maximum: .seconds(5))
        while !Task.isCancelled {
            do {
                try await receive()
                return
            } catch {
                let clientError = error as? ClientError
                if Task.isCancelled || clientError == .closed { return }
                let cause = clientError?.underlyingError ?? error
                markStale(cause)
                guard let connection, Self.isTemporary(cause, on: connection) else { return }
            }
            failureCount += 1
            try? await Task.sleep(for: backoff.delay(attempts: failureCount, jitter: .random(in: 0...1)))
        }
    }

    private static func isTemporary(_ error: any Error, on connection: ApusConnection) -> Bool {
        guard let error = error as? ActorError else { return error is ClientError }
        // A view can appear before its actor is created.
        return error.is(.actorNotFound) || connection.isTemporary(error)
    }
}
