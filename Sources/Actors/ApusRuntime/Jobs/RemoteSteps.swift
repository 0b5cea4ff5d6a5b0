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

    let run: RunContext

    private var host: any RunHost { run.host }

    /// Queues an unfinished step that the code has reached, or reconnects it to the job that a worker runs.
    /// Fails the step without a retry if its input cannot be encoded.
    func open(_ step: StepExecution, as remoteJob: RemoteJob) {
        do {
            step.jobInput = JobInput(try host.runUserCode(.value, remoteJob.encodeInput))
        } catch {
            let failure = FailureRecord(type: "InvalidInput", message: "\(error)")
            run.steps.perform(.fail(failure, timedOut: false), of: step)
            return
        }
        guard let progress = run.state.core.steps[step.ticket] else { return }
        switch progress.attemptState {
        case .leased: reconnect(step)
        case .due, .held, .committing, .running: run.steps.proceed(step.ticket)
        }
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
        // The wait reuses the step's ticket, so the returned ticket is not needed.
        _ = run.state.core.wait(for: .job, at: step.request.scope, until: nil, as: step.ticket)
        run.permits.didBeginWait(step.ticket, for: .queued(claim))
        run.catchUp.continueIfReady()
    }

    /// Makes `step` represent its latest recorded attempt: copies the number and the checkpoint, and arranges
    /// for the attempt's end to close its stream output and release its blobs.
    /// - Returns: The step's idempotency key, and the attempt's identity in streams.
    private func adoptLatestAttempt(of step: StepExecution) -> (key: String, attempt: StreamRegistry.Writer) {
        let recorded = run.state.core.steps[step.ticket]
        step.attempt = recorded?.attempts ?? 0
        step.checkpoint = recorded?.log.checkpoint
        let attempt = run.steps.attempt(step.attempt, at: step.node)
        step.blobHolder = JobRecord.blobHolder(attempt.idempotencyKey)
        let writer = StreamRegistry.Writer(step: attempt.step, number: attempt.number)
        let hasProgressStream = step.request.job?.progress != nil
        if hasProgressStream { step.streamWriter = writer }
        return (attempt.idempotencyKey, writer)
    }

    /// Handles the next pending request of a claim whose step is open. If there is none, ends the
    /// attempt if it is overdue.
    func serve(_ claim: StepClaim) {
        guard let step = claim.ticket.flatMap({ run.steps[$0] }), let state = claim.jobState else { return }
        // No attempt may begin while a stop message can cancel its scope.
        guard claim.isLeased || !run.stopGate.blocks(step.node) else { return }
        host.touch()
        // After a failover, another span covers the rest of the attempt.
        if claim.isLeased, state.span == nil { state.span = run.traces.startSpan(of: step) }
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
        func reply(_ result: Result<ActorReply, ActorError>) {
            // A discarded activation has stored nothing, so the worker must repeat the request.
            let outcome = host.commit.isDiscarded ? .failure(.moved) : result
            claim.partition.leases.replyWhenCommitted(to: request, with: outcome)
        }
        do {
            switch command {
            case .work: throw ActorError.wrongJobTarget
            case .start(let lease):
                // A worker repeats this request if it loses the response.
                if !claim.isLeased { try beginAttempt(of: step, claim: claim, on: lease.worker) }
                reply(.success(.output(try assignment(for: step, claim: claim))))
            case .beat(_, let beat):
                try store(beat, for: step, claim: claim)
                reply(.success(.done))
            case .finish(_, let outcome):
                finish(step, claim: claim, with: outcome)
                reply(.success(.done))
            case .blob(_, let blobRequest): try perform(blobRequest, for: step, replyingTo: request)
            }
        } catch {
            reply(.failure(error as? ActorError ?? .hostFailure(error)))
        }
    }

    /// Leases the step's next attempt to a worker. One record stores the history entry and the claim.
    private func beginAttempt(of step: StepExecution, claim: StepClaim, on worker: String) throws {
        guard var job = claim.record.job else { throw ActorError.leaseLost }
        let entry = run.state.core.lease(step.ticket, to: worker, at: run.now)
        guard let entry else { throw ActorError.leaseLost }
        (job.idempotencyKey, job.attempt) = adoptLatestAttempt(of: step)
        job.worker = worker
        job.leaseMillis = host.settings.leasePeriod.wholeMilliseconds
        job.setTimeout(step.request.timeout)
        claim.jobState?.span = run.traces.startSpan(of: step)
        host.claims?.lease(claim, storing: job)
        host.report(.attemptStarted)
        recordStatus(with: [run.put(entry, at: step.node)])
    }

    /// Returns the data that a worker needs to run a leased attempt.
    private func assignment(for step: StepExecution, claim: StepClaim) throws -> Payload {
        guard let job = claim.record.job else { throw ActorError.leaseLost }
        return .object([
            "input": step.jobInput?.json.verbatim,
            "attempt": job.attempt.number,
            "idempotencyKey": job.idempotencyKey,
            "step": job.attempt.step,
            "leaseMs": job.leaseMillis,
            "checkpoint": try usableCheckpoint(of: step)?.verbatim,
            "timeoutMs": job.hasTimeout ? job.timeoutMillis : nil,
            "traceparent": claim.jobState?.span?.trace?.traceparent,
        ])
    }

    /// Returns the step's checkpoint, unless the job cannot read one of its blobs (W114). After a restore of
    /// the single actor, such a blob is missing, or a later attempt has published it. Logs a warning
    /// in that case.
    private func usableCheckpoint(of step: StepExecution) throws -> Payload? {
        guard let checkpoint = step.checkpoint.map({ Payload($0) }) else { return nil }
        for blob in checkpoint.blobs where blob.owner == host.address {
            if try mayRead(blob: blob.id, in: step) { continue }
            host.logger.warning(
                "\(host.address): a job starts without its checkpoint, because it cannot read blob \(blob.id)"
            )
            return nil
        }
        return checkpoint
    }

    /// Whether a blob is in the job's input, or the job has written it (W95).
    private func mayRead(blob id: String, in step: StepExecution) throws -> Bool {
        if step.jobInput?.blobs[id]?.owner != nil { return true }
        guard let holder = step.blobHolder else { return false }
        return try host.blobs.record(of: id)?.holder == holder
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
        }
        job.valueCount += UInt64(values.count)
        job.leaseMillis = beat.leaseMillis ?? job.leaseMillis
        if job != claim.record.job { host.claims?.lease(claim, storing: job) }
        let operations = applyCheckpoint(of: beat, to: step)
        host.record(operations)
        // If the actor had nothing to record, the change of the claim is still pending.
        host.claims?.recordChanges()
    }

    /// Replaces a leased step's checkpoint if the beat has one, and returns the operations to record.
    private func applyCheckpoint(of beat: JobRequest.Beat, to step: StepExecution) -> [TurnOperation] {
        guard let checkpoint = beat.checkpoint?.bytes else { return [] }
        let entry = run.state.core.checkpoint(step.ticket, json: checkpoint, at: run.now)
        guard let entry else { return [] }
        step.checkpoint = checkpoint
        return [run.put(entry, at: step.node)]
    }

    /// Removes a job's claim, and passes the attempt's span to the step, which ends it with the outcome.
    private func release(_ claim: StepClaim, of step: StepExecution, reason: JobEnd) {
        step.span = claim.jobState?.span.take()
        host.claims?.remove(claim, as: .endJob(reason))
    }

    /// Removes the claim and then records the outcome, so that no other request of the lease is accepted.
    private func finish(_ step: StepExecution, claim: StepClaim, with outcome: JobRequest.Outcome) {
        release(claim, of: step, reason: .finished)
        switch outcome {
        case .output(let output): complete(step, with: output)
        case .error(let type, let message, let isRetryable, let retryAfterMillis):
            let failure = FailureRecord(type: type, message: message.isEmpty ? type : message)
            let delay: Duration? = retryAfterMillis.map { .milliseconds($0) }
            failAttempt(
                of: step, with: failure, kind: isRetryable ? .retryable : .permanent, retryAfter: delay)
        case .released:
            abandonAttempt(
                of: step, failureType: FailureRecord.interrupted,
                reason: "the worker stopped during attempt \(step.attempt)")
        }
    }

    /// Records a worker's output as the step's result, or fails the attempt if it has the wrong type.
    /// A run that has closed meanwhile records no result.
    private func complete(_ step: StepExecution, with output: Payload) {
        guard let remoteJob = step.request.job else { return }
        let result: RecordedValue
        do {
            result = try host.runUserCode(.value) { try remoteJob.decodeOutput(output.bytes) }
        } catch {
            let reason = (error as? ActorError)?.message ?? "\(error)"
            let message = "the worker's output is invalid: \(reason)"
            let failure = FailureRecord(type: "InvalidOutput", message: message)
            failAttempt(of: step, with: failure, kind: .retryable)
            return
        }
        step.endAttempt()
        run.state.core.endLease(step.ticket, isSuccess: true)
        if !run.state.core.isClosed {
            run.steps.finish(step, encodedResult: result.bytes, result: .fresh(result.value))
        }
    }

    /// Ends an attempt whose lease has expired or that has timed out. Does nothing after a renewal.
    private func endAttemptIfOverdue(of step: StepExecution, claim: StepClaim) {
        let expiry = claim.partition.leases.takeExpiry(of: claim)
        guard let expiry, let job = claim.record.job else { return }
        switch expiry {
        case .workerLost:
            release(claim, of: step, reason: .workerLost)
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
        retryAfter delay: Duration? = nil
    ) {
        let isTimeout = kind == .timeout
        step.endAttempt(error: isTimeout ? "timeout" : failure.type)
        run.state.core.endLease(step.ticket, isSuccess: false)
        let isFinal =
            switch kind {
            case .permanent: true
            case .retryable: step.rejectsRetry(run.steps.error(at: step.node, failure: failure))
            // As for a local step, `retryIf` does not receive timeouts.
            case .timeout: false
            }
        run.failures.attemptFailed(step, with: failure, isTimeout: isTimeout, isFinal: isFinal, after: delay)
    }

    /// Ends an attempt that has no outcome. The core decides whether the step is queued again or fails.
    private func abandonAttempt(of step: StepExecution, failureType: String, reason: String) {
        step.endAttempt(error: "abandoned")
        run.steps.emitter.end(step, .interrupted)
        let failure = FailureRecord(type: failureType, message: reason + "; its outcome is unknown")
        let decision = run.state.core.loseLease(step.ticket, with: failure, at: run.now)
        if let decision { run.steps.perform(decision, of: step) }
        if !run.state.core.isClosed { recordStatus(with: []) }
    }

    /// Stores whether the step has a worker. Other records update the status only if the wake time changes.
    private func recordStatus(with operations: [TurnOperation]) {
        run.state.core.updateStatus()
        run.state.core.isChanged = true
        host.record(operations)
    }

    /// Performs a blob request. A job can access only the blobs in its input and those that it wrote (W95).
    /// If this method throws, the caller must reply.
    private func perform(
        _ blobRequest: BlobRequest, for step: StepExecution, replyingTo request: ShardRequest
    ) throws {
        // Only a leased attempt gets here, and each has a holder.
        guard let holder = step.blobHolder else { throw ActorError.internalError }
        /// Passes a request to the actor that stores the blob, by default the step's own actor.
        func forward(_ permitted: BlobRequest, to owner: ActorAddress? = nil) {
            host.perform(permitted, at: owner) { request.reply($0.map(ActorReply.output)) }
        }
        switch blobRequest {
        case .write(var write):
            let existing = try host.blobs.record(of: write.id)
            if let existing, existing.holder != holder { throw ActorError.noBlob(write.id) }
            write.origin = .attempt(holder: holder)
            forward(.write(write))
        case .abort(let id):
            let isOwnBlob = try host.blobs.record(of: id)?.holder == holder
            if isOwnBlob {
                forward(blobRequest)
            } else {
                // Ignore a missing or foreign blob, so that an abort can be repeated and reveals nothing.
                request.reply(.success(.done))
            }
        case .get(let id), .read(let id, _, _):
            guard try mayRead(blob: id, in: step) else { throw ActorError.noBlob(id) }
            let inputBlob = step.jobInput?.blobs[id]
            forward(blobRequest, to: inputBlob?.owner)
        // The worker protocol has no such requests.
        case .list, .delete: throw ActorError.internalError
        }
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

extension Payload {
    /// The references to blobs at any depth of the JSON.
    var blobs: [Blob] {
        let children: [Payload] = members.map { Array($0.values) } ?? elements ?? []
        return (Blob(self).map { [$0] } ?? []) + children.flatMap(\.blobs)
    }
}

extension Blob {
    /// The actor that stores the blob, or nil if the reference has an invalid address.
    fileprivate var owner: ActorAddress? { try? ActorAddress(kind: ActorKind(kind), key: ActorKey(key)) }
}
