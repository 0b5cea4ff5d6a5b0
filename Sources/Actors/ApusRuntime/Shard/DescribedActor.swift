import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// An actor, in memory or in the state store, that can be described without waking it.
enum DescribedActor {
    case live(LiveActor)
    case stored(StoredActor, OwnedPartition)

    var id: ActorID { location.id }
    var address: ActorAddress { location.address }
    var partition: OwnedPartition { location.partition }
    var store: any HostStore { partition.shard.store }
    var kind: any ActorKindDefinition { get throws { try partition.shard.kind(address) } }
    /// The actor if it is in memory. Its data can then be newer than the state store.
    var liveActor: LiveActor? {
        guard case .live(let actor) = self else { return nil }
        return actor
    }

    var now: Timestamp { partition.now(partition.shard.reading) }
    var storage: StoredItems { StoredItems(store: store, actor: id, partition: partition.id) }
    var createdAt: UInt64 {
        switch self {
        case .live(let actor): actor.createdAt
        case .stored(let actor, _): actor.createdAt
        }
    }

    private var location: (id: ActorID, address: ActorAddress, partition: OwnedPartition) {
        switch self {
        case .live(let actor): (actor.id, actor.address, actor.partition)
        case .stored(let actor, let partition): (actor.id, actor.address, partition)
        }
    }

    func runRecord() throws -> RunRecord? {
        switch self {
        case .stored(let actor, _): try actor.runRecord()
        case .live(let actor): actor.run.record
        }
    }

    func isRetentionExempt() throws -> Bool {
        if let actor = liveActor { return try actor.parts.retention.isExempt(actor) }
        return try store.item(RetentionItem.exemptionID, of: id, in: partition.id, space: .retention) != nil
    }

    func queues() throws -> QueueContents {
        if let actor = liveActor { return QueueContents(actor.parts.queues, of: actor.kind, at: now) }
        return try QueueContents(loading: storedMailbox, of: try? kind, at: now)
    }

    /// The totals of each non-empty queue, sorted by name.
    func queueSummaries() throws -> [QueueSummary] {
        guard liveActor == nil else { return try queues().summaries() }
        return try storedMailbox.summaries(of: try? kind, at: now)
    }

    private var storedMailbox: StoredMailbox { StoredMailbox(storage) }

    func description() throws -> ActorDocument {
        var document: ActorDocument
        switch self {
        case .live(let actor):
            // Record pending progress first, so that a crash cannot revert a status that a client has seen.
            actor.recordProgress()
            try actor.parts.outbox.loadUndelivered(actor)
            document = ActorDocument(withProblemsOf: actor)
        case .stored(let actor, let partition):
            document = try ActorDocument(actor, in: storage, parking: partition.actors.statusOverride(of: id))
            let queues: [QueueSummary] = try queueSummaries()
            document.add(queues)
            try document.add(UndeliveredMessages(storage), read: storage.undeliveredMessage)
            document.problems = try ProblemDetector(storage, document, kind: try? kind, queues: queues)
                .problems
        }
        switch try partition.walker.expiry.expiry(of: self) {
        case .at(let time): document.expiresAt = time.instant
        case .prevented(let hold): document.expiryPreventedBy = hold.reason.rawValue
        case nil: break
        }
        document.kept = try isRetentionExempt().nilIfFalse
        if partition.hold.isActive, let explanation = document.run?.explanation {
            document.run?.explanation = "On hold: \(HoldAPI.notice). Before the hold: \(explanation)"
        }
        return document
    }

    func snapshot(of subject: ReadHistoryPage.Subject) throws -> HistorySnapshot {
        try subject == .savedRun ? savedRun() : history(isPrevious: subject == .previous)
    }

    /// The actor if it is in memory with all of its values.
    var wholeActor: LiveActor? { liveActor?.parts.exceedsMemory == false ? liveActor : nil }

    private func savedRun() throws -> HistorySnapshot {
        let stored: StoredActor
        switch self {
        case .live(let actor):
            if actor.lifecycle.isActive, !actor.isParked { actor.run.updateStatus() }
            stored = StoredActor(
                id: actor.id, address: actor.address, createdAt: actor.createdAt,
                state: actor.instance.encodedState, run: actor.run.record.encoded(), input: actor.input,
                wakeAt: nil)
        case .stored(let actor, _): stored = actor
        }
        let history: StoredHistory =
            try wholeActor.map { StoredHistory($0.run.entriesIfInterrupted, in: storage) }
            ?? StoredHistory(in: storage, runRecord()?.lineage ?? RunLineage())
        return try SavedRun(stored, store.identity.cluster).snapshot(
            history: history, messages: savedMessages(), schedules: ScheduleReader(self))
    }

    /// Returns the oldest messages of each queue, encoded. A saved run is built in memory, so it is limited.
    private func savedMessages() throws -> [[UInt8]] {
        let contents = try queues()
        let messages = try contents.mailbox.counts.flatMap {
            try contents.messages(in: $0.queue, limit: 50_000, bytesMax: 16 << 20)
        }
        return messages.map { $0.encoded() }
    }

    /// Returns the `HistoryDocument` of the current run, or of the previous run if `isPrevious` is true.
    private func history(isPrevious: Bool) throws -> HistorySnapshot {
        liveActor?.recordProgress()
        let run = try runRecord()
        let current = run?.lineage ?? RunLineage()
        var loaded = isPrevious ? liveActor?.run.previousEntries : wholeActor?.run.history.entries
        // Activation does not load the history of an ended run, so read it from storage.
        if !isPrevious, run?.status.hasEnded == true, loaded?.isEmpty == true { loaded = nil }
        let history: StoredHistory =
            try loaded.map { StoredHistory($0, in: storage) }
            ?? StoredHistory(in: storage, current, isPrevious: isPrevious)
        let entries: [HistoryEntry] = history.entries
        let lineage = isPrevious ? current.previousLineage : current
        let name = LiveActor.runName(store.identity, address, id, lineage)
        let cancelled = BranchCancellation.cancelledBranches(entries)
        var status: StoredRunStatus = run?.statusOfEntries ?? .pending
        if isPrevious, let last = current.previous?.status { status = last.hasEnded ? last : .cancelled }
        let shown = entries.filter { !$0.operation.kind.isHidden }
        let rollbacks = RollbackStates(
            of: run, isPrevious: isPrevious, owed: try owedItems(),
            unstarted: UnstartedRollbacks(in: entries), cancelledBranches: cancelled)
        // Later pages are encoded when the owed rollbacks may have changed.
        let states: [RollbackState?] = shown.map(rollbacks.state)
        let list = HistorySnapshot.Member.list(count: shown.count) { index in
            let seed = lineage.stepKeySeed(runName: name, sequence: shown[index].sequence)
            let whole: HistoryEntry = try history.whole(shown[index])
            var entry = EntryDocument(whole, run: seed, cancelled: cancelled, runStatus: status)
            entry.rollbackState = states[index]?.rawValue
            return Payload(encoding: entry, depth: 2)
        }
        return HistorySnapshot(members: [
            ("kind", .value(Payload(encoding: address.kind.name))),
            ("key", .value(Payload(encoding: address.key.parts))), ("entries", list),
            ("steering", .value(run?.commandDocuments.map { Payload(encoding: $0) })),
        ])
    }
}
