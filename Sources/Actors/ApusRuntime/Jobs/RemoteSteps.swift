import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import DequeModule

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
        let (key, writer) = (
            attempt.idempotencyKey, StreamRegistry.Writer(step: attempt.step, number: attempt.number)
        )
        step.blobHolder = JobRecord.blobHolder(key)
        if step.request.job?.progress != nil { step.streamWriter = writer }
        return (key, writer)
    }

    /// Handles the next pending request of a claim whose step is open. If there is none, checks its lease.
    func serve(_ claim: StepClaim) {
        guard let step = claim.ticket.flatMap({ run.steps[$0] }), let state = claim.jobState else { return }
        // No attempt may begin while a stop message can cancel its scope.
        guard claim.isLeased || !run.stopGate.blocks(step.node) else { return }
        host.touch()
        guard let request = state.requests.popFirst() else { return expire(claim, step) }
        defer { if claim.needsStep { host.claims?.deliverSoon(claim) } }
        guard case .job(let job) = request.request.operation, claim.accepts(job) else {
            return claim.partition.leases.reject(request)
        }
        let result: Result<ActorReply, ActorError>
        do {
            switch job {
            case .work: throw ActorError.wrongJobTarget
            case .start(let lease): result = .success(.output(try start(claim, step, on: lease.worker)))
            case .beat(_, let beat): result = .success(try apply(beat, claim, step))
            case .finish(_, let outcome): result = .success(finish(claim, step, outcome))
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
            func millis(_ duration: Duration) -> UInt64 { UInt64(max(1, duration.wholeMicroseconds / 1_000)) }
            (job.idempotencyKey, job.attempt) = adoptOutput(of: step)
            (job.worker, job.leaseMillis) = (worker, millis(host.settings.leasePeriod))
            job.timeoutMillis = step.request.timeout.map(millis) ?? 0
            host.claims?.lease(claim, job)
            host.report(.attemptStarted)
            recordStatus(with: [run.put(entry, at: step.node)])
        }
        let job: JobRecord? = claim.record.job
        let checkpoint: [UInt8]? = run.state.core.steps[step.ticket]?.failures.last?.checkpoint
        return .object([
            "input": Payload(step.jobInput).verbatim, "attempt": job?.attempt.number,
            "idempotencyKey": job?.idempotencyKey, "step": job?.attempt.step, "leaseMs": job?.leaseMillis,
            "checkpoint": checkpoint.map { Payload($0).verbatim },
            "timeoutMs": job?.timeoutMillis == 0 ? nil : job?.timeoutMillis,
            "traceparent": run.traces.trace(at: step.node)?.traceparent,
        ])
    }

    /// Stores the new values, their count and the checkpoint of a beat in one record.
    private func apply(
        _ beat: JobRequest.Beat, _ claim: StepClaim, _ step: StepExecution
    ) throws -> ActorReply {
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
        host.record(entry.map { [run.put($0, at: step.node)] } ?? [])
        host.claims?.recordChanges()
        return .done
    }

    /// Removes the claim and then records the outcome, so that no other request of the lease is accepted.
    private func finish(
        _ claim: StepClaim, _ step: StepExecution, _ outcome: JobRequest.Outcome
    ) -> ActorReply {
        host.claims?.remove(claim, as: .endJob(isWorkerLost: false))
        switch outcome {
        case .output(let output):
            do {
                guard
                    let result = try host.runUserCode(
                        .value, { try step.request.job?.decodeOutput(output.bytes) })
                else { break }
                run.state.core.endLease(step.ticket, isSuccess: true)
                if !run.state.core.isClosed { run.steps.finish(step, result.bytes, .fresh(result.value)) }
            } catch {
                let reason: String = (error as? ActorError)?.message ?? "\(error)"
                fail(
                    step,
                    FailureRecord(type: "InvalidOutput", message: "the worker's output is invalid: \(reason)")
                )
            }
        case .error(let type, let message, let isRetryable, let millis):
            let failure = FailureRecord(type: type, message: message.isEmpty ? type : message)
            fail(step, failure, isFinal: !isRetryable, after: millis.map { .milliseconds($0) })
        case .released:
            lose(step, FailureRecord.interrupted, "the worker stopped during attempt \(step.attempt)")
        }
        return .done
    }

    private func expire(_ claim: StepClaim, _ step: StepExecution) {
        switch claim.partition.leases.takeExpiry(of: claim) {
        case nil: break
        case .workerLost:
            let worker: String = claim.record.job?.worker ?? ""
            host.claims?.remove(claim, as: .endJob(isWorkerLost: true))
            lose(
                step, FailureRecord.workerLost,
                "worker \"\(worker)\" stopped responding during attempt \(step.attempt)")
        case .timedOut:
            let limit: Duration = .milliseconds(claim.record.job?.timeoutMillis ?? 0)
            host.claims?.remove(claim)
            let message: String = "the attempt timed out after \(limit) without progress"
            fail(step, FailureRecord(type: FailureRecord.timedOut, message: message), isTimeout: true)
        }
    }

    private func fail(
        _ step: StepExecution, _ failure: FailureRecord, isTimeout: Bool = false, isFinal: Bool = false,
        after delay: Duration? = nil
    ) {
        run.state.core.endLease(step.ticket, isSuccess: false)
        run.steps.attemptFailed(step, failure, isTimeout: isTimeout, isFinal: isFinal, after: delay)
    }

    /// Ends an attempt that has no outcome, and queues the step again if its retry policy allows that.
    private func lose(_ step: StepExecution, _ type: String, _ reason: String) {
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
        guard let actor = host as? LiveActor, let holder = step.blobHolder else {
            throw ActorError.internalError
        }
        var (use, owner): (BlobRequest, ActorAddress?) = (use, nil)
        switch use {
        case .write(var write):
            let known: BlobRecord? = try actor.parts.blobs.record(of: write.id)
            guard known == nil || known?.holder == holder else { throw ActorError.noBlob(write.id) }
            write.origin = .attempt(holder: holder)
            use = .write(write)
        case .abort(let id):
            guard try actor.parts.blobs.record(of: id)?.holder == holder else {
                return request.reply(.success(.done))
            }
        case .get(let id), .read(let id, _, _):
            if let blob = Payload(step.jobInput).blob(withID: id) {
                owner = try? ActorAddress(kind: ActorKind(blob.kind), key: ActorKey(blob.key))
            }
            guard try owner != nil || actor.parts.blobs.record(of: id)?.holder == holder else {
                throw ActorError.noBlob(id)
            }
        case .list, .delete: throw ActorError.internalError
        }
        BlobService.perform(use, at: owner, for: actor) { request.reply($0.map(ActorReply.output)) }
    }
}

extension Payload {
    /// Finds the reference to a blob at any depth of the JSON.
    fileprivate func blob(withID id: String) -> Blob? {
        if let blob = Blob(self), blob.id == id { return blob }
        for child in members.map({ Array($0.values) }) ?? elements ?? [] {
            if let blob = child.blob(withID: id) { return blob }
        }
        return nil
    }
}
