import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A snapshot of an actor, from which a `ChangeReport` is built.
struct ActorView {
    /// The actor's identifier; 0 if the actor does not exist.
    var actorID: UInt64 = 0
    var run: RunRecord?
    var lastCommandTime: UInt64 { run?.recentCommands.last?.time ?? 0 }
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
    var history: () throws -> [HistoryEntry] = { [] }
}

/// A notification for observers: the actor's description and the history entries that they have not seen.
struct ChangeReport {
    /// The maximum size of one event, unless a single entry is larger.
    static let bytesMax = 256 << 10
    /// The minimum number of bytes per event for history entries. It applies even if the actor's state alone
    /// exceeds `bytesMax`.
    private static let entryBytesMin = 64 << 10

    var view: ActorView
    /// Unmodified entries that must be resent because their branch was cancelled.
    var cancelledEntries: [HistoryEntry] = []
    /// The changed entries, oldest change first.
    var entries: [HistoryEntry]
    var cancelledBranches: Set<[PathComponent]>
    /// The sequence numbers that are still in the history.
    var retainedSequences: RangeSet<UInt64>
    /// The cursor that the observer has after it receives the whole report.
    var endCursor: ChangeCursor

    /// Creates a report of the history `entries` that observers have not received yet. `newest` is the time
    /// of the history's last change.
    init(
        _ view: ActorView, _ entries: [HistoryEntry], cancelled: Set<[PathComponent]>,
        retained: RangeSet<UInt64>, newest: UInt64
    ) {
        self.view = view
        self.entries = entries.sorted { ($0.recordedAt, $0.sequence) < ($1.recordedAt, $1.sequence) }
        self.cancelledBranches = cancelled
        self.retainedSequences = retained
        endCursor = ChangeCursor(actorID: view.actorID, lastCommandTime: view.lastCommandTime)
        // Keep the cursor at `newest` while more entries can still get that timestamp. This may resend
        // entries, but never skips one.
        endCursor.time = view.hasPendingOperations || newest >= view.now ? newest : newest + 1
    }

    /// Builds the report for an observer that resumes at `place`, or the full history if that is nil.
    init(_ view: ActorView, history: [HistoryEntry], after place: ChangeCursor?) {
        let newest = history.map(\.recordedAt).max() ?? 0
        let cancelled = BranchCancellation.cancelledBranches(history)
        let retained = ObservedActor.sequences(of: history)
        let here = ChangeCursor(actorID: view.actorID, lastCommandTime: view.lastCommandTime)
        guard let place, place.hasSameHistory(as: here) else {
            self.init(view, history, cancelled: cancelled, retained: retained, newest: newest)
            return
        }
        let new = history.filter(place.isBefore)
        self.init(view, new, cancelled: cancelled, retained: retained, newest: newest)
        let ended = BranchCancellation.cancelledBranches(new)
        cancelledEntries = history.filter {
            $0.operation.isOpen && !place.isBefore($0) && BranchCancellation.isInside($0, of: ended)
        }
        removeHiddenEntries()
    }

    /// Removes loop iteration entries, which are hidden from observers, from `retainedSequences`. A hidden
    /// entry can reuse a deleted entry's sequence number, which would make observers keep the deleted entry.
    mutating func removeHiddenEntries() {
        for entry in entries where entry.operation.kind.isHidden {
            retainedSequences.remove(contentsOf: entry.sequence..<entry.sequence + 1)
        }
    }

    func delivery(of address: ActorAddress) -> EventDelivery {
        let ranges = Payload(encoding: retainedSequences.ranges.map { [$0.lowerBound, $0.upperBound - 1] })
        let room = max(Self.bytesMax - view.document.count - ranges.bytes.count - 200, Self.entryBytesMin)
        let always = cancelledEntries.map(encode)
        let shown = entries.filter { !$0.operation.kind.isHidden }
        let page = shown.lazy.map(encode).prefix(encodedWithin: room - Payload(encoding: always).bytes.count)
        let isPartial = page.count < shown.count
        var place = endCursor
        if isPartial, let last = shown.prefix(page.count).last {
            place.time = last.recordedAt
            place.sequence = last.sequence
        }
        let payload = Payload.object([
            "actor": Payload(view.document).verbatim, "entries": always + page, "retained": ranges.verbatim,
            "at": place.description, "more": isPartial.nilIfFalse,
        ])
        return EventDelivery(
            actor: address, event: ClientWire.changesEvent, payload: payload, position: place.description,
            isPartial: isPartial)
    }

    private func encode(_ entry: HistoryEntry) -> Payload.Verbatim {
        let name = view.lineage.stepKeySeed(runName: view.runName, sequence: entry.sequence)
        let shown = EntryDocument(entry, run: name, cancelled: cancelledBranches, runStatus: view.runStatus)
        return Payload(encoding: shown, depth: 2).verbatim
    }
}
