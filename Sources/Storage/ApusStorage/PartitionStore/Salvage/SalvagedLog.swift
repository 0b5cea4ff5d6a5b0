import ApusBase
import ApusReplicationCore

/// One partition's records in a `SalvagedJournal`. Records may be missing anywhere.
struct SalvagedLog {
    struct Record {
        var end: LogEnd
        var previousHash: UInt64
        var bytes: [UInt8]

        var previous: RecordLink {
            RecordLink(position: LogPosition(rawValue: end.position.rawValue &- 1), hash: previousHash)
        }

        func follows(_ other: LogEnd) -> Bool {
            end.position == other.position.next && previousHash == other.hash
        }
    }

    /// The records in the order of their positions.
    private(set) var records: [Record] = []
    /// The last position that the journal mentions.
    private(set) var end: LogPosition = .zero
    /// Whether no lost row can have extended the log beyond `end`.
    private(set) var isEndCertain: Bool = true
    private(set) var hasLostRows: Bool = false
    /// The epochs that control entries describe, because the journal no longer has their first records.
    private(set) var epochs: [EpochStart] = []

    /// The record at `end`, if the journal has it.
    var lastRecord: LogEnd? { records.last?.end.position == end ? records.last?.end : nil }
    /// The epoch at `end` of a log without a `lastRecord`, if it is known.
    var endEpoch: Epoch? { epochs.map(\.epoch).max() }

    init(records: [Record] = []) {
        self.records = records
        end = records.last?.end.position ?? .zero
    }

    mutating func append(_ header: JournalRecord.Header, hash: UInt64, _ bytes: [UInt8]) {
        while let last = records.last, last.end.position >= header.position { records.removeLast() }
        let mark = LogEnd(epoch: header.epoch, position: header.position, hash: hash, time: header.time)
        records.append(Record(end: mark, previousHash: header.previousHash, bytes: bytes))
        end = header.position
        isEndCertain = true
    }

    mutating func apply(_ entry: ControlEntry.Kind) {
        switch entry {
        case .adopt: break
        case .epochStart(let start): epochs.append(start)
        case .truncate(let position): truncate(after: position)
        case .reset(let reset): restrict(to: LogOutline(end: reset.mark.position, epochs: reset.epochs))
        }
    }

    /// Adopts a complete description of the log, and drops the records that it does not contain.
    mutating func restrict(to outline: LogOutline) {
        records.removeAll { !outline.contains($0.end.mark) }
        epochs = outline.epochs
        truncate(after: outline.end)
    }

    private mutating func truncate(after position: LogPosition) {
        while let last = records.last, last.end.position > position { records.removeLast() }
        epochs.removeAll { $0.firstPosition > position }
        end = position
        isEndCertain = true
    }

    mutating func recordLostRow() {
        isEndCertain = false
        hasLostRows = true
    }

    /// Splits the records into unbroken hash chains.
    var chains: [ArraySlice<Record>] {
        let starts: [Int] = records.indices.filter { $0 == 0 || !records[$0].follows(records[$0 - 1].end) }
        return zip(starts, starts.dropFirst() + [records.count]).map { records[$0..<$1] }
    }

    /// Returns the chain that includes or directly follows `mark`, or no records if there is none.
    func chain(through mark: LogEnd) -> ArraySlice<Record> {
        let match = chains.first { chain in
            chain.contains {
                $0.follows(mark) || $0.end.position == mark.position && $0.end.hash == mark.hash
            }
        }
        return match ?? []
    }
}
