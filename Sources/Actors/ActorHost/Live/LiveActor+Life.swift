import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import DequeModule
import Logging
import MailboxCore
import TimeAndChance
import WorkflowCore

/// How an actor comes into being, wakes, and leaves memory.
extension LiveActor {
    /// The record that creates the actor: its state after `onCreate`, its input, its run.
    /// - Parameter tombstone: what is left of the last actor of this key.
    func create(by request: ActorRequest?, replacing tombstone: Tombstone?) throws {
        let time = now
        let parent: ParentLink? = if case .request(let request) = shard.caller { request.parent } else { nil }
        run.create(parent: parent)
        instance = enter(.state) { kind.makeInstance(key: address.key, database: database, streams: streams) }
        let caller =
            if case .request(let request) = shard.caller { request.request.context } else {
                nil as RequestContext?
            }
        let inputBytes = (input?.count ?? 0) + (tombstone == nil ? 0 : Tombstone.inheritedBytesMax)
        var (_, turn) = try performTurn(.hook("onCreate"), others: inputBytes) {
            try parts.database.migrateNewActor(self)
            return ((), try instance.create(input: input, now: time, caller: caller))
        }
        let made = turn.operations.byteCount + turn.posts.reduce(inputBytes) { $0 + message($1).byteCount }
        let (_, waking) = try performTurn(.hook("onWake"), others: made) {
            ((), try instance.wake(now: time))
        }
        turn.operations += waking.operations
        turn.broadcasts += waking.broadcasts
        let posts = turn.posts + waking.posts
        try parts.outbox.check(posts, self)
        guard !turn.destroys, !waking.destroys else {
            throw ActorError("destroyed", "actor \(address) destroyed itself during creation", group: "actor")
        }
        let (beginning, remainder) = creation(replacing: tombstone, at: time)
        var operations = beginning
        if let input { operations.append(.set(.input, input)) }
        operations += turn.operations + sending(posts)
        if let request {
            // A client that lost the reply asks again, and is no second creator (A13).
            operations += remember(request, .reply(ReplyRecord.creation))
        }
        do { try append(operations, of: tombstone?.id, wake: .interrupted) } catch {
            withdraw()
            throw error
        }
        id = ActorID(rawValue: lastPosition.rawValue)
        pages.name(id)
        recordInBatches(remainder)
        if !turn.broadcasts.isEmpty {
            whenCommitted { [self] in log.subscriptions.publish(turn.broadcasts, of: address) }
        }
    }

    /// What a record that creates the actor begins with.
    /// - Returns: also the inherited entries that do not fit, for the following records.
    func creation(
        replacing tombstone: Tombstone?, at time: Timestamp
    ) -> (operations: [TurnOperation], remainder: [TurnOperation]) {
        let creation = TurnOperation.create(address, time: time.rawValue)
        guard let tombstone else { return ([creation], []) }
        let inherited = tombstone.memory.inheritance(
            bytesMax: Tombstone.inheritedBytesMax, Tombstone.surviving)
        parts.deduplication.inherit(inherited.core)
        // Only the number of client sessions has no limit. Their entries come last.
        let changes = inherited.changes.map(TurnOperation.init)
        var bytes = 0
        let fitting = changes.prefix {
            bytes += $0.byteCount
            return bytes <= 2 * Tombstone.inheritedBytesMax
        }
        return ([.destroy, creation] + fitting, Array(changes[fitting.endIndex...]))
    }

    /// After it came from storage: `onWake`, then the run.
    func wake() {
        guard !isParked else {
            shard.settings.rehearsal?(parking?.reason ?? lifecycle.rejection?.message)
            return arm()
        }
        run.wake(hasStalledHere: log.actors.stalled.contains(id)) {
            if !isParked { parts.schedules.followZoneRules(self) }
            performWakeHook()
        }
    }

    func performWakeHook() {
        let turn = parts.schedules.keepingDueTimes(self) {
            turns.performHook("onWake", failed: { awaitUpgrade(after: $0) { $0.repeatsWakeHook = true } }) {
                try instance.wake(now: now)
            }
        }
        if let turn, !turn.isEmpty { record(turn) {} }
    }

    // MARK: Hibernation

    /// A busy actor is looked at again after that time, so none at all would keep its shard from sleeping.
    var idleMicros: UInt64 {
        let micros = UInt64(clamping: (shard.settings.idleOverride ?? options.idle).wholeMicroseconds)
        return micros < 1_000 && shard.time.clock.isReal ? 1_000 : micros
    }

    /// Whether nothing happens but waiting.
    var isQuiet: Bool {
        lifecycle.isActive && turn == nil && slot.queue.senders.isEmpty && (run.isStopped || run.isWaiting)
            && log.isCommitted && !parts.isBusy(at: now)
    }

    /// Whether something runs that a change of owner would cut off.
    var isWorking: Bool {
        lifecycle.isActive
            && (turn != nil || run.attempts > 0 || !actions.isEmpty || parts.streaming.hasOpeningReply)
    }

    @discardableResult
    func hibernateIfPossible() -> Bool {
        guard isQuiet else { return false }
        hibernate()
        return true
    }

    /// Records how the run waits and leaves memory (A5, W35).
    func hibernate() {
        if let turn = turns.performHook("onSleep", { try instance.sleep(now: now) }), !turn.isEmpty {
            record(turn) {}
        }
        // It may have ended itself.
        guard lifecycle.isActive else { return }
        lifecycle.leave()
        settle()
        leave()
    }

    /// Stores what the run waits for, so that who reads the tables knows, and a restart does not wake it
    /// early.
    func settle() {
        guard !isParked else { return record([]) {} }
        if !run.record.status.hasEnded {
            describeRun()
            run.interruptSteps()
        }
        recordWake(isLeaving: true)
    }

    /// The epoch is over: the actor is what its last committed record says, which may be less than what is
    /// here, and belongs to whoever owns the partition next. Nothing more is recorded or told.
    func lose() {
        run.close()
        parts.each { $0.epochEnded() }
        commit.removeAll()
        for call in calls.all { call.lose() }
        for work in exchange(&slot.queue.afterTurn, with: []) { shard.post(work) }
    }
}
