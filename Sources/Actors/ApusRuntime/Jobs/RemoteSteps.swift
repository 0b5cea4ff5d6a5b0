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
    func open(_ step: StepExecution, _ job: RemoteJob) {
        do { step.jobInput = try host.runUserCode(.value, job.encodeInput) } catch {
            let failure = FailureRecord(type: "InvalidInput", message: "\(error)")
            return run.steps.perform(.fail(failure, timedOut: false), of: step)
        }
        guard let progress = run.state.core.steps[step.ticket] else { return }
        guard progress.isLeased else { return run.steps.resumeAfterDelay(step.ticket) }
        let (key, attempt) = adoptOutput(of: step)
        let claim: StepClaim? = host.claims?[host.id].first {
            $0.ticket == nil && $0.record.job?.idempotencyKey == key
                && $0.record.job?.attempt.number == attempt.number
        }
        guard let claim, let worker = claim.record.job?.worker else {
            return lose(
                step, FailureRecord.interrupted, "attempt \(attempt.number) was cancelled on its worker")
        }
        _ = run.state.core.wait(for: .job(worker: worker), at: progress.scope, until: nil, as: step.ticket)
        run.permits.didBeginWait(step.ticket, .queued(claim))
        run.catchUp.continueIfReady()
    }

    /// Makes the end of the step's latest attempt close its stream output and release its blobs.
    private func adoptOutput(of step: StepExecution) -> (key: String, attempt: StreamRegistry.Writer) {
        step.attempt = run.state.core.steps[step.ticket]?.attempts ?? 0
        let attempt: StepAttempt = run.steps.attempt(step.attempt, at: step.node)
        let writer = StreamRegistry.Writer(step: attempt.step, number: attempt.number)
        step.blobHolder = JobRecord.blobHolder(attempt.idempotencyKey)
        step.checkpoint = run.state.core.steps[step.ticket]?.failures.last?.checkpoint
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
        guard let request = state.requests.popFirst() else { return expire(claim, step) }
        defer { if claim.needsStep { host.claims?.deliverSoon(claim) } }
        guard case .job(let job) = request.request.operation, claim.accepts(job) else {
            return claim.partition.leases.reject(request)
        }
        var result: Result<ActorReply, ActorError> = .success(.done)
        do {
            switch job {
            case .work: throw ActorError.wrongJobTarget
            case .start(let lease): result = .success(.output(try start(claim, step, on: lease.worker)))
            case .beat(_, let beat): try apply(beat, claim, step)
            case .finish(_, let outcome): finish(claim, step, outcome)
            case .blob(_, let use): return try perform(use, step, request)
            }
        } catch { result = .failure(error as? ActorError ?? .hostFailure(error)) }
        let isDiscarded: Bool = host.commit.isDiscarded
        claim.partition.shard.replyToRead(request, with: isDiscarded ? .failure(.moved) : result)
    }

    private func start(_ claim: StepClaim, _ step: StepExecution, on worker: String) throws -> Payload {
        if !claim.isLeased {
            guard var job = claim.record.job,
                let entry = run.state.core.lease(step.ticket, to: worker, at: run.now)
            else { throw ActorError.leaseLost }
            (job.idempotencyKey, job.attempt) = adoptOutput(of: step)
            (job.worker, job.leaseMillis) = (worker, host.settings.leasePeriod.wholeMilliseconds)
            job.timeoutMillis = step.request.timeout.map { max(1, $0.wholeMilliseconds) } ?? 0
            claim.jobState?.span = run.traces.startSpan(of: step)
            host.claims?.lease(claim, job)
            host.report(.attemptStarted)
            recordStatus(with: [run.put(entry, at: step.node)])
        }
        let job: JobRecord? = claim.record.job
        return .object([
            "input": Payload(step.jobInput).verbatim, "attempt": job?.attempt.number,
            "idempotencyKey": job?.idempotencyKey, "step": job?.attempt.step, "leaseMs": job?.leaseMillis,
            "checkpoint": try usableCheckpoint(of: step)?.verbatim,
            "timeoutMs": job?.timeoutMillis == 0 ? nil : job?.timeoutMillis,
            "traceparent": claim.jobState?.span?.trace?.traceparent,
        ])
    }

    /// Returns the step's checkpoint, unless the job cannot read one of its blobs (W114). After a restore of
    /// the single actor, such a blob is missing, or a later attempt has published it.
    private func usableCheckpoint(of step: StepExecution) throws -> Payload? {
        guard let checkpoint = step.checkpoint.map({ Payload($0) }) else { return nil }
        for blob in checkpoint.blobs where blob.owner == host.address && inputBlob(blob.id, of: step) == nil {
            guard try host.blobs.record(of: blob.id)?.holder != step.blobHolder else { continue }
            host.logger.warning(
                "\(host.address): a job starts without its checkpoint, because it cannot read blob \(blob.id)"
            )
            return nil
        }
        return checkpoint
    }

    private func inputBlob(_ id: String, of step: StepExecution) -> Blob? {
        if step.inputBlobs == nil {
            let blobs: [Blob] = Payload(step.jobInput).blobs
            step.inputBlobs = Dictionary(blobs.map { ($0.id, $0) }) { first, _ in first }
        }
        return step.inputBlobs?[id]
    }

    /// Stores the new values, their count and the checkpoint of a beat in one record.
    private func apply(_ beat: JobRequest.Beat, _ claim: StepClaim, _ step: StepExecution) throws {
        guard var job = claim.record.job else { throw ActorError.leaseLost }
        guard beat.offset <= job.valueCount else {
            throw ActorError.validation(
                "offset must be at most \(job.valueCount), the number of values so far", field: "offset")
        }
        let values: ArraySlice<Payload> = beat.values.dropFirst(Int(job.valueCount - beat.offset))
        if let progress = step.request.job?.progress, !values.isEmpty {
            let encoded: [[UInt8]] = try host.runUserCode(.value) {
                try values.map { try progress.normalize($0.bytes) }
            }
            guard claim.phase != .removed else { throw ActorError.moved }
            job.streamAttempts = try host.streams.emit(encoded, to: progress.settings, by: job.attempt, host)
        }
        job.valueCount += UInt64(values.count)
        job.leaseMillis = beat.leaseMillis ?? job.leaseMillis
        if job != claim.record.job { host.claims?.lease(claim, job) }
        let entry: HistoryEntry? = beat.checkpoint.flatMap {
            run.state.core.checkpoint(step.ticket, $0.bytes, at: run.now)
        }
        if entry != nil { step.checkpoint = beat.checkpoint?.bytes }
        host.record(entry.map { [run.put($0, at: step.node)] } ?? [])
        host.claims?.recordChanges()
    }

    /// Removes the claim and then records the outcome, so that no other request of the lease is accepted.
    private func finish(_ claim: StepClaim, _ step: StepExecution, _ outcome: JobRequest.Outcome) {
        step.span = claim.jobState?.span.take()
        host.claims?.remove(claim, as: .endJob(.finished))
        switch outcome {
        case .output(let output):
            do {
                guard let decode = step.request.job?.decodeOutput else { break }
                let result: RecordedValue = try host.runUserCode(.value) { try decode(output.bytes) }
                step.endAttempt()
                run.state.core.endLease(step.ticket, isSuccess: true)
                if !run.state.core.isClosed { run.steps.finish(step, result.bytes, .fresh(result.value)) }
            } catch {
                let reason: String = (error as? ActorError)?.message ?? "\(error)"
                let message: String = "the worker's output is invalid: \(reason)"
                fail(step, FailureRecord(type: "InvalidOutput", message: message))
            }
        case .error(let type, let message, let isRetryable, let millis):
            let failure = FailureRecord(type: type, message: message.isEmpty ? type : message)
            fail(step, failure, isFinal: !isRetryable, after: millis.map { .milliseconds($0) })
        case .released:
            lose(step, FailureRecord.interrupted, "the worker stopped during attempt \(step.attempt)")
        }
    }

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

    private func fail(
        _ step: StepExecution, _ failure: FailureRecord, isTimeout: Bool = false, isFinal: Bool = false,
        after delay: Duration? = nil
    ) {
        step.endAttempt(error: isTimeout ? "timeout" : failure.type)
        run.state.core.endLease(step.ticket, isSuccess: false)
        let isLast: Bool = isFinal || !isTimeout && step.rejectsRetry(run.steps.error(at: step.node, failure))
        run.failures.attemptFailed(step, failure, isTimeout: isTimeout, isFinal: isLast, after: delay)
    }

    /// Ends an attempt that has no outcome, and queues the step again if its retry policy allows that.
    private func lose(_ step: StepExecution, _ type: String, _ reason: String) {
        step.endAttempt(error: "abandoned")
        run.steps.emitter.end(step, .interrupted)
        let failure = FailureRecord(type: type, message: reason + "; its outcome is unknown")
        if let move = run.state.core.loseLease(step.ticket, failure, at: run.now) {
            run.steps.perform(move, of: step)
        }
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
        var (use, owner): (BlobRequest, ActorAddress?) = (use, nil)
        switch use {
        case .write(var write):
            let known: BlobRecord? = try host.blobs.record(of: write.id)
            guard known == nil || known?.holder == holder else { throw ActorError.noBlob(write.id) }
            write.origin = .attempt(holder: holder)
            use = .write(write)
        case .abort(let id):
            if try host.blobs.record(of: id)?.holder != holder { return request.reply(.success(.done)) }
        case .get(let id), .read(let id, _, _):
            owner = inputBlob(id, of: step)?.owner
            guard try owner != nil || host.blobs.record(of: id)?.holder == holder else {
                throw ActorError.noBlob(id)
            }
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
