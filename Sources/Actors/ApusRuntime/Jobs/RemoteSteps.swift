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
    let run: RunContext

    private var host: any RunHost { run.host }

    /// Queues an unfinished step that the code has reached, or reconnects it to the job that a worker runs.
    /// Fails the step without a retry if its input cannot be encoded.
    func open(_ step: StepExecution, _ job: RemoteJob) {
        do {
            step.jobInput = JobInput(try host.runUserCode(.value, job.encodeInput))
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
        let (key, attempt) = adoptOutput(of: step)
        let claim = host.claims?[host.id].first { claim in
            guard claim.ticket == nil, let job = claim.record.job else { return false }
            return job.idempotencyKey == key && job.attempt.number == attempt.number
        }
        guard let claim else {
            lose(step, FailureRecord.interrupted, "attempt \(attempt.number) was cancelled on its worker")
            return
        }
        _ = run.state.core.wait(for: .job, at: step.request.scope, until: nil, as: step.ticket)
        run.permits.didBeginWait(step.ticket, .queued(claim))
        run.catchUp.continueIfReady()
    }

    /// Makes the end of the step's latest attempt close its stream output and release its blobs.
    /// - Returns: The step's idempotency key, and the attempt's identity in streams.
    private func adoptOutput(of step: StepExecution) -> (key: String, attempt: StreamRegistry.Writer) {
        step.attempt = run.state.core.steps[step.ticket]?.attempts ?? 0
        let attempt: StepAttempt = run.steps.attempt(step.attempt, at: step.node)
        let writer = StreamRegistry.Writer(step: attempt.step, number: attempt.number)
        step.blobHolder = JobRecord.blobHolder(attempt.idempotencyKey)
        step.checkpoint = run.state.core.steps[step.ticket]?.log.checkpoint
        if step.request.job?.progress != nil { step.streamWriter = writer }
        return (attempt.idempotencyKey, writer)
    }

    /// Handles the next pending request of a claim whose step is open. If there is none, checks its lease.
    func serve(_ claim: StepClaim) {
        guard let step = claim.ticket.flatMap({ run.steps[$0] }), let state = claim.jobState else { return }
        // No attempt may begin while a stop message can cancel its scope.
        guard claim.isLeased || !run.stopGate.blocks(step.node) else { return }
        host.touch()
        // After a failover, another span covers the rest of the attempt.
        if claim.isLeased, state.span == nil { state.span = run.traces.startSpan(of: step) }
        guard let request = state.requests.popFirst() else {
            expire(claim, step)
            return
        }
        // Check the lease again, because it may have changed while the request was waiting.
        if case .job(let job) = request.request.operation, claim.accepts(job) {
            respond(to: request, job, claim, step)
        } else {
            claim.partition.leases.reject(request)
        }
        if claim.needsStep { host.claims?.deliverSoon(claim) }
    }

    /// Performs a worker's request, and replies once its changes are committed.
    private func respond(
        to request: ShardRequest, _ job: JobRequest, _ claim: StepClaim, _ step: StepExecution
    ) {
        var result: Result<ActorReply, ActorError> = .success(.done)
        do {
            switch job {
            case .work: throw ActorError.wrongJobTarget
            case .start(let lease):
                // A worker repeats this request if it loses the response.
                if !claim.isLeased { try beginAttempt(claim, step, on: lease.worker) }
                result = .success(.output(try assignment(claim, step)))
            case .beat(_, let beat): try apply(beat, claim, step)
            case .finish(_, let outcome): finish(claim, step, outcome)
            case .blob(_, let use):
                // A blob request sends its own reply.
                try perform(use, step, request)
                return
            }
        } catch {
            result = .failure(error as? ActorError ?? .hostFailure(error))
        }
        // A discarded activation has stored nothing, so the worker must repeat the request.
        if host.commit.isDiscarded { result = .failure(.moved) }
        claim.partition.shard.replyToRead(request, with: result)
    }

    /// Leases the step's next attempt to a worker. One record stores the history entry and the claim.
    private func beginAttempt(_ claim: StepClaim, _ step: StepExecution, on worker: String) throws {
        guard var job = claim.record.job else { throw ActorError.leaseLost }
        let entry = run.state.core.lease(step.ticket, to: worker, at: run.now)
        guard let entry else { throw ActorError.leaseLost }
        (job.idempotencyKey, job.attempt) = adoptOutput(of: step)
        job.worker = worker
        job.leaseMillis = host.settings.leasePeriod.wholeMilliseconds
        job.setTimeout(step.request.timeout)
        claim.jobState?.span = run.traces.startSpan(of: step)
        host.claims?.lease(claim, job)
        host.report(.attemptStarted)
        recordStatus(with: [run.put(entry, at: step.node)])
    }

    /// Returns the data that a worker needs to run a leased attempt.
    private func assignment(_ claim: StepClaim, _ step: StepExecution) throws -> Payload {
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
    /// the single actor, such a blob is missing, or a later attempt has published it.
    private func usableCheckpoint(of step: StepExecution) throws -> Payload? {
        guard let checkpoint = step.checkpoint.map({ Payload($0) }) else { return nil }
        for blob in checkpoint.blobs where blob.owner == host.address {
            if try mayRead(blob: blob.id, step) { continue }
            host.logger.warning(
                "\(host.address): a job starts without its checkpoint, because it cannot read blob \(blob.id)"
            )
            return nil
        }
        return checkpoint
    }

    /// Whether a blob is in the job's input, or the job has written it (W95).
    private func mayRead(blob id: String, _ step: StepExecution) throws -> Bool {
        if step.jobInput?.blobs[id]?.owner != nil { return true }
        guard let holder = step.blobHolder else { return false }
        return try host.blobs.record(of: id)?.holder == holder
    }

    /// Stores the new values, their count and the checkpoint of a beat in one record.
    private func apply(_ beat: JobRequest.Beat, _ claim: StepClaim, _ step: StepExecution) throws {
        guard var job = claim.record.job else { throw ActorError.leaseLost }
        guard beat.offset <= job.valueCount else {
            throw ActorError.validation(
                "offset must be at most \(job.valueCount), the number of values so far", field: "offset")
        }
        // A repeated beat begins with values that are already stored.
        let values = beat.values.dropFirst(Int(job.valueCount - beat.offset))
        if let progress = step.request.job?.progress, !values.isEmpty {
            let encoded: [[UInt8]] = try host.runUserCode(.value) {
                try values.map { try progress.normalize($0.bytes) }
            }
            // The epoch can end while the user's decoder runs.
            guard claim.phase != .removed else { throw ActorError.moved }
            job.streamAttempts = try host.streams.emit(encoded, to: progress.settings, by: job.attempt, host)
        }
        job.valueCount += UInt64(values.count)
        job.leaseMillis = beat.leaseMillis ?? job.leaseMillis
        if job != claim.record.job { host.claims?.lease(claim, job) }
        var operations: [TurnOperation] = []
        if let checkpoint = beat.checkpoint?.bytes {
            let entry = run.state.core.checkpoint(step.ticket, checkpoint, at: run.now)
            if let entry {
                step.checkpoint = checkpoint
                operations.append(run.put(entry, at: step.node))
            }
        }
        host.record(operations)
        host.claims?.recordChanges()
    }

    /// Removes the claim and then records the outcome, so that no other request of the lease is accepted.
    private func finish(_ claim: StepClaim, _ step: StepExecution, _ outcome: JobRequest.Outcome) {
        step.span = claim.jobState?.span.take()
        host.claims?.remove(claim, as: .endJob(.finished))
        switch outcome {
        case .output(let output): complete(step, with: output)
        case .error(let type, let message, let isRetryable, let retryAfterMillis):
            let failure = FailureRecord(type: type, message: message.isEmpty ? type : message)
            fail(step, failure, isFinal: !isRetryable, after: retryAfterMillis.map { .milliseconds($0) })
        case .released:
            lose(step, FailureRecord.interrupted, "the worker stopped during attempt \(step.attempt)")
        }
    }

    /// Records a worker's output as the step's result, or fails the attempt if it has the wrong type.
    private func complete(_ step: StepExecution, with output: Payload) {
        guard let job = step.request.job else { return }
        let result: RecordedValue
        do {
            result = try host.runUserCode(.value) { try job.decodeOutput(output.bytes) }
        } catch {
            let reason = (error as? ActorError)?.message ?? "\(error)"
            let message = "the worker's output is invalid: \(reason)"
            fail(step, FailureRecord(type: "InvalidOutput", message: message))
            return
        }
        step.endAttempt()
        run.state.core.endLease(step.ticket, isSuccess: true)
        if !run.state.core.isClosed { run.steps.finish(step, result.bytes, .fresh(result.value)) }
    }

    /// Ends an attempt whose lease has expired or that has timed out. Does nothing after a renewal.
    private func expire(_ claim: StepClaim, _ step: StepExecution) {
        let expiry: JobEnd? = claim.partition.leases.takeExpiry(of: claim)
        guard let expiry, let job = claim.record.job else { return }
        step.span = claim.jobState?.span.take()
        host.claims?.remove(claim, as: .endJob(expiry))
        if expiry == .workerLost {
            let reason: String = "worker \"\(job.worker)\" stopped responding during attempt \(step.attempt)"
            lose(step, FailureRecord.workerLost, reason)
        } else {
            let limit: Duration = .milliseconds(job.timeoutMillis)
            let message: String = "the attempt timed out after \(limit) without progress"
            fail(step, FailureRecord(type: FailureRecord.timedOut, message: message), isTimeout: true)
        }
    }

    /// Ends an attempt with a failure that counts against the retry limit.
    private func fail(
        _ step: StepExecution, _ failure: FailureRecord, isTimeout: Bool = false, isFinal: Bool = false,
        after delay: Duration? = nil
    ) {
        step.endAttempt(error: isTimeout ? "timeout" : failure.type)
        run.state.core.endLease(step.ticket, isSuccess: false)
        var isLast = isFinal
        // As for a local step, `retryIf` does not receive timeouts.
        if !isFinal, !isTimeout { isLast = step.rejectsRetry(run.steps.error(at: step.node, failure)) }
        run.failures.attemptFailed(step, failure, isTimeout: isTimeout, isFinal: isLast, after: delay)
    }

    /// Ends an attempt that has no outcome, and queues the step again if its retry policy allows that.
    private func lose(_ step: StepExecution, _ type: String, _ reason: String) {
        step.endAttempt(error: "abandoned")
        run.steps.emitter.end(step, .interrupted)
        let failure = FailureRecord(type: type, message: reason + "; its outcome is unknown")
        let move = run.state.core.loseLease(step.ticket, failure, at: run.now)
        if let move { run.steps.perform(move, of: step) }
        if !run.state.core.isClosed { recordStatus(with: []) }
    }

    /// Stores whether the step has a worker. Other records update the status only if the wake time changes.
    private func recordStatus(with operations: [TurnOperation]) {
        run.state.core.updateStatus()
        run.state.core.isChanged = true
        host.record(operations)
    }

    /// Performs a blob request. A job can access only the blobs in its input and those that it wrote (W95).
    private func perform(_ use: BlobRequest, _ step: StepExecution, _ request: ShardRequest) throws {
        guard let holder = step.blobHolder else { throw ActorError.internalError }
        var use = use
        var owner: ActorAddress?
        switch use {
        case .write(var write):
            let known: BlobRecord? = try host.blobs.record(of: write.id)
            guard known == nil || known?.holder == holder else { throw ActorError.noBlob(write.id) }
            write.origin = .attempt(holder: holder)
            use = .write(write)
        case .abort(let id):
            // Ignore a missing or foreign blob, so that an abort can be repeated and reveals nothing.
            if try host.blobs.record(of: id)?.holder != holder {
                request.reply(.success(.done))
                return
            }
        case .get(let id), .read(let id, _, _):
            guard try mayRead(blob: id, step) else { throw ActorError.noBlob(id) }
            owner = step.jobInput?.blobs[id]?.owner
        case .list, .delete: throw ActorError.internalError
        }
        host.perform(use, at: owner) { request.reply($0.map(ActorReply.output)) }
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
    fileprivate var owner: ActorAddress? { try? ActorAddress(kind: ActorKind(kind), key: ActorKey(key)) }
}
