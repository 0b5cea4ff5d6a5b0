import Apus
import ApusBase
import ApusProtocol
import ApusTransport
import ApusWorkflowCore
import Logging
import NIOCore
import Synchronization

/// One job, from its offer to its outcome.
final class JobLease: Sendable {
    typealias Handler = @Sendable (WorkerJob, Payload) async throws -> Payload

    /// The node's response to accepting an offer.
    enum Start: Sendable {
        case assigned([String: Payload])
        /// The job may crash its worker, and has not started.
        case suspect
        case withdrawn
    }

    /// What occupies a job's slot after the job has ended.
    enum Successor: Sendable {
        /// The run's next job, which has started.
        case job(JobLease, assignment: [String: Payload])
        case cancelledHandler(Task<Void, Never>)
    }

    /// The reason that a job ends.
    private enum End: Sendable {
        case outcome(JobRequest.Outcome)
        case leaseLost
    }

    /// The progress reports that the handler has made.
    private struct Reports {
        /// The number of emitted values, which is the offset of the next one.
        var valueCount: Int = 0
        /// Sends the latest report, after all earlier ones.
        var lastDelivery: Task<Void, any Error>?
    }

    let id: Lease
    let actor: ActorAddress
    /// How often the node has offered this lease.
    private let offerCount: Atomic<Int> = Atomic(1)
    private let connection: ApusConnection
    private let isLost: Atomic<Bool> = Atomic(false)
    private let isFinishing: Atomic<Bool> = Atomic(false)
    private let hasHandlerExited: Atomic<Bool> = Atomic(false)
    /// The first element ends the job; later ones are ignored.
    private let ends: (stream: AsyncStream<End>, continuation: AsyncStream<End>.Continuation) =
        AsyncStream.makeStream()
    private let reports: Mutex<Reports> = Mutex(Reports())

    init(_ id: Lease, _ actor: ActorAddress, _ connection: ApusConnection) {
        self.id = id
        self.actor = actor
        self.connection = connection
    }

    /// Runs a started job and reports its outcome. Returns nil if the slot is then free.
    /// - Parameter startsNext: Decides after a success whether to ask for the run's next job.
    func run(
        _ handler: @escaping Handler, on assignment: [String: Payload],
        startsNext: @Sendable () async -> Bool
    ) async -> Successor? {
        guard !isLost.load(ordering: .relaxed) else { return nil }
        let job = WorkerJob(lease: self, blobRoutes: JobBlobRoutes(self, connection), assignment: assignment)
        let renewals = scheduleRenewals(every: job.renewalPeriod)
        let handlerTask = launch(handler, for: job)

        let end = await ends.stream.first { _ in true }
        handlerTask.cancel()
        renewals.cancel()
        if case .outcome(let outcome) = end {
            var asksForNext: Bool = false
            if case .output = outcome { asksForNext = await startsNext() }
            let response: Payload? = await finish(with: outcome, startsNext: asksForNext)
            if let next = response?["next"]?.members, let nextID = Lease(next["lease"]?.string ?? "") {
                return .job(JobLease(nextID, actor, connection), assignment: next)
            }
        }
        return isHandlerRunning ? .cancelledHandler(handlerTask) : nil
    }

    var isHandlerRunning: Bool { !hasHandlerExited.load(ordering: .relaxed) }

    /// Renews the lease from the event loop, so that a handler that blocks its thread does not lose it.
    private func scheduleRenewals(every period: Duration) -> RepeatedTask {
        let interval = TimeAmount(period)
        return connection.loop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [self] _ in
            let beat: JobRequest = .beat(id, JobRequest.Beat())
            let call: RequestFrame.Operation = .call(action: beat.definition.action, input: beat.document)
            connection.submit(actor, call, timeout: max(period, .seconds(5))) { result in
                if case .failure(.actor(.leaseLost)) = result { self.loseUnlessFinishing() }
            }
        }
    }

    /// Runs the handler on the global executor, where it cannot block the event loop. Its outcome ends the
    /// job.
    private func launch(_ handler: @escaping Handler, for job: WorkerJob) -> Task<Void, Never> {
        Task.detached { [self] in
            let outcome: JobRequest.Outcome
            do {
                outcome = .output(try await handler(job, job.input))
            } catch {
                outcome = failure(error)
            }
            hasHandlerExited.store(true, ordering: .relaxed)
            ends.continuation.yield(.outcome(outcome))
        }
    }

    /// Reports the outcome. If the node rejects it, for example as too large, the step fails without a retry.
    private func finish(with outcome: JobRequest.Outcome, startsNext: Bool) async -> Payload? {
        isFinishing.store(true, ordering: .relaxed)
        do {
            return try await send(.finish(id, outcome, startsNext: startsNext))
        } catch let rejection as ActorError {
            return try? await send(.finish(id, failure(Unretryable(rejection.message))))
        } catch {
            // The lease is lost or will expire, so the node ends the attempt.
            return nil
        }
    }

    /// Records that the node has offered this lease again, so that a rejected start is repeated.
    func countRepeatedOffer() {
        offerCount.add(1, ordering: .relaxed)
    }

    /// Cancels the handler, because the node has revoked the lease.
    func lose() {
        isLost.store(true, ordering: .relaxed)
        ends.continuation.yield(.leaseLost)
    }

    /// A `finish` ends the lease for the job's other requests, but must be repeated until it has a response.
    private func loseUnlessFinishing() {
        if !isFinishing.load(ordering: .relaxed) { lose() }
    }

    /// Cancels the handler, and returns the job to the node unless it has an outcome.
    func release() { ends.continuation.yield(.outcome(.released)) }

    /// Sends reports in order. After one has failed, all later ones fail, so the stream has no gap.
    func report(_ values: [Payload], _ checkpoint: Payload?) async throws {
        try Task.checkCancellation()
        let delivery: Task<Void, any Error> = reports.withLock { reports in
            var beat = JobRequest.Beat()
            beat.values = values
            beat.offset = UInt64(reports.valueCount)
            beat.checkpoint = checkpoint
            beat.isProgress = true
            let task: Task<Void, any Error> = Task { [beat, previous = reports.lastDelivery] in
                try await previous?.value
                try await send(.beat(id, beat))
            }
            reports.valueCount += values.count
            reports.lastDelivery = task
            return task
        }
        try await delivery.value
    }

    /// Repeats a request through any outage, because a new owner grants each lease a full period.
    @discardableResult
    func send(_ request: JobRequest) async throws -> Payload {
        while !isLost.load(ordering: .relaxed) {
            do {
                return try await connection.perform(.job(request), on: actor)
            } catch {
                switch error {
                case .actor(.leaseLost):
                    // An offer that was withdrawn can return, so only `start` keeps the lease.
                    if case .start = request { throw CancellationError() }
                    loseUnlessFinishing()
                    throw CancellationError()
                case .actor(let rejection) where isOutage(rejection): break
                case .timedOut, .tooManyRequests, .unexpectedReply: break
                default: throw error.underlyingError
                }
            }
            await connection.loop.sleep(for: .seconds(1))
        }
        throw CancellationError()
    }

    /// Whether an error concerns the connection or the token, so that the same request can succeed later.
    private func isOutage(_ error: ActorError) -> Bool {
        if error.is(.unauthenticated) { return connection.configuration.accessTokenProvider != nil }
        return error.isTransient || error.is(.outcomeUnknown)
    }

    /// Accepts the offer.
    func start(decliningSuspect: Bool) async -> Start {
        var triedOffers = 0
        // The node can withdraw an offer and repeat it while a request is in flight.
        while triedOffers < offerCount.load(ordering: .relaxed) {
            triedOffers = offerCount.load(ordering: .relaxed)
            do {
                let response = try await send(.start(id, declinesSuspect: decliningSuspect))
                if let assignment = response.members { return .assigned(assignment) }
            } catch ActorError.Code.suspectJob {
                return .suspect
            } catch {
                continue
            }
        }
        return .withdrawn
    }

    /// Converts an error into an outcome with its retry advice. Logs it, unless the job was cancelled.
    private func failure(_ error: any Error) -> JobRequest.Outcome {
        if !Task.isCancelled { connection.logger.warning("task \(id.task) failed for \(actor): \(error)") }
        return WorkerFailure(error).outcome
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
