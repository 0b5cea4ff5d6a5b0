import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Creates an actor, or loads, migrates and wakes a stored one.
struct Activation: ActorProcedure {
    let actor: LiveActor

    func makeInstance() -> any ActorInstance {
        actor.kind.makeInstance(
            key: address.key, database: parts.database.connection, streams: parts.streams, blobs: parts.blobs,
            queues: parts.queues, connections: parts.connections)
    }

    // MARK: Creation

    /// Creates the actor, writing its input, its run and the effects of `onCreate` and `onWake` in one
    /// record. `tombstone` belongs to the previous actor at this address, if there was one.
    func create(by request: ActorRequest?, replacing tombstone: Tombstone?) throws {
        var caller: ShardRequest?
        if case .request(let request) = shard.caller { caller = request }
        let time = actor.now
        let input = run.input
        let trace = shard.caller?.trace
        run.create(
            parent: caller?.parent, isReversible: caller?.startsReversibleChild == true, by: caller?.sender)
        if caller?.parent == nil {
            run.setOrigin(creationIdentity(replacing: tombstone).origin(of: address, at: time))
        }
        let instance = actor.runUserCode(.state, makeInstance)
        actor.instance = instance
        var bytes = (input?.count ?? 0) + (tombstone == nil ? 0 : Tombstone.inheritedBytesMax)
        let declared: [TurnOperation] = parts.schedules.applyDeclarations(since: { _ in time }, actor)
        if !declared.isEmpty { parts.refreshTimes() }
        bytes += declared.byteCount
        let mustAccept = mustAcceptMessagesOfCreation
        let (_, created) = try actor.turns.perform(
            .hook("onCreate"), in: trace, others: bytes, mayExceedOutboxLimit: mustAccept
        ) {
            try parts.database.migrateNewActor(actor)
            return ((), try instance.create(input: input, now: time, caller: caller?.request.context))
        }
        bytes += created.posts.reduce(created.operations.byteCount) { $0 + actor.message($1).byteCount }
        let (_, woken) = try actor.turns.perform(
            .hook("onWake"), others: bytes, mayExceedOutboxLimit: mustAccept
        ) {
            ((), try instance.wake(now: time))
        }
        let posts = created.posts + woken.posts
        let events = created.broadcasts + woken.broadcasts
        if !posts.isEmpty { try parts.outbox.check(posts, mayExceedLimit: mustAccept, actor) }
        guard !created.destroysActor, !woken.destroysActor else {
            throw ActorError(.actorDestroyed, "actor \(address) destroyed itself during creation")
        }
        let checksums = try actor.compatibility.reviewMigrations(isNewActor: true)
        try writeFirstRecord(at: time, replacing: tombstone, wake: .interrupted) {
            var operations: [TurnOperation] = input.map { [.set(.input, $0)] } ?? []
            operations += parts.traces.create(in: trace, actor) + checksums
            operations += declared + created.operations
            operations += woken.operations + actor.addToOutbox(posts)
            operations += parts.schedules.noteWakeHook(woken, actor)
            // Store the response, so that a retry also reports that this client created the actor (A13).
            if let request {
                operations += parts.deduplication.storeOutcome(
                    request, .reply(ReplyRecord.creationReply), actor)
            }
            return operations
        }
        for (text, person) in created.decisions + woken.decisions {
            actor.whenCommitted { shard.settings.audit?(text, person, address) }
        }
        if !events.isEmpty { actor.whenCommitted { partition.subscriptions.publish(events, of: address) } }
    }

    private func creationIdentity(replacing tombstone: Tombstone?) -> CreationIdentity {
        let unique: CreationIdentity = .unique(shard.store.identity.store, actor.logPosition)
        // The earlier actor may have been created in the same way.
        if tombstone != nil { return unique }
        if actor.kind.isSubAgent { return .delegation }
        return CreationIdentity(by: shard.caller) ?? unique
    }

    /// Whether another actor's message causes the creation, and cannot wait longer for room in the outbox.
    private var mustAcceptMessagesOfCreation: Bool {
        switch shard.caller {
        case .request(let request): request.isOneWay
        case .message(_, let place, _): partition.inbox.isOverdue(place)
        default: false
        }
    }

    /// Writes the actor's creation record, and uses its log position as the actor's ID.
    /// - Parameter content: Returns the record's other operations. Called after the actor has inherited the
    ///   tombstone's deduplication entries.
    func writeFirstRecord(
        at time: Timestamp, replacing tombstone: Tombstone?, wake: WakeTime, _ content: () -> [TurnOperation]
    ) throws {
        let inherited = try tombstone.map { try parts.deduplication.inherit(from: $0) } ?? []
        // A tombstone can have any number of deduplication entries. Write those that do not fit in later
        // records.
        var bytes = 0
        let fitting = inherited.prefix {
            bytes += $0.byteCount
            return bytes <= 2 * Tombstone.inheritedBytesMax
        }
        let remaining = content()
        var operations: [TurnOperation] = []
        operations.reserveCapacity(2 + fitting.count + remaining.count)
        if tombstone != nil { operations.append(.destroy) }
        operations.append(.create(address, time: time.rawValue))
        operations += fitting
        operations += remaining
        do {
            try actor.append(operations, of: tombstone?.id, wake: wake)
        } catch {
            actor.revertMessaging()
            throw error
        }
        actor.id = ActorID(rawValue: actor.lastPosition.rawValue)
        parts.database.pages.setActorID(actor.id)
        if actor.kind.authorizeRule != nil { reviewSubscribers(followsActor: tombstone != nil) }
        guard fitting.count < inherited.count else { return }
        actor.recordInBatches(Array(inherited[fitting.endIndex...]))
        actor.record([]) {}
    }

    /// Authorizes the address's subscribers again before they receive the new actor's data.
    /// - Parameter followsActor: Whether an actor was destroyed recently, in which case a subscription that
    ///   was authorized for it can still be opening.
    private func reviewSubscribers(followsActor: Bool) {
        actor.whenCommitted {
            guard followsActor || partition.subscriptions.hasClients(at: address) else { return }
            partition.subscriptions.reviewAccess(toNewActorAt: address)
        }
    }

    // MARK: Loading

    /// Loads a stored actor, and wakes it once its migrations have succeeded or failed.
    /// - Parameter excess: The actor's size if it is too large for the node.
    func load(_ stored: StoredActor, excess: LoadSize?) throws {
        // Read this first, because a successful migration clears the previous activation's failure.
        let backoff: WakeRetry.Backoff? = actor.wakeRetry.backoff
        let hasStagedChange = try parts.database.pages.stagingMarker() != nil
        parts.awaitsRestore = true
        if let excess {
            park(stored, forExcess: excess)
        } else {
            loadInstance(stored)
        }
        parts.awaitsRestore = false
        if !run.status.hasEnded { try run.loadHistory() }
        if let check = actor.replayCheck,
            let finding = HistoryLimits(options: actor.options).finding(for: run.history)
        {
            check.report(finding)
        }
        try parts.restore(actor)
        guard !actor.isParked else { return wake(after: backoff) }
        let isUpdated = stored.state.map { $0 != actor.instance.encodedState } ?? false
        if isUpdated { actor.addToCommit([.set(.state, actor.instance.encodedState)]) }
        parts.attributes.refresh(actor, hasNewState: isUpdated)
        try parts.attributes.reviewSetAsideValues(actor)
        actor.compatibility.reviewState(stored.state)
        let checksums = try actor.compatibility.reviewMigrations(isNewActor: false)
        migrate(isInterrupted: hasStagedChange) { failure in
            if failure == nil {
                shard.counters.wakes += 1
                actor.addToCommit(checksums)
            }
            wake(after: backoff)
        }
    }

    /// Parks an actor that is too large, in memory only, so that a node with more memory can load it.
    private func park(_ stored: StoredActor, forExcess size: LoadSize) {
        parts.exceedsMemory = true
        installParkedInstance(.exceedsMemory, state: stored.state)
        guard partition.actors.unreadableActors[actor.id]?.cause != .exceedsMemory else { return }
        let reason: String = """
            the actor needs about \(size.bytes >> 20) MiB of memory, which is more than half of the node's \
            limit; give the node more memory, or export and delete the actor
            """
        shard.logger.error("cannot load \(address): \(reason)")
        markUnreadable(.exceedsMemory, reason)
    }

    /// Decodes the state. On failure, the actor is parked in memory only, so a new deployment can retry.
    private func loadInstance(_ stored: StoredActor) {
        if partition.actors.unreadableActors[actor.id]?.cause == .exceedsMemory {
            partition.actors.unreadableActors[actor.id] = nil
        }
        if let parking = actor.explicitParking {
            return installParkedInstance(.parked(address, parking), state: stored.state)
        }
        if let rejection = actor.lifecycle.rejection {
            return installParkedInstance(rejection, state: stored.state)
        }
        if let rejection = ExitReview(actor: actor).rejectCode() {
            return installParkedInstance(rejection, state: stored.state)
        }
        do {
            actor.instance = try actor.runUserCode(.state) {
                let instance = makeInstance()
                try instance.restore(state: stored.state)
                return instance
            }
        } catch {
            let advice =
                error is DecodingError ? "use Defaulted, restore the type, or add a state migration" : nil
            let cause =
                advice == nil ? actor.turns.failureRecord(of: error).message : PayloadCoding.explain(error)
            actor.replayCheck?.finish("the state cannot be read: \(cause)", advice: advice)
            let reason: String = DeployFinding(cause, advice: advice).reason
            if partition.actors.unreadableActors[actor.id] == nil {
                shard.logger.error("cannot decode the stored state of \(address): \(reason)")
                markUnreadable(.unreadableState, Parking.unreadableStatePrefix + reason.prefix(bytes: 512))
            }
            installParkedInstance(.stateUnreadable, state: stored.state)
        }
    }

    /// Runs the SQL migrations. If they fail, user code is disabled until an operator releases the actor or
    /// it is activated again.
    func migrate(isInterrupted: Bool, isRetry: Bool = false, done: @escaping (ActorError?) -> Void) {
        parts.database.migrate(isInterrupted: isInterrupted, isRetry: isRetry, actor) { error in
            guard let error else {
                partition.actors.unreadableActors[actor.id] = nil
                return done(nil)
            }
            let known = error as? ActorError
            let reason = "the database migration failed: \(known?.message ?? "\(error)")"
            // Do not report a migration that the end of the epoch cancelled. It may succeed in the next
            // epoch.
            if !actor.lifecycle.isLost, partition.actors.unreadableActors[actor.id]?.parking.reason != reason
            {
                shard.logger.error("\(address): \(reason)")
                markUnreadable(.failedMigration, reason)
            }
            installParkedInstance(.databaseUnreadable, state: actor.instance.encodedState)
            done(.databaseUnreadable)
        }
    }

    private func markUnreadable(_ cause: LoadFailure.Cause, _ reason: String) {
        let parking = Parking(cause: .byHand, reason: reason, since: actor.now.rawValue)
        partition.actors.unreadableActors[actor.id] = LoadFailure(cause: cause, parking: parking)
    }

    /// Replaces the actor's code with a `ParkedInstance`, so that messages, descriptions and destruction
    /// still work.
    private func installParkedInstance(_ rejection: ActorError, state: [UInt8]?) {
        actor.instance = ParkedInstance(state: state ?? [], refusal: rejection)
        actor.lifecycle.blockCode(rejection)
    }

    // MARK: Waking

    /// Calls `onWake`, and then starts the run.
    /// - Parameter backoff: The backoff of the previous activation, if its hook has thrown.
    private func wake(after backoff: WakeRetry.Backoff?) {
        guard !actor.isParked else {
            actor.replayCheck?.finish(actor.parking?.reason ?? actor.lifecycle.rejection?.message)
            if partition.actors.unreadableActors[actor.id] != nil { actor.recordWake() }
            if !ExitReview(actor: actor).recordStrikes() { actor.armTimer() }
            return
        }
        run.wake(hasStalledHere: partition.actors.stalledRuns.contains(actor.id)) {
            if !actor.isParked { parts.schedules.applyTimeZoneChanges(actor) }
            applyDeclaredSchedules()
            // A replay check reports these connections instead.
            if actor.replayCheck == nil { parts.connections?.endUndecodableConnections(actor) }
            let earlier: ScheduleTable? = actor.replayCheck == nil ? nil : parts.schedules.table
            if let failure = performWakeHook() {
                park(afterWakeHookThrew: failure, after: backoff)
                return
            }
            if let earlier { actor.compatibility.checkSchedules(beforeWakeHook: earlier) }
            actor.compatibility.reviewPendingWork()
            // These calls arrived while an earlier activation was parked.
            if partition.calls.hasSuspended(to: address) { partition.calls.resume(to: address) }
        }
        if run.status.hasEnded { actor.replayCheck?.finish(nil) }
    }

    /// Runs and records `onWake`. Returns its error if the actor must not serve requests.
    private func performWakeHook() -> FailureRecord? {
        // `onDestroy` is the actor's last lifecycle hook.
        if actor.isBeingDestroyed { return nil }
        var failure: FailureRecord?
        let failed = { (error: any Error) in failure = handleWakeHookError(error) }
        let now = actor.now
        let turn = parts.schedules.keepingDueTimes(actor) {
            actor.turns.performHook("onWake", failed: failed) { try actor.instance.wake(now: now) }
        }
        parts.outbox.hasSentOnWake = turn?.posts.isEmpty == false
        guard var turn else { return failure }
        turn.operations += parts.schedules.noteWakeHook(turn, actor)
        if !turn.isEmpty { actor.record(turn) {} }
        return nil
    }

    /// Reports an error of `onWake`, and returns it if it must park the actor.
    private func handleWakeHookError(_ error: any Error) -> FailureRecord? {
        let parksActor: Bool = (error as? ActorError)?.awaitedVersion == nil
        actor.deferUntilUpgrade(after: error) { $0.repeatsWakeHook = true }
        if let check = actor.replayCheck {
            // Continue with the replay, because the hook may need data that this copy of the actor lacks.
            let consequence: String = parksActor ? "; a node parks such an actor" : ""
            check.report(DeployFinding("`onWake` throws: \(error)\(consequence)", .undecided("onWake")))
            return nil
        }
        return parksActor ? actor.turns.failureRecord(of: error) : nil
    }

    /// Disables user code until an operator releases the actor or it is activated again.
    private func park(afterWakeHookThrew failure: FailureRecord, after previous: WakeRetry.Backoff?) {
        // The epoch can end while the hook runs.
        guard actor.lifecycle.isActive else { return }
        markUnreadable(
            .failedWakeHook(actor.wakeRetry.backoff(after: previous)), Self.wakeHookReason(failure))
        installParkedInstance(.wakeHookFailed, state: actor.instance.encodedState)
        run.close()
        actor.recordWake()
        actor.armTimer()
    }

    private static func wakeHookReason(_ failure: FailureRecord) -> String {
        "`onWake` threw an error: \(failure.summary.prefix(bytes: 512))"
    }

    /// Calls `onWake` of a parked actor again, and discards its changes.
    /// - Throws: `actor.parked` with the hook's error, which only an operator may receive.
    func retryWakeHook() throws(ActorError) {
        let state: [UInt8] = actor.instance.encodedState
        let now: Timestamp = actor.now
        do {
            _ = try actor.turns.perform(.hook("onWake")) {
                let instance: any ActorInstance = makeInstance()
                try instance.restore(state: state.isEmpty ? nil : state)
                _ = try instance.wake(now: now)
                return ((), nil)
            }
        } catch {
            let reason: String = Self.wakeHookReason(actor.turns.failureRecord(of: error))
            let retry: WakeRetry = actor.wakeRetry
            markUnreadable(.failedWakeHook(retry.backoff(after: retry.backoff)), reason)
            throw ActorError(.actorParked, reason)
        }
        partition.actors.unreadableActors[actor.id] = nil
    }

    /// Retries the work that was waiting for a format upgrade.
    func resumeAfterUpgrade(_ entry: UpgradeWaitlist.Entry) {
        guard run.record.parking == nil else { return }
        // The actor was parked only until the upgrade, so reload it with user code enabled.
        if actor.isParked { return actor.deactivation.reload(.releaseAndReload) }
        if entry.repeatsWakeHook {
            let failure: FailureRecord? = performWakeHook()
            // The run and actions may be executing, so only a new activation can park the actor.
            if failure != nil { actor.deactivation.reload() }
        }
        if entry.resumesRun, actor.lifecycle.isActive, run.record.status == .stalled {
            run.resumeAfterUpgrade()
        }
    }
}

extension ActorError {
    static func parked(_ address: ActorAddress, _ parking: Parking) -> ActorError {
        let consequence: String = "runs no code until it is released: \(parking.reason)"
        guard parking.cause == .quarantined else {
            return ActorError(.actorParked, "\(address) is parked and \(consequence)")
        }
        return ActorError(.actorQuarantined, "\(address) is quarantined and \(consequence)")
    }

    static let databaseUnreadable = ActorError(
        .databaseUnreadable, "the actor's database migration failed; see the node's log for details")

    static let stateUnreadable = ActorError(
        .stateUnreadable,
        "the stored state cannot be decoded as the kind's State type; see the node's log for details")
}
