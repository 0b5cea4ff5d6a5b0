import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore

/// Performs a management command on an actor in memory, and records the command and its author in the run
/// record.
struct ManagementCommand {
    let steering: Steering
    let request: ShardRequest
    let actor: LiveActor

    /// The stored reason why the actor is parked. It is nil if the actor is not parked, or was loaded without
    /// its user code just for this command.
    private var parking: Parking? { actor.lifecycle.isCommandOnly ? nil : actor.run.record.parking }

    private var loadFailure: LoadFailure? { actor.partition.actors.unreadableActors[actor.id] }

    /// The error to report if the deployed code cannot load the actor.
    private var unreadableError: ActorError? { loadFailure?.rejection }

    /// False for another run, and for a token with only the scope `cancel`. A request from the node's own
    /// process has no context.
    private var isFromOperator: Bool {
        if request.isStoredCall { return false }
        return request.request.context?.scopes.allow(.operate) ?? true
    }

    /// Performs the command and replies. If `violation` is set, the command's condition was not met, and
    /// `violation` is sent as the reply instead.
    func perform(unless violation: SteeringOutcome? = nil) {
        if !steering.isPreview { actor.touch() }
        defer {
            actor.deactivation.unloadIfCommandOnly()
            actor.run.settle()
        }
        if actor.replyIfDuplicate(request) { return }
        // A command could store the entries whose values were not loaded.
        if actor.parts.exceedsMemory {
            actor.rejectParked(request, .exceedsMemory)
            return
        }
        // A resend that has begun has met its conditions, and may have changed their result.
        let hasBegun = request.resendStage != nil
        if !hasBegun, let violation {
            return actor.replyToRead(request, with: .success(.output(violation.document)))
        }
        do {
            try checkOptions()
            try checkDestruction()
            if steering.renewsRetention { actor.parts.retention.markUsedByCommand(actor) }
            if !hasBegun, let statusViolation {
                replyUnchanged(statusViolation)
                return
            }
            switch try dispatch() {
            // The command may have settled or restarted a child for which its parent waits.
            case .recorded: actor.partition.calls.childRollbacks.runStopped(at: actor.address)
            case .skipped(let reason): replyUnchanged(.skipped(reason))
            case .unchanged(let detail): replyUnchanged(SteeringOutcome(changed: false, detail: detail))
            case .previewed(let detail, let totals): replyUnchanged(.preview(detail, totals))
            }
        } catch {
            actor.replyToRead(request, with: .failure(actor.turns.publicError(error, of: steering.name)))
        }
    }

    private func checkOptions() throws(ActorError) {
        guard steering.actorCommand.supportedOptions.isSuperset(of: steering.options) else {
            throw .validation("\(steering.name) does not support one of these options", field: "options")
        }
        if steering.options.isSuperset(of: [.redeliverMessages, .discardMessages]) {
            throw .validation("messages are either redelivered or discarded", field: "messages")
        }
        guard steering.repeats.isEmpty || steering.actorCommand.acceptsRepeats else {
            throw .validation("\(steering.name) does not support \"repeat\"", field: "repeat")
        }
    }

    /// A destroyed actor keeps its completed work, so a parent can no longer roll it back.
    private func checkDestruction() throws(ActorError) {
        try Destruction(actor: actor).admit(request.request.operation)
        if actor.isBeingDestroyed, request.childEnding == .rollBack { throw .beingDestroyed(actor.address) }
    }

    /// Replies to a command that had no effect. Another run's command is repeated after a crash, when a later
    /// command may have restarted this run, so its outcome is stored.
    private func replyUnchanged(_ outcome: SteeringOutcome) {
        let reply = ActorReply.output(outcome.document)
        guard request.isStoredCall else {
            actor.replyToRead(request, with: .success(reply))
            return
        }
        actor.record(confirmation(with: reply))
    }

    /// The outcome if the run has none of the statuses in `ifStatus`, and otherwise nil.
    private var statusViolation: SteeringOutcome? {
        let status = parking?.statusName ?? actor.run.record.status.name
        let matchesAsParked = unreadableError != nil && steering.ifStatus.contains("parked")
        let names: [String] = parking == nil ? [status, actor.run.record.workflowStatus.name] : [status]
        let matches =
            steering.ifStatus.isEmpty || names.contains(where: steering.ifStatus.contains) || matchesAsParked
        return matches ? nil : .skipped("the run is now \(status)")
    }

    private var runCommands: RunCommands {
        let repetition = RepetitionCheck(steering: steering, request: request, actor: actor)
        return actor.run.commands(
            RunCommands.Request(
                steering: steering, parent: request.parent,
                startsReversibleChild: request.startsReversibleChild, isFromRun: request.isStoredCall,
                childEnding: request.childEnding, hasCode: !actor.lifecycle.isCommandOnly,
                actions: RepeatedActions(kinds: actor.shard.kinds), claimActor: claimActor,
                recordCommand: recordCommand,
                checkRepetition: { try repetition.perform($0) }))
    }

    /// Executes the command. After `.recorded`, its handler is responsible for the reply.
    private func dispatch() throws -> RunCommandResult {
        let commands: RunCommands = runCommands
        let messages = MessageCommands(actor: actor, steering: steering, recordCommand: recordCommand)
        let steps = StepSettlement(commands: commands, retryLater: retryInLaterRound)
        let undelivered = UndeliveredCommands(actor: actor, recordCommand: recordCommand)
        switch steering.actorCommand {
        case .pause: return try commands.pause()
        case .resume: return try commands.resume()
        case .rewind(let step, _): return try commands.rewind(to: step)
        case .restart(let input):
            if !deferIfParked() { return try commands.restart(input: input?.bytes) }
        case .recover:
            try requireRunnableCode()
            let doubts = DoubtCommands(commands: commands, retryLater: retryInLaterRound)
            return try RecoveryCommands(commands: commands).recover(
                resume: resume, repeatDoubts: doubts.attemptAgain)
        case .retry: return try commands.retryNow()
        case .failStep(let name): return try steps.fail(name)
        case .completeStep(let name, let result): return try steps.complete(name, with: result)
        case .resolveRollback(let id): return try RollbackSettlement(commands: commands).resolve(id)
        case .skipMessage(let number, let queue): return try skip(commands).perform(number, in: queue)
        case .resendUndelivered:
            return try result {
                try undelivered.resend(
                    request, repeatsChanges: steering.options.contains(.repeatChanges),
                    noteCommand: noteCommand, deferUntilApplied: deferUntilApplied)
            }
        case .discardUndelivered where steering.isPreview: return try messages.previewDiscard()
        case .discardUndelivered: return try result(of: undelivered.discard)
        case .purge(let queue): return try messages.purge(queue, request)
        case .cancelMessage(let number, let queue):
            return try messages.cancel(number, in: queue, skip(commands))
        case .redeliver(let queue, let number, let target, let body):
            return try messages.redeliver(number, from: queue, to: target, body: body)
        case .cancel where request.childEnding == .rollBack:
            if !deferIfParked() { return try ChildRollback(commands: commands).perform() }
        case .cancel(let rollback):
            if let parent = request.parent, parent.actorHash != actor.run.record.parent?.actorHash {
                return .unchanged(detail: "the run was not started by \(steering.by)")
            }
            // Treat an ended run as cancellable while calls to it are suspended, because one may restart it.
            let isMoot = actor.hasRunEnded && !actor.partition.calls.hasSuspended(to: actor.address)
            if isMoot || !deferIfParked() {
                return try RunClosing(commands: commands).cancel(
                    rollback: rollback == true, isOperator: isFromOperator)
            }
        case .park: return result(of: park)
        case .release: return try result(of: release)
        case .keep: return try result { try setRetentionExempt(true) }
        case .unkeep: return try result { try setRetentionExempt(false) }
        case .readImage(let piece):
            // Reject the command before it waits, so that it cannot delay the requests to a released actor.
            let restore = ImageRestore(actor: actor)
            try restore.requireParked()
            if !deferUntilApplied() { return .unchanged(detail: try restore.readImage(piece)) }
        case .restore(let piece, let source): return try restore(piece, from: source)
        case .cancelSchedule(let name): return try schedule(name).cancel()
        case .pauseSchedule(let name): return try schedule(name).pause()
        case .resumeSchedule(let name): return try schedule(name).resume()
        case .runSchedule(let name): return try runnableSchedule(name).run()
        case .runMissedTime(let name, let time): return try runnableSchedule(name).run(for: time)
        }
        return .recorded
    }

    private func restore(_ piece: String, from source: String) throws -> RunCommandResult {
        let chunk = try RestoredChunk(piece, of: steering, in: actor.partition)
        let restore = ImageRestore(actor: actor)
        try restore.admit(chunk)
        if steering.isPreview { return .previewed(detail: "the actor can be restored") }
        try restore.write(chunk, from: source, request, confirm: recordCommand)
        return .recorded
    }

    private func skip(_ commands: RunCommands) -> MessageSkip {
        MessageSkip(commands: commands, requireRunnableCode: requireRunnableCode, resume: resume)
    }

    /// Repeats the request after the run's code has had time to replay. The request's deadline applies.
    private func retryInLaterRound() {
        let partition: OwnedPartition = actor.partition
        partition.shard.executor.postToNextRound { [request] in
            if !request.isFinished { partition.retryWhenApplied(request) }
        }
    }

    /// Calls a handler that returns why nothing has changed, or nil if it has recorded a change.
    private func result(of handler: () throws -> String?) rethrows -> RunCommandResult {
        try handler().map { .unchanged(detail: $0) } ?? .recorded
    }

    private func schedule(_ name: String) -> ScheduleCommands {
        ScheduleCommands(name: name, steering: steering, actor: actor, recordCommand: recordCommand)
    }

    private func runnableSchedule(_ name: String) throws -> ScheduleCommands {
        if let parking { throw ActorError.parked(actor.address, parking) }
        if let unreadableError { throw unreadableError }
        return schedule(name)
    }

    /// If the actor is parked and another run sent the command, suspends the command until an operator
    /// releases the actor, because that run cannot retry it. The command is rejected if too many calls are
    /// already suspended.
    /// - Returns: Whether the command was suspended or rejected.
    private func deferIfParked() -> Bool {
        guard request.isStoredCall, let parking else { return false }
        actor.rejectParked(request, .parked(actor.address, parking))
        return true
    }

    /// Retries the command after the state store has applied the actor's records. Returns false without
    /// deferring it if they are already applied.
    private func deferUntilApplied() -> Bool {
        let partition = actor.partition
        let request = request
        guard actor.appliedPosition < actor.lastPosition else { return false }
        partition.whenApplied(actor.lastPosition) {
            partition.shard.post { partition.dispatcher.retry(request) }
        }
        return true
    }

    private func noteCommand(_ detail: String) {
        actor.run.addCommand(
            CommandRecord(
                time: actor.now.rawValue, by: steering.by, command: steering.name,
                outcome: steering.addingReason(to: detail))
        )
    }

    /// Adds the command to the run's record, and prepares the response.
    private func recordCommand(_ detail: String) -> RunChange {
        noteCommand(detail)
        return confirmation(with: .output(SteeringOutcome(changed: true, detail: detail).document))
    }

    /// Stores the reply for retries, and sends it after the commit.
    private func confirmation(with reply: ActorReply) -> RunChange {
        let memory = actor.parts.deduplication.storeOutcome(request.request, .result(.success(reply)), actor)
        return RunChange(operations: memory) { request.reply(.success(reply)) }
    }

    private func claimActor(needsCode: Bool) throws {
        if let parking { throw ActorError.parked(actor.address, parking) }
        if actor.lifecycle.isCommandOnly { return actor.lifecycle.unblockCode() }
        if needsCode, let rejection = actor.lifecycle.rejection { throw rejection }
    }

    /// Throws if anything but a quarantine prevents the actor's code from running.
    private func requireRunnableCode() throws {
        if let parking, parking.cause == .byHand {
            throw ActorError(.actorParked, "\(parking.reason); release it first")
        }
        if let unreadableError, parking == nil { throw unreadableError }
    }

    /// Records a change, ends any quarantine, and replays the run.
    private func resume(with change: RunChange) {
        if actor.isParked {
            unpark(with: change)
        } else {
            actor.run.recordAndReplay(change)
        }
    }

    private func setRetentionExempt(_ isKept: Bool) throws -> String? {
        let retention = actor.parts.retention
        guard try retention.isExempt(actor) != isKept else {
            return isKept ? "the actor is already kept" : "the actor is not kept"
        }
        let detail = isKept ? "the actor is kept indefinitely" : "the retention policy applies again"
        actor.record(RunChange(operations: [retention.setExempt(isKept, actor)]) + recordCommand(detail))
        return nil
    }

    // MARK: Parking

    private func park() -> String? {
        if let parking = actor.run.record.parking {
            return "the actor is already \(parking.statusName): \(parking.reason)"
        }
        let parking = steering.parking(at: actor.now)
        let confirmation = recordCommand(parking.reason)
        if actor.lifecycle.isCommandOnly {
            actor.lifecycle.endCommandOnlyMode()
            actor.run.interruptJobs()
            actor.run.park(parking)
            actor.record(confirmation)
            actor.deactivation.rejectSenders(.parked(actor.address, parking))
        } else {
            actor.deactivation.park(parking, recording: confirmation)
        }
        return nil
    }

    private func release() throws -> String? {
        if actor.run.record.parking != nil {
            guard try ImageRestore(actor: actor).prepareRelease(by: request) else { return nil }
            unpark(with: recordCommand("the actor was released"))
        } else if let loadFailure {
            switch loadFailure.cause {
            case .unreadableState, .exceedsMemory: throw loadFailure.rejection
            case .failedMigration: try retryMigration()
            case .failedWakeHook:
                try actor.activation.retryWakeHook()
                unpark(with: recordCommand("`onWake` succeeded and the actor was released"))
            }
        } else {
            return "the actor is not parked"
        }
        return nil
    }

    /// Retries the failed SQL migrations. Unparks the actor if they succeed, and replies with the error
    /// otherwise.
    private func retryMigration() throws {
        let isInterrupted = try actor.parts.database.pages.stagingMarker() != nil
        if actor.lifecycle.isCommandOnly {
            // Keep the actor in memory, with its code blocked, while the migration runs.
            actor.lifecycle.blockCode(.databaseUnreadable)
            actor.lifecycle.endCommandOnlyMode()
        }
        actor.activation.migrate(isInterrupted: isInterrupted, isRetry: true) { failure in
            guard let failure else {
                return unpark(with: recordCommand("the migrations succeeded and the actor was released"))
            }
            let error = ActorError(
                failure.code, actor.parking?.reason ?? failure.message, group: failure.group)
            actor.replyToRead(request, with: .failure(error))
        }
    }

    /// Releases a parked actor and unloads it. The next activation loads its code.
    private func unpark(with change: RunChange) {
        actor.run.unpark()
        actor.lifecycle.unblockCode()
        actor.partition.actors.stalledRuns.remove(actor.id)
        actor.record(change)
        actor.activation.applyDeclaredSchedules()
        actor.lifecycle.leave(actor.lifecycle.isCommandOnly ? nil : .release)
        actor.lifecycle.endCommandOnlyMode()
        actor.whenCommitted { actor.partition.actors.unload(actor) }
        // Request a backfill of the attributes that a restore deleted, because the actor may never wake
        // again.
        guard !actor.kind.attributeSchema.isEmpty, actor.parts.attributes.record == nil else { return }
        actor.afterTurnOrUnload { [partition = actor.partition] in
            if partition.isServing { partition.walker.backfillAttributes() }
        }
    }
}

extension Steering {
    /// Describes the command with its author and its reason, as in "paused by ada: maintenance".
    func describe(_ action: String) -> String {
        "\(action) by \(by.isEmpty ? "an operator" : by)" + (reason.isEmpty ? "" : ": \(storedReason)")
    }

    /// Whether the command counts as a use of the actor. `readImage` waits until all records are applied, so
    /// it must not write one.
    fileprivate var renewsRetention: Bool {
        if case .readImage = actorCommand { return false }
        return !isPreview
    }

    static let reasonBytesMax: Int = 4_096
    private var storedReason: String { reason.prefix(bytes: Self.reasonBytesMax) }

    /// Returns the outcome as the run's history shows it.
    fileprivate func addingReason(to outcome: String) -> String {
        switch actorCommand {
        // These outcomes already quote the reason.
        case .park, .resolveRollback: return outcome
        default:
            let clause: String = reason.isEmpty ? "" : "; reason: \(storedReason)"
            return outcome.prefix(bytes: CommandRecord.outcomeBytesMax - clause.utf8.count) + clause
        }
    }

    func parking(at time: Timestamp) -> Parking {
        Parking(cause: .byHand, reason: describe("parked"), since: time.rawValue)
    }
}

extension OwnedPartition {
    /// Continues a command that works in batches, once the state store has applied the records so far.
    func retryWhenApplied(_ request: ShardRequest) {
        whenCommittedAndApplied(position) { [self] in shard.post { self.dispatcher.retry(request) } }
    }
}
