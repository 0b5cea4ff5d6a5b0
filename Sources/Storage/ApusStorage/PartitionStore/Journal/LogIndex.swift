import ApusBase
import ApusReplicationCore

/// An in-memory index of the journal: the rows that contain each partition's records, and its epochs.
///
/// Rows are deleted from the front. Epochs and log ends that exist only in deleted rows are carried forward
/// into the row that is committed with the deletion.
struct LogIndex {
    /// The range of one partition's log positions that the journal row `sequence` contains.
    struct Span: Hashable {
        var first: LogPosition
        var last: LogPosition
        var sequence: UInt64
    }

    fileprivate struct EpochEntry {
        var start: EpochStart
        /// The sequence number of the newest journal row that records this epoch start.
        var sequence: UInt64
    }

    fileprivate struct Slot {
        var spans: [Span] = []
        var epochStarts: [EpochEntry] = []
        var lastEpoch = Epoch(rawValue: 0)
        var promisedEpoch = Epoch(rawValue: 0)
        /// The sequence number of the newest journal row that records `promisedEpoch`.
        var promiseSequence: UInt64 = 0
        var end = LogPosition.zero
        /// The sequence number of the newest journal row that records `end`.
        var endSequence: UInt64 = 0
    }

    /// The number of recent epochs retained per partition. Replicas use at most this many to compare their
    /// logs.
    static let epochsMax = 64

    private var slots: [Slot]
    /// Whether to index which rows contain which records. Only replication and backups need this.
    private let keepsSpans: Bool

    init(partitionCount: Int, keepsSpans: Bool) {
        slots = [Slot](repeating: Slot(), count: partitionCount)
        self.keepsSpans = keepsSpans
    }

    mutating func add(_ entry: JournalEntry, sequence: UInt64) {
        switch entry {
        case .record(let record): add(record.partition, record.position, record.epoch, sequence: sequence)
        case .control(let control): add(control, sequence: sequence)
        }
    }

    mutating func add(
        _ partition: PartitionID, _ position: LogPosition, _ epoch: Epoch, sequence: UInt64
    ) {
        let index = Int(partition.rawValue)
        slots[index].end = position
        slots[index].endSequence = sequence
        if keepsSpans { slots[index].extendSpans(position, sequence: sequence) }
        guard epoch > slots[index].lastEpoch else { return }
        slots[index].add(EpochStart(epoch: epoch, first: position), sequence: sequence)
        slots[index].promise(epoch, sequence: sequence)
    }

    mutating func add(_ control: ControlEntry, sequence: UInt64) {
        let index = Int(control.partition.rawValue)
        if control.end != nil { slots[index].endSequence = sequence }
        switch control.kind {
        case .adopt(let epoch): slots[index].promise(epoch, sequence: sequence)
        case .truncate(let position): slots[index].truncate(after: position)
        case .epochStart(let start): slots[index].add(start, sequence: sequence)
        case .reset(let reset): slots[index].reset(reset, sequence: sequence)
        }
    }

    /// Sets the end of a partition's log, and raises its `promisedEpoch` to at least `applied`. Recovery
    /// calls this last, because the journal rows that recorded these values may have been deleted.
    mutating func finishRecovery(_ partition: Int, end: LogPosition, applied: Epoch) {
        if slots[partition].endSequence == 0 { slots[partition].end = end }
        if applied > slots[partition].promisedEpoch { slots[partition].promisedEpoch = applied }
    }

    /// Removes deleted rows from the index.
    /// - Parameters:
    ///   - last: the last deleted row.
    ///   - partitions: the partitions that have entries in the deleted rows.
    ///   - sequence: the row that is committed with the deletion.
    /// - Returns: the entries that must be carried forward into that row.
    mutating func trim(
        through last: UInt64, of partitions: [PartitionID], carryingTo sequence: UInt64
    ) -> [ControlEntry] {
        var carried: [ControlEntry] = []
        for partition in partitions {
            let index = Int(partition.rawValue)
            let gone = slots[index].spans.prefix { $0.sequence <= last }.count
            slots[index].spans.removeFirst(gone)
            for place in slots[index].epochStarts.indices
            where slots[index].epochStarts[place].sequence <= last {
                slots[index].epochStarts[place].sequence = sequence
                let start = slots[index].epochStarts[place].start
                carried.append(ControlEntry(partition: partition, kind: .epochStart(start)))
            }
            if slots[index].endSequence <= last, slots[index].end > .zero {
                // This truncation removes nothing, but lets recovery detect an outdated state store (D102).
                slots[index].endSequence = sequence
                carried.append(ControlEntry(partition: partition, kind: .truncate(after: slots[index].end)))
            }
            guard slots[index].promiseSequence <= last, slots[index].promisedEpoch.rawValue > 0 else {
                continue
            }
            slots[index].promiseSequence = sequence
            carried.append(ControlEntry(partition: partition, kind: .adopt(slots[index].promisedEpoch)))
        }
        return carried
    }

    /// Returns the highest epoch that was adopted or appears in a record.
    func promisedEpoch(_ partition: PartitionID) -> Epoch { slots[Int(partition.rawValue)].promisedEpoch }

    /// Returns the epoch starts in ascending order.
    func epochs(_ partition: PartitionID) -> [EpochStart] {
        slots[Int(partition.rawValue)].epochStarts.map(\.start)
    }

    /// The entries that restate the end, the epochs and the promised epoch of every log.
    var summary: [ControlEntry] {
        var entries: [ControlEntry] = []
        for (number, slot) in slots.enumerated() {
            var kinds: [ControlEntry.Kind] = [.truncate(after: slot.end), .adopt(slot.promisedEpoch)]
            kinds += slot.epochStarts.map { .epochStart($0.start) }
            entries += kinds.map { ControlEntry(partition: PartitionID(number), kind: $0) }
        }
        return entries
    }

    func spans(_ partition: PartitionID) -> [Span] { slots[Int(partition.rawValue)].spans }

    mutating func forget(_ partition: PartitionID) { slots[Int(partition.rawValue)] = Slot() }

    /// Returns the spans that contain the records after `position`, or nil if some have been deleted.
    func spans(_ partition: PartitionID, after position: LogPosition) -> ArraySlice<Span>? {
        let slot = slots[Int(partition.rawValue)]
        guard position < slot.end else { return [] }
        guard let first = slot.spans.first, first.first <= position.next else { return nil }
        return slot.spans.dropFirst(slot.spans.prefixCount { $0.last <= position })
    }
}

extension LogIndex.Slot {
    fileprivate mutating func extendSpans(_ position: LogPosition, sequence: UInt64) {
        let last = spans.count - 1
        if last >= 0, spans[last].sequence == sequence {
            spans[last].last = position
        } else {
            spans.append(LogIndex.Span(first: position, last: position, sequence: sequence))
        }
    }

    fileprivate mutating func promise(_ epoch: Epoch, sequence: UInt64) {
        guard epoch >= promisedEpoch else { return }
        promisedEpoch = epoch
        promiseSequence = sequence
    }

    fileprivate mutating func add(_ start: EpochStart, sequence: UInt64) {
        if let known = epochStarts.firstIndex(where: { $0.start.epoch >= start.epoch }) {
            if epochStarts[known].start == start {
                epochStarts[known].sequence = sequence
            } else if epochStarts[known].start.epoch > start.epoch {
                epochStarts.insert(LogIndex.EpochEntry(start: start, sequence: sequence), at: known)
            } else {
                // Replace the start that was inferred from the retained records. The epoch really began in a
                // deleted row.
                epochStarts[known] = LogIndex.EpochEntry(start: start, sequence: sequence)
            }
        } else {
            epochStarts.append(LogIndex.EpochEntry(start: start, sequence: sequence))
        }
        if epochStarts.count > LogIndex.epochsMax { epochStarts.removeFirst() }
        lastEpoch = max(lastEpoch, start.epoch)
    }

    fileprivate mutating func reset(_ reset: LogReset, sequence: UInt64) {
        spans = []
        epochStarts = reset.epochs.map { LogIndex.EpochEntry(start: $0, sequence: sequence) }
        lastEpoch = reset.mark.epoch
        promise(reset.mark.epoch, sequence: sequence)
        end = reset.mark.position
    }

    fileprivate mutating func truncate(after position: LogPosition) {
        while let last = spans.last, last.first > position { spans.removeLast() }
        if let last = spans.last, last.last > position { spans[spans.count - 1].last = position }
        while let last = epochStarts.last, last.start.firstPosition > position { epochStarts.removeLast() }
        lastEpoch = epochStarts.last?.start.epoch ?? Epoch(rawValue: 0)
        end = position
    }
}
