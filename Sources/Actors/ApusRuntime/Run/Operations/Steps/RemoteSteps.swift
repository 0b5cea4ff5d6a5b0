import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusTracing
import ApusWorkflowCore
import DequeModule
import Logging

/// Begins and ends the attempts of a run's remote steps at the request of their workers. `StepPermits`
/// queues the steps, and `StepRunner` handles their outcomes like those of local steps.
struct RemoteSteps {
    /// The ways in which an attempt can fail.
    private enum FailureKind {
        case timeout
        /// The step's retry policy and `retryIf` decide whether another attempt follows.
        case retryable
        case permanent
    }

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var stopGate: StopGate { StopGate(host, shared) }
    private var steps: StepRunner { StepRunner(context: context) }
    private var failures: StepFailures { StepFailures(context: context) }
    private var compensations: StepCompensations { StepCompensations(context: context) }
    private var permits: StepPermits { StepPermits(context: context) }
    private var emitter: StepEmitter { StepEmitter(context: context) }
    private var checkpoints: JobCheckpoints { JobCheckpoints(context: context) }
    private var nextJobs: NextJobs { NextJobs(context: context) }

    /// Queues an unfinished step that the code has reached, or reconnects it to the job that a worker runs.
    /// Fails the step without a retry if its input cannot be encoded.
    func open(_ step: StepExecution, as remoteJob: RemoteJob) {
        if let origin = keptOrigin(of: step) {
            StepInputs(context: context).reportIfChanged(remoteJob, from: origin, of: step)
        }
        do {
            let json = try keptOrigin(of: step)?.input ?? host.runUserCode(.value, remoteJob.encodeInput)
            step.jobInput = JobInput(json)
        } catch {
            steps.perform(.fail(.invalidJobInput(error), timedOut: false), of: step)
            return
        }
        guard let progress = shared.core.steps[step.ticket] else { return }
        switch progress.attemptState {
        case .leased: reconnect(step)
        case .due, .postponed, .committing, .running:
            // Before format version 6, only the step's old claim shows the task of its checkpoint.
            let hasUnknownOrigin = progress.log.checkpoint != nil && progress.log.origin == nil
            if hasUnknownOrigin, wasQueuedForOtherTask(step) {
                checkpoints.discard(of: step, because: .changedJob)
            }
            steps.proceed(step.ticket)
        }
    }

    private func wasQueuedForOtherTask(_ step: StepExecution) -> Bool {
        let path = StepPermits.truncatedPath(recorder.path(of: step.node))
        let claim = host.claims?[host.id].first(.step(path)) { $0.ticket == nil }
        guard let task = claim?.record.task else { return false }
        return task != step.request.job?.task
    }

    /// Returns the step's previous job if it has stored its input and has the task that the code requests.
    private func keptOrigin(of step: StepExecution) -> JobOrigin? {
        guard let origin = shared.core.steps[step.ticket]?.log.origin, origin.input != nil else { return nil }
        return origin.task == step.request.job?.task ? origin : nil
    }

    private func inputHash(of step: StepExecution) -> UInt64? {
        if let kept = keptOrigin(of: step) { return kept.inputHash }
        guard let job = step.request.job, let input = step.jobInput else { return nil }
        return host.runUserCode(.value) { job.hashInput(input.json.bytes) }
    }

    /// Whether a running job has another task or input than the code now requests (W120). The input can
    /// differ only if the job began before format version 7, and so has not stored it.
    ///
    /// An input can also change without a deploy, if the workflow reads the actor's state. A local attempt
    /// would then continue until the end of the epoch, so only the first replay of an epoch compares inputs.
    ///
    /// A step's only attempt keeps its input, because a failover would otherwise fail an unchanged program.
    /// The run then continues as if the job had ended just before the replay.
    private func isOutdated(_ claim: StepClaim, of step: StepExecution) -> Bool {
        if claim.record.task != step.request.job?.task { return true }
        guard claim.isInherited, let origin = shared.core.steps[step.ticket]?.log.origin else {
            return false
        }
        let keepsInput: Bool = origin.isSingleAttempt && step.request.retry.retries == 0
        return !keepsInput && origin.inputHash != inputHash(of: step)
    }

    /// Waits for the job of a leased attempt. If the lease was revoked while the run was not executing, as in
    /// a pause, the attempt ends as interrupted.
    private func reconnect(_ step: StepExecution) {
        let (key, attempt) = adoptLatestAttempt(of: step)
        let claim = host.claims?[host.id].first(.idempotencyKey(key)) { claim in
            let isUnattached = claim.ticket == nil
            guard isUnattached, let job = claim.record.job else { return false }
            return job.attempt.number == attempt.number
        }
        guard let claim else {
            abandonAttempt(
                of: step, failureType: FailureRecord.interrupted,
                reason: "attempt \(attempt.number) was cancelled on its worker")
            return
        }
        guard !isOutdated(claim, of: step) else {
            release(claim, of: step, reason: .cancelled)
            checkpoints.discard(of: step, because: .changedJob)
            abandonAttempt(
                of: step, failureType: FailureRecord.interrupted,
                reason: "the step's task or input changed during attempt \(attempt.number)")
            return
        }
        claim.isInherited = false
        // The wait reuses the step's ticket, so the returned ticket is not needed.
        _ = shared.core.wait(for: .job, at: step.request.scope, until: nil, as: step.ticket)
        permits.didBeginWait(step.ticket, for: .queued(claim))
    }

    /// Makes `step` represent its latest recorded attempt: copies the number and the checkpoint, and arranges
    /// for the attempt's end to close its stream output and release its blobs.
    /// - Returns: The step's idempotency key, and the attempt's identity in streams.
    private func adoptLatestAttempt(of step: StepExecution) -> (key: String, attempt: StreamRegistry.Writer) {
        let recorded = shared.core.steps[step.ticket]
        step.attempt = recorded?.attempts ?? 0
        step.checkpoint = recorded?.log.checkpoint
        let attempt = steps.attempt(step.attempt, at: step.node)
        step.blobHolder = JobRecord.blobHolder(attempt.idempotencyKey)
        let writer = StreamRegistry.Writer(step: attempt.step, number: attempt.number)
        let hasProgressStream = step.request.job?.progress != nil
        if hasProgressStream { step.streamWriter = writer }
        return (attempt.idempotencyKey, writer)
    }

    /// Handles the next pending request of a claim whose step is open. If there is none, ends the
    /// attempt if it is overdue.
    func serve(_ claim: StepClaim) {
        guard let step = claim.ticket.flatMap({ steps[$0] }), let state = claim.jobState else { return }
        // No attempt may begin while a stop message can cancel its scope.
        guard claim.isLeased || !stopGate.blocks(step.node) else { return }
        host.touch()
        // After a failover, another span covers the rest of the attempt.
        if claim.isLeased, state.span == nil { state.span = step.startSpan() }
        let request = state.requests.popFirst()
        guard let request else {
            endAttemptIfOverdue(of: step, claim: claim)
            return
        }
        // Check the lease again, because it may have changed while the request was waiting.
        if case .job(let command) = request.request.operation, claim.accepts(command) {
            respond(to: request, command: command, for: step, claim: claim)
        } else {
            claim.partition.leases.reject(request)
        }
        if claim.needsStep { host.claims?.deliverSoon(claim) }
    }

    /// Performs the command of a worker's request, and replies with its result or error.
    private func respond(
        to request: ShardRequest, command: JobRequest, for step: StepExecution, claim: StepClaim
    ) {
        reply(to: request, of: claim) {
            switch command {
            case .work: throw ActorError.wrongJobTarget
            case .start(let lease, let declinesSuspect):
                if declinesSuspect, shared.core.isSuspect(step.ticket) { throw ActorError.suspectJob }
                // A worker repeats this request if it loses the response.
                if !claim.isLeased {
                    let origin: JobOrigin? = origin(of: step, on: lease.worker)
                    try beginAttempt(of: step, claim: claim, on: lease.worker, origin: origin)
                }
                return .output(.object(try assignment(for: step, claim: claim)))
            case .beat(_, let beat):
                try store(beat, for: step, claim: claim)
                return .done
            case .finish(let lease, _, _) where claim.wasStarted(by: command):
                return try nextJobs.reply(assigning: step, claim: claim, after: lease)
            case .finish(let lease, let outcome, let startsNext):
                let asker: KeptSlots.Asker? = startsNext ? (lease, request) : nil
                let isKept: Bool = try finish(step, claim: claim, with: outcome, keepingSlotFor: asker)
                return isKept && !host.commit.isDiscarded ? nil : .done
            case .blob(_, let blobRequest):
                try JobBlobs(context: context).perform(blobRequest, for: step, replyingTo: request)
                return nil
            }
        }
    }

    /// Replies with the result or the error of `body`, which returns nil if it has passed the request on.
    func reply(to request: ShardRequest, of claim: StepClaim, _ body: () throws -> ActorReply?) {
        let result: Result<ActorReply, ActorError>
        do {
            guard let reply = try body() else { return }
            result = .success(reply)
        } catch {
            result = .failure(error as? ActorError ?? .hostFailure(error))
        }
        // A discarded activation has stored nothing, so the worker must repeat the request.
        let outcome = host.commit.isDiscarded ? .failure(.moved) : result
        claim.partition.leases.replyWhenCommitted(to: request, with: outcome)
    }

    /// Leases the step's next attempt to a worker. One record stores the history entry and the claim.
    func beginAttempt(of step: StepExecution, claim: StepClaim, on worker: String, origin: JobOrigin?) throws
    {
        let earlierInput: [UInt8]? = reviewEarlierInput(of: step)
        // The epoch can end while the user's code runs.
        guard claim.phase != .removed else { throw ActorError.moved }
        guard var job = claim.record.job else { throw ActorError.leaseLost }
        if let previous = shared.core.steps[step.ticket]?.log.origin {
            let isSameWork = previous.task == origin?.task && previous.inputHash == origin?.inputHash
            if !isSameWork { checkpoints.discard(of: step, because: .changedJob) }
        }
        let isReadable: Bool = try JobBlobs(context: context).mayReadCheckpoint(of: step)
        if !isReadable { checkpoints.discard(of: step, because: .unreadableBlob) }
        let entry = shared.core.lease(
            step.ticket, to: worker, origin: origin, earlierInput: earlierInput, at: host.now)
        guard let entry else { throw ActorError.leaseLost }
        (job.idempotencyKey, job.attempt) = adoptLatestAttempt(of: step)
        job.worker = worker
        job.leaseMillis = host.settings.leasePeriod.wholeMilliseconds
        job.setTimeout(step.request.timeout)
        claim.jobState?.span = step.startSpan()
        host.claims?.lease(claim, storing: job)
        host.report(.attemptStarted)
        recordStatus(with: [recorder.put(entry, at: step.node)] + compensations.addBeforeAttempt(of: step))
    }

    /// Warns if the next job replaces an earlier attempt's input. Returns the input to keep for the rollback.
    private func reviewEarlierInput(of step: StepExecution) -> [UInt8]? {
        guard let log = shared.core.steps[step.ticket]?.log else { return nil }
        let replaced: [UInt8]? = StepInputs(context: context).reportReplacedInput(of: step.request, in: log)
        guard step.request.rollback != nil else { return nil }
        return keptOrigin(of: step) == nil ? replaced : log.input
    }

    /// Describes a step's next job, or returns nil if the step has no job.
    func origin(of step: StepExecution, on worker: String) -> JobOrigin? {
        guard let task = step.request.job?.task, let hash = inputHash(of: step) else { return nil }
        let isSingleAttempt = step.request.retry.retries == 0
        let input: [UInt8]? = step.jobInput?.json.bytes
        return JobOrigin(
            task: task, inputHash: hash, input: input, isSingleAttempt: isSingleAttempt, worker: worker)
    }

    /// Returns the data that a worker needs to run a leased attempt.
    func assignment(for step: StepExecution, claim: StepClaim) throws -> JSONMembers {
        guard let job = claim.record.job else { throw ActorError.leaseLost }
        return [
            "input": step.jobInput?.json.verbatim,
            "attempt": job.attempt.number,
            "idempotencyKey": job.idempotencyKey,
            "step": job.attempt.step,
            "leaseMs": job.leaseMillis,
            "checkpoint": step.checkpoint.map { Payload($0) }?.verbatim,
            "timeoutMs": job.hasTimeout ? job.timeoutMillis : nil,
            "traceparent": claim.jobState?.span?.trace?.traceparent,
            "stream": step.request.job?.progress?.settings.name,
        ]
    }

    /// Stores the new values, the lease period and the checkpoint of a beat in one record.
    private func store(_ beat: JobRequest.Beat, for step: StepExecution, claim: StepClaim) throws {
        guard var job = claim.record.job else { throw ActorError.leaseLost }
        let values = try beat.newValues(storedCount: job.valueCount)
        // A step without a progress stream discards the values, but counts them to keep the offsets valid.
        if let stream = step.request.job?.progress, !values.isEmpty {
            let encoded: [[UInt8]] = try host.runUserCode(.value) {
                try values.map { try stream.normalize($0.bytes) }
            }
            // The epoch can end while the user's decoder runs.
            guard claim.phase != .removed else { throw ActorError.moved }
            job.streamAttempts = try host.streams.emit(encoded, to: stream.settings, by: job.attempt, host)
            host.addToCommit(emitter.publishBlobs(in: encoded, of: step))
        }
        job.valueCount += UInt64(values.count)
        job.leaseMillis = beat.leaseMillis ?? job.leaseMillis
        if job != claim.record.job { host.claims?.lease(claim, storing: job) }
        let operations: [TurnOperation] = beat.checkpoint.map { checkpoints.store($0.bytes, for: step) } ?? []
        host.record(operations)
        // If the actor had nothing to record, the change of the claim is still pending.
        host.claims?.recordChanges()
    }

    /// Removes a job's claim, and passes the attempt's span to the step, which ends it with the outcome.
    /// `delay` pauses the step's own limit, as it does for a local step.
    private func release(
        _ claim: StepClaim, of step: StepExecution, reason: JobEnd, pausingFor delay: Duration? = nil
    ) {
        step.span = claim.jobState?.span.take()
        // The task must know which step has failed, to offer its retry to another worker.
        if reason != .finished { claim.partition.leases.announce(claim) }
        var pause: ClaimChanges.Pause?
        if let delay, let key = step.request.limit?.key { pause = (key: key, duration: delay) }
        host.claims?.remove(claim, as: .endJob(reason, pause: pause))
    }

    /// Removes the claim and then records the outcome, so that no other request of the lease is accepted.
    /// - Returns: Whether the slot is kept, in which case `KeptSlots` has the request.
    private func finish(
        _ step: StepExecution, claim: StepClaim, with outcome: JobRequest.Outcome,
        keepingSlotFor asker: KeptSlots.Asker?
    ) throws -> Bool {
        switch outcome {
        case .output(let output): return try finish(step, claim: claim, output: output, keepingSlotFor: asker)
        case .error(let type, let message, let isRetryable, let retryAfterMillis, let traceback):
            let failure = FailureRecord(workerErrorType: type, message: message)
            let delay: Duration? = retryAfterMillis.map { .milliseconds($0) }
            let mayBeWorkersFault = isRetryable && delay == nil
            release(claim, of: step, reason: mayBeWorkersFault ? .failed : .declined, pausingFor: delay)
            failAttempt(
                of: step, with: failure, kind: isRetryable ? .retryable : .permanent, retryAfter: delay,
                traceback: traceback)
        case .released:
            release(claim, of: step, reason: .declined)
            abandonAttempt(
                of: step, failureType: FailureRecord.interrupted,
                reason: "the worker stopped during attempt \(step.attempt)")
        }
        return false
    }

    /// Completes a step with its worker's output, or fails the attempt if the output is invalid.
    private func finish(
        _ step: StepExecution, claim: StepClaim, output: Payload, keepingSlotFor asker: KeptSlots.Asker?
    ) throws -> Bool {
        let verdict = try JobOutput(output, of: step, in: host)
        // The epoch can end while the user's decoder runs.
        guard claim.phase != .removed else { throw ActorError.moved }
        switch verdict {
        case .valid(let result):
            let isKept: Bool = nextJobs.keepSlotIfPermitted(of: step, claim: claim, for: asker)
            if !isKept { release(claim, of: step, reason: .finished) }
            complete(step, with: result)
            return isKept
        case .invalid(let reason):
            release(claim, of: step, reason: .failed)
            failAttempt(of: step, with: .invalidJobOutput(reason), kind: .retryable)
            return false
        }
    }

    /// Records a step's result, unless the run has closed meanwhile.
    private func complete(_ step: StepExecution, with result: RecordedValue) {
        step.endAttempt()
        shared.core.endLease(step.ticket, isSuccess: true, keepsInput: step.request.rollback != nil)
        if !shared.core.isClosed {
            steps.finish(step, encodedResult: result.bytes, result: .fresh(result.value))
        }
    }

    /// Ends an attempt whose lease has expired or that has timed out. Does nothing after a renewal.
    private func endAttemptIfOverdue(of step: StepExecution, claim: StepClaim) {
        let expiry = claim.partition.leases.takeExpiry(of: claim)
        guard let expiry, let job = claim.record.job else { return }
        switch expiry {
        case .revoked:
            release(claim, of: step, reason: .cancelled)
            let reason = "the data was restored to a time during attempt \(step.attempt)"
            abandonAttempt(of: step, failureType: FailureRecord.interrupted, reason: reason)
        case .workerLost:
            release(claim, of: step, reason: .workerLost)
            if let job = step.request.job { host.report(.jobFailed(task: job.task)) }
            let reason = "worker \"\(job.worker)\" stopped responding during attempt \(step.attempt)"
            abandonAttempt(of: step, failureType: FailureRecord.workerLost, reason: reason)
        case .timedOut:
            release(claim, of: step, reason: .timedOut)
            let timeout = Duration.milliseconds(job.timeoutMillis)
            let message = "the attempt timed out after \(timeout) without progress"
            let failure = FailureRecord(type: FailureRecord.timedOut, message: message)
            failAttempt(of: step, with: failure, kind: .timeout)
        }
    }

    /// Ends an attempt with a failure that counts against the retry limit.
    private func failAttempt(
        of step: StepExecution, with failure: FailureRecord, kind: FailureKind,
        retryAfter delay: Duration? = nil, traceback: String? = nil
    ) {
        if let job = step.request.job { host.report(.jobFailed(task: job.task)) }
        let isTimeout = kind == .timeout
        step.endAttempt(error: isTimeout ? "timeout" : failure.type)
        shared.core.endLease(step.ticket, isSuccess: false)
        let isFinal =
            switch kind {
            case .permanent: true
            case .retryable: step.rejectsRetry(recorder.error(at: step.node, failure: failure))
            // As for a local step, `retryIf` does not receive timeouts.
            case .timeout: false
            }
        failures.attemptFailed(
            step, with: failure, isTimeout: isTimeout, isFinal: isFinal, after: delay, traceback: traceback)
    }

    /// Ends an attempt that has no outcome. The core decides whether the step is queued again or fails.
    private func abandonAttempt(of step: StepExecution, failureType: String, reason: String) {
        step.endAttempt(error: "abandoned")
        emitter.end(step, .interrupted)
        let failure = FailureRecord(type: failureType, message: reason + "; its outcome is unknown")
        let decision = shared.core.loseLease(step.ticket, with: failure, at: host.now)
        if let decision { steps.perform(decision, of: step) }
        if !shared.core.isClosed { recordStatus(with: []) }
    }

    /// Stores whether the step has a worker. Other records update the status only if the wake time changes.
    private func recordStatus(with operations: [TurnOperation]) {
        // A wide run's status lists only some of its steps, and would add several KiB to each job's record.
        if shared.core.waits.count <= RunDiagnosis.countMax {
            shared.core.updateStatus()
            shared.core.isChanged = true
        }
        host.record(operations)
    }
}

extension JobRequest.Beat {
    /// Skips the values that a repeated beat has already delivered. Throws if the beat would leave a gap.
    fileprivate func newValues(storedCount: UInt64) throws(ActorError) -> ArraySlice<Payload> {
        guard offset <= storedCount else {
            throw .validation(
                "offset must be at most \(storedCount), the number of values so far", field: "offset")
        }
        return values.dropFirst(Int(storedCount - offset))
    }
}
