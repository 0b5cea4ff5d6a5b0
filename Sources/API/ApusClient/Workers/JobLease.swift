import Apus
import ApusBase
import ApusProtocol
import ApusTransport
import Logging
import NIOCore
import Synchronization

/// One job, from its offer to its outcome.
final class JobLease: Sendable {
    typealias Handler = @Sendable (WorkerJob, Payload) async throws -> Payload

    let id: Lease
    let actor: ActorAddress
    /// How often the node has offered this lease.
    let offers: Atomic<Int> = Atomic(1)
    private let connection: ApusConnection
    private let isLost: Atomic<Bool> = Atomic(false)
    private let hasExited: Atomic<Bool> = Atomic(false)
    /// The first element ends the job. It is nil if the lease was lost.
    private let ends = AsyncStream<JobRequest.Outcome?>.makeStream()
    private let reports: Mutex<(valueCount: Int, last: Task<Void, any Error>?)> = Mutex((0, nil))

    init(_ id: Lease, _ actor: ActorAddress, _ connection: ApusConnection) {
        self.id = id
        self.actor = actor
        self.connection = connection
    }

    /// Runs the job and reports its outcome. Returns the handler's task if it was cancelled and still runs.
    func run(_ handler: @escaping Handler) async -> Task<Void, Never>? {
        guard let facts = await start()?.members, !isLost.load(ordering: .relaxed) else { return nil }
        let millis: UInt64? = ["leaseMs", "timeoutMs"].compactMap { facts[$0]?.integer }.min()
        let period: Duration = .milliseconds(max(300, millis ?? 30_000)) / 3
        let renewals: RepeatedTask = connection.loop.scheduleRepeatedTask(
            initialDelay: TimeAmount(period), delay: TimeAmount(period)
        ) { [self] _ in
            let beat: JobRequest = .beat(id, JobRequest.Beat())
            let call: RequestFrame.Operation = .call(action: beat.definition.action, input: beat.document)
            connection.submit(actor, call, timeout: max(period, .seconds(5))) {
                if case .failure(.actor(.leaseLost)) = $0 { self.lose() }
            }
        }
        let task: Task<Void, Never> = Task.detached { [self] in
            let job = WorkerJob(lease: self, facts: facts)
            let input = facts["input"] ?? .null
            let outcome: JobRequest.Outcome
            do { outcome = .output(try await handler(job, input)) } catch { outcome = failure(error) }
            hasExited.store(true, ordering: .relaxed)
            ends.continuation.yield(outcome)
        }
        let outcome: JobRequest.Outcome? = await ends.stream.first { _ in true } ?? nil
        task.cancel()
        renewals.cancel()
        if let outcome {
            do { try await send(.finish(id, outcome)) } catch let rejection as ActorError {
                _ = try? await send(.finish(id, failure(Unretryable(rejection.message))))
            } catch {}
        }
        return hasExited.load(ordering: .relaxed) ? nil : task
    }

    /// Cancels the handler, because the node has revoked the lease.
    func lose() {
        isLost.store(true, ordering: .relaxed)
        ends.continuation.yield(nil)
    }

    /// Cancels the handler, and returns the job to the node unless it has an outcome.
    func release() { ends.continuation.yield(.released) }

    /// Sends reports in order. After one has failed, all later ones fail, so the stream has no gap.
    func report(_ values: [Payload], _ checkpoint: Payload?) async throws {
        try Task.checkCancellation()
        try await reports.withLock { reports in
            var beat: JobRequest.Beat = JobRequest.Beat()
            (beat.values, beat.offset) = (values, UInt64(reports.valueCount))
            beat.checkpoint = checkpoint
            beat.isProgress = true
            let task: Task<Void, any Error> = Task { [beat, previous = reports.last] in
                try await previous?.value
                try await send(.beat(id, beat))
            }
            reports = (reports.valueCount + values.count, task)
            return task
        }.value
    }

    /// Repeats a request through any outage, because a new owner grants each lease a full period.
    @discardableResult
    func send(_ request: JobRequest) async throws -> Payload {
        while !isLost.load(ordering: .relaxed) {
            do { return try await connection.perform(.job(request), on: actor) } catch {
                switch error {
                case .actor(.leaseLost):
                    // An offer that was withdrawn can return, so only `start` keeps the lease.
                    if request != .start(id) { lose() }
                    throw CancellationError()
                case .actor(let rejection) where rejection.isTransient: break
                case .timedOut, .tooManyRequests: break
                default: throw error.underlyingError
                }
            }
            await connection.loop.sleep(for: .seconds(1))
        }
        throw CancellationError()
    }

    private func start() async -> Payload? {
        var tried: Int = 0
        // The node can withdraw an offer and repeat it while a request is in flight.
        while tried < offers.load(ordering: .relaxed) {
            tried = offers.load(ordering: .relaxed)
            if let facts = try? await send(.start(id)) { return facts }
        }
        return nil
    }

    private func failure(_ error: any Error) -> JobRequest.Outcome {
        if !Task.isCancelled { connection.logger.warning("task \(id.task) failed for \(actor): \(error)") }
        let advice: RetryAdvice? = (error as? any RetryAdvising)?.retryAdvice
        let delay: UInt64? = if case .after(let delay) = advice { delay.wholeMilliseconds } else { nil }
        return .error(
            type: "\(type(of: error))", message: String("\(error)".prefix(4_000)),
            isRetryable: advice != .never,
            retryAfterMillis: delay.map { min($0, JobRequest.delayMillisMax) })
    }
}

extension EventLoop {
    /// Unlike `Task.sleep`, ignores cancellation and needs no thread of the global executor.
    func sleep(for duration: Duration) async {
        await withCheckedContinuation { continuation in
            scheduleTask(in: TimeAmount(duration)) { continuation.resume() }
        }
    }
}
