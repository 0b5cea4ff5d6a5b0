import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A snapshot of an actor, from which a `ChangeReport` is built.
struct ActorView {
    /// The actor's identifier; 0 if the actor does not exist.
    var actorID: UInt64 = 0
    var run: RunRecord?
    var lastCommandTime: UInt64 { run?.recentCommands.last?.time ?? 0 }
    var rollbackPhase: RollbackPhase { RollbackPhase(run) }
    /// Nil if the actor does not exist.
    var owedRollbacks: OwedItems?
    /// The time of the snapshot, in partition time.
    var now: UInt64 = 0
    /// Whether the actor has pending operations, which cannot be reported until they are recorded.
    var hasPendingOperations = false
    /// The JSON from `ActorDocument`.
    var document = Payload.null.bytes
    /// The run's globally unique name.
    var runName: [UInt8] = []
    var lineage: RunLineage { run?.lineage ?? RunLineage() }
    var runStatus: StoredRunStatus { run?.statusOfEntries ?? .pending }
    /// Reads the whole history.
    var history: () throws -> HistoryChanges = { HistoryChanges(history: []) }
}

/// A notification for observers: the actor's description and the history entries that they have not seen.
struct ChangeReport {
    /// The maximum size of one event, unless a single entry is larger.
    static let bytesMax = 256 << 10
    /// The minimum number of bytes per event for history entries. It applies even if the actor's state alone
    /// exceeds `bytesMax`.
    private static let entryBytesMin = 64 << 10

    private let view: ActorView
    private var changes: HistoryChanges

    /// Creates a report for observers that have received everything but `changes`.
    init(_ view: ActorView, changes: HistoryChanges) {
        self.view = view
        self.changes = changes
        self.changes.removeHiddenSequences()
    }

    /// Builds the report for an observer that resumes at `place`, or the full history if that is nil.
    init(_ view: ActorView, history: HistoryChanges, after place: ChangeCursor?) {
        self.view = view
        changes = history
        guard let place, place.hasSameHistory(as: endCursor) else { return }
        changes.removeChanges(upTo: place)
        changes.removeHiddenSequences()
    }

    /// The cursor that the observer has after it receives the whole report.
    private var endCursor: ChangeCursor {
        var cursor = ChangeCursor(actorID: view.actorID, lastCommandTime: view.lastCommandTime)
        cursor.rollbackPhase = view.rollbackPhase
        // Keep the cursor at `newest` while more entries can still get that timestamp. This may resend
        // entries, but never skips one.
        let newest = changes.newestTime
        cursor.time = view.hasPendingOperations || newest >= view.now ? newest : newest + 1
        return cursor
    }

    func delivery(of address: ActorAddress) throws -> EventDelivery {
        let ranges = Payload(
            encoding: changes.retainedSequences.ranges.map { [$0.lowerBound, $0.upperBound - 1] })
        let room = max(Self.bytesMax - view.document.count - ranges.bytes.count - 200, Self.entryBytesMin)
        let rollbacks: RollbackStates? = view.owedRollbacks.map { owed in
            RollbackStates(
                of: view.run, owed: owed, unstarted: changes.unstartedRollbacks,
                cancelledBranches: changes.cancelledBranches)
        }
        let page: [Payload.Verbatim] = try firstEntries(within: room, rollbacks)
        let isPartial = page.count < changes.shown.count
        var place = endCursor
        if isPartial, let last = changes.shown.prefix(page.count).last {
            place.time = last.time
            place.sequence = last.entry.sequence
        }
        let payload = Payload.object([
            "actor": Payload(view.document).verbatim, "entries": page, "retained": ranges.verbatim,
            "at": place.description, "more": isPartial.nilIfFalse,
        ])
        return EventDelivery(
            actor: address, event: ClientWire.changesEvent, payload: payload, position: place.description,
            isPartial: isPartial)
    }

    /// Encodes at least one entry, if there is one.
    private func firstEntries(within room: Int, _ rollbacks: RollbackStates?) throws -> [Payload.Verbatim] {
        var page: [Payload.Verbatim] = []
        var byteCount: Int = 0
        for change in changes.shown {
            let encoded: Payload = encode(try changes.whole(change.entry), rollbacks)
            byteCount += encoded.bytes.count + 1
            guard byteCount <= room || page.isEmpty else { break }
            page.append(encoded.verbatim)
        }
        return page
    }

    private func encode(_ entry: HistoryEntry, _ rollbacks: RollbackStates?) -> Payload {
        let name = view.lineage.stepKeySeed(runName: view.runName, sequence: entry.sequence)
        var shown = EntryDocument(
            entry, run: name, cancelled: changes.cancelledBranches, runStatus: view.runStatus)
        shown.rollbackState = rollbacks?.state(of: entry)?.rawValue
        return Payload(encoding: shown, depth: 2)
    }
}
