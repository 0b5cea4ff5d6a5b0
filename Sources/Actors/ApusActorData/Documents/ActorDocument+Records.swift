import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

extension ActorDocument {
    /// Describes a hibernated actor, omitting its messages and retention status.
    /// - Parameter parking: The reason that the actor is parked, used if its run record contains none.
    package init(_ actor: StoredActor, in storage: some ActorStorage, parking: Parking?) throws {
        self.init(actor.address, actor.createdAt, actor.state ?? [], actor.input)
        let (record, table) = try (actor.runRecord(), ScheduleTable(storage, keepsInputs: false))
        let item = try storage.item(AttributeRecord.itemID, in: .attributes)
        attributes = item.flatMap { try? AttributeRecord.decode($0) }?.json
        add(record, record?.parking ?? parking, table, next: actor.nextWake(besides: table))
        run?.id = record?.identifier(of: actor.id)
    }

    package init(_ address: ActorAddress, _ created: UInt64, _ state: [UInt8], _ input: [UInt8]?) {
        self.init()
        (kind, key, createdAt) = (address.kind.name, address.key.parts, created.instant)
        (self.state, self.input) = (state.isEmpty ? .null : .encoded(state), input.map(JSONValue.encoded))
    }

    package mutating func add(
        _ record: RunRecord?, _ parking: Parking?, _ table: ScheduleTable, next: UInt64?
    ) {
        run = record.map { RunDocument($0, parking, next: next) }
        (parent, callers) = (record?.links.parent, record?.links.callers.nonEmpty)
        let sorted = table.schedules.values.sorted { ($0.nextDueTime, $0.name) < ($1.nextDueTime, $1.name) }
        schedules = sorted.nonEmpty?.map { ScheduleDocument($0, in: table) }
        if table.statuses.hasFailure { failedSchedules = table.endedFailures.nonEmpty?.map(\.document) }
    }
}

extension ScheduleDocument {
    /// Describes a schedule without its input.
    package init(_ schedule: Schedule, in table: ScheduleTable) {
        self.init()
        name = schedule.name
        action = schedule.action
        comes = schedule.rule.description
        timeZone = schedule.rule.timeZone
        missed = "\(schedule.missedPolicy)"
        declared = schedule.isDeclared ? true : nil
        overlap = "\(schedule.overlap)"
        next = schedule.nextDueTime.rawValue.instant
        paused = table.statuses[schedule.name].pause?.document
        last = table.lastFiring(of: schedule.name)?.document
        last?.value = nil
    }
}

extension RunDocument {
    /// Describes a run. `next` is the run's next wake time, if it has one.
    fileprivate init(_ run: RunRecord, _ parking: Parking?, next: UInt64?) {
        self.init()
        let (facts, diagnosis) = (RunFacts(run, parking: parking), run.diagnosis)
        status = RunStatus(rawValue: parking?.statusName ?? run.status.name)
        (since, startedAt) = ((parking?.parkedAt ?? run.statusChangedAt).instant, run.startedAt.instant)
        let isStopped: Bool = run.status.isSuspended || run.status == .cancelled
        reason = parking?.reason ?? (isStopped ? run.detail.nonEmpty : nil)
        waitingFor = reason == nil ? run.detail.nonEmpty : nil
        if waitingFor != nil { activity = run.activity.map { ActivityDocument($0) } }
        activities = diagnosis.activities.nonEmpty?.map { ActivityDocument($0.activity, at: $0.path) }
        explanation = RunExplanation.text(run, parking, next: next)
        step = facts.step.nonEmpty
        error = facts.error?.document()
        closedBy = facts.closer?.name
        failure = run.failureDocument
        // A run that only retries owed rollbacks has not failed.
        if case .resume? = run.pendingCommand?.action, !run.isRollingBackWholeRun { failure = nil }
        (waits, awaits) = (diagnosis.waits.nonEmpty, diagnosis.awaitedRuns.nonEmpty)
        failedBranches = diagnosis.failedBranches.nonEmpty?.map { $0.failure.document(path: $0.path) }
        (output, steering) = (run.output.map(JSONValue.encoded), run.commandDocuments)
        open = run.displayedOperations.nonEmpty?.map { operation in
            let common: JSONMembers = [
                "path": operation.path.description, "segments": operation.path.segments,
                "kind": "\(operation.kind)",
                "status": "\(operation.status)",
            ]
            let detail: JSONMembers =
                switch operation.detail {
                case .branches(let count, let progress):
                    [
                        "branchCount": count, "completedCount": progress?.completedCount,
                        "incompleteCount": progress?.incompleteCount,
                    ]
                case .attempt(let number, let start): ["attempts": number, "attemptStartedAt": start.instant]
                case .terms, nil: [:]
                }
            return .ordered(common + detail)
        }
        previous = run.lineage.previous.map {
            .ordered([
                "status": $0.status.name, "startedAt": $0.startedAt.instant, "endedAt": $0.endedAt.instant,
                "failure": $0.failure?.document(),
            ])
        }
        owedRollbacks = run.owedRollbackCount > 0 ? run.owedRollbackCount : nil
        strikes = run.strikes.nonEmpty?.map { strike in
            StrikeDocument { ($0.at, $0.reason) = (strike.time.instant, strike.reason) }
        }
    }
}

extension RunRecord {
    /// The status that applies to unfinished history entries. Parking suspends them as a pause does.
    package var statusOfEntries: StoredRunStatus { parking == nil || status.hasEnded ? status : .paused }

    package var commandDocuments: [CommandDocument]? {
        recentCommands.nonEmpty?.map { record in
            CommandDocument {
                ($0.at, $0.command) = (record.time.instant, record.command)
                ($0.by, $0.outcome) = (record.requester.nonEmpty, record.outcome)
                $0.rewoundTo = record.rewindTarget
            }
        }
    }
}

extension EntryDocument {
    /// Describes a history entry. An unfinished entry is shown as cancelled if it is inside one of the
    /// `cancelled` branches, or if its run has ended.
    package init(
        _ entry: HistoryEntry, run: [UInt8], cancelled: Set<[PathComponent]>, runStatus: StoredRunStatus
    ) {
        self.init()
        (sequence, path, segments) = (entry.sequence, entry.path.description, entry.path.segments)
        (kind, at, status) = ("\(entry.operation.kind)", entry.recordedAt.instant, "completed")
        switch entry.operation {
        case .step(let state, let count, let log, let start):
            addStep(entry, of: run, attempts: count, log, since: start)
            add(state, runStatus: runStatus)
            if state == .inDoubt { failure = log.lastFailure?.document() }
        case .rollback(let status, let count, let log, let start):
            addStep(entry, of: run, attempts: count, log, since: start)
            add(status.stored, runStatus: runStatus)
        case .turn(.completed(let result)): value = .encoded(result)
        case .turn(.failed(let error)), .attempt(let error?): setFailure(error)
        case .mark(let mark): setFailure(mark.stored)
        case .sleep(let end, let done): (status, until) = (done ? status : "sleeping", end.instant)
        case .next(let end, let taken):
            (status, deadline) = (
                taken == nil ? "waiting" : taken?.isEmpty == true ? "timedOut" : status, end?.instant
            )
            messages = taken?.map(\.document)
        case .wait(let end, let state):
            deadline = end?.instant
            if state != .met { status = state == .waiting ? "waiting" : "timedOut" }
        case .loop(let count, _, let result):
            (status, iteration, value) = (
                result == nil ? "running" : status, count, result.map(JSONValue.encoded)
            )
        case .completion(let number), .release(let number): message = number
        case .send(let sent): to = sent.target
        case .checkpoint, .iteration, .items, .processed, .pruned, .attempt(nil): break
        case .version(let version): value = .encoded(Array(String(version).utf8))
        case .join(let ended), .race(let ended):
            branches = ended.map(\.document)
            let completed = branches?.count { $0.status == "completed" } ?? 0
            if completed < (entry.operation.kind == .join ? ended.count : 1) { status = "failed" }
        case .call(let sent, let end, let state):
            (to, deadline) = (sent.target, end?.instant)
            switch state {
            case .waiting: status = "waiting"
            case .timedOut: status = "timedOut"
            case .inDoubt(let reason):
                outcome = "unknown"
                setFailure(FailureRecord(type: FailureRecord.inDoubt, message: reason), as: "inDoubt")
            case .answered(let reply):
                switch try? ReplyRecord.decode(reply) {
                case .success(let reply):
                    if case .output(let output) = reply { value = .encoded(output.bytes) }
                case .failure(let error): setFailure(FailureRecord(describing: error))
                case nil: status = "failed"
                }
            }
        }
        if to != nil { input = entry.operation.recordedInput.map(JSONValue.encoded) }
        startsChild = entry.operation.startsChild.nilIfFalse
        irreversible = entry.operation.isIrreversibleStep.nilIfFalse
        markIfCancelled(entry, cancelled: cancelled, runStatus: runStatus)
    }

    /// Adds the members that a step and a rollback have in every state.
    private mutating func addStep(
        _ entry: HistoryEntry, of run: [UInt8], attempts count: UInt64, _ log: AttemptLog, since start: UInt64
    ) {
        // Include the idempotency key, so that operators can find the step's request in an external
        // service.
        idempotencyKey = entry.idempotencyKey(run: run)
        outcome = entry.operation.isOutcomeUnknown ? "unknown" : nil
        startedAt = start.instant
        attempts = Int(clamping: count)
        failures = log.failures.nonEmpty?.map { $0.failure.document(of: $0) }
        input = log.input.map(JSONValue.encoded)
        if let origin = log.origin, origin.worker != nil {
            input = origin.input.map(JSONValue.encoded)
            task = origin.task
            worker = origin.worker
        }
        if let tail = log.tail { add(tail) }
    }

    private mutating func markIfCancelled(
        _ entry: HistoryEntry, cancelled: Set<[PathComponent]>, runStatus: StoredRunStatus
    ) {
        guard ["running", "retrying", "sleeping", "waiting", "inDoubt"].contains(status) else { return }
        // A rollback continues in a cancelled branch.
        if entry.operation.kind == .rollback, !runStatus.hasEnded { return }
        let isCancelled: Bool = runStatus == .cancelled || BranchCancellation.isInside(entry, of: cancelled)
        guard isCancelled || runStatus.hasEnded else { return }
        // A loop that was not cancelled and has no result has thrown an error.
        (status, retryAt) = (entry.operation.kind == .loop && !isCancelled ? "failed" : "cancelled", nil)
    }

    private mutating func add(_ state: StepState, runStatus: StoredRunStatus) {
        switch state {
        case .started: status = "running"
        case .inDoubt: status = "inDoubt"
        case .completed(let result): value = .encoded(result)
        case .retrying(let time, _):
            (status, retryAt) = (attempts == 0 ? "due" : "retrying", time > 0 ? time.instant : nil)
        case .leased(let lease, _):
            // A run that stops revokes its leases without changing their entries.
            if runStatus.hasEnded || runStatus.isSuspended || runStatus == .rollingBack {
                add(.retrying(at: lease.updatedAt), runStatus: runStatus)
            } else {
                status = "running"
                outcome = nil
            }
        case .failed(let error, let timedOut): setFailure(error, as: timedOut ? "timedOut" : "failed")
        case .uncommitted(let result, let error):
            value = .encoded(result)
            setFailure(error)
        case .commitPending(let result, let reason):
            value = .encoded(result)
            setFailure(.pendingCommit(because: reason), as: "running")
        }
    }

    private mutating func add(_ tail: LogTail) {
        omittedLogLines = tail.omittedCount > 0 ? tail.omittedCount : nil
        log = tail.lines.map { line in
            LogLine {
                $0.at = line.time.instant
                $0.attempt = line.attempt
                $0.level = line.level
                $0.message = line.text
            }
        }
    }

    private mutating func setFailure(_ error: FailureRecord, as status: String = "failed") {
        (self.status, failure) = (status, error.document())
    }
}

extension HistoryPath {
    /// The path's components if any of them contains a slash, which makes the joined path ambiguous.
    /// Otherwise nil.
    fileprivate var segments: [String]? {
        let names = components.map(\.description)
        return names.contains { $0.utf8.contains(UInt8(ascii: "/")) } ? names : nil
    }
}

extension FailureRecord {
    package func document(path: String? = nil, of attempt: AttemptRecord? = nil) -> FailureDocument {
        FailureDocument {
            ($0.path, $0.type, $0.message) = (path, type, message)
            ($0.startedAt, $0.endedAt) = (attempt?.startedAt.instant, attempt?.endedAt.instant)
            $0.code = actorErrorCode
            $0.description = errorDescription
            $0.task = attempt?.job?.task
            $0.worker = attempt?.job?.worker
            $0.traceback = attempt?.job?.traceback
        }
    }
}

extension TakenMessage {
    fileprivate var document: EntryDocument.ReceivedMessage {
        EntryDocument.ReceivedMessage {
            $0.id = number
            $0.queue = queue
            $0.body = .encoded(body)
            $0.sender = sender.flatMap { try? RequestContext.decode($0) }?.name
        }
    }
}

extension DeliveryFailure {
    package var document: ListMessages.Failure {
        ListMessages.Failure {
            $0.error = FailureRecord(type: type, message: message, errorDescription: errorDescription)
                .document()
            $0.step = step?.path
            $0.attempts = step?.attempts
            $0.deliveries = deliveryCount
            $0.decision = decision
        }
    }
}

extension UndeliveredMessage {
    /// The error's code and message; nil if the error cannot be decoded.
    package var reason: String? {
        guard case .failure(let error)? = try? ReplyRecord.decode(error) else { return nil }
        return "\(error.group).\(error.code): \(error.message)"
    }
}

extension BranchRecord {
    fileprivate var document: EntryDocument.Branch {
        EntryDocument.Branch {
            $0.name = name
            switch outcome {
            case .completed(let value): ($0.status, $0.value) = ("completed", .encoded(value))
            case .failed(let failure): ($0.status, $0.failure) = ("failed", failure.document())
            case .cancelled: $0.status = "cancelled"
            }
        }
    }
}

extension StoredActor {
    /// The run's wake time in microseconds since 1970; nil if there is none or a schedule is due first.
    fileprivate func nextWake(besides schedules: ScheduleTable) -> UInt64? {
        guard case .at(let time) = WakeTime(stored: wakeAt), time != schedules.wakeTime?.rawValue else {
            return nil
        }
        return time
    }
}
