import ApusBase

/// One partition's records in a `SalvagedJournal`. Records may be missing anywhere.
struct SalvagedLog {
    struct Record {
        var end: LogEnd
        var previousHash: UInt64
        var bytes: [UInt8]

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
    /// The log's last record, unless a lost row or a snapshot may have replaced or followed it.
    private(set) var certainLastRecord: LogEnd?

    mutating func append(_ header: JournalRecord.Header, hash: UInt64, _ bytes: [UInt8]) {
        while let last = records.last, last.end.position >= header.position { records.removeLast() }
        let mark = LogEnd(epoch: header.epoch, position: header.position, hash: hash, time: header.time)
        records.append(Record(end: mark, previousHash: header.previousHash, bytes: bytes))
        truncate(after: header.position)
        certainLastRecord = mark
    }

    mutating func truncate(after position: LogPosition) {
        while let last = records.last, last.end.position > position { records.removeLast() }
        end = position
        isEndCertain = true
        if certainLastRecord?.position != position { certainLastRecord = nil }
    }

    mutating func recordSnapshot() { certainLastRecord = nil }

    mutating func recordLostRow() {
        isEndCertain = false
        hasLostRows = true
        certainLastRecord = nil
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

    /// Returns false if the journal ends the log at another record than `mark`.
    func mayEnd(at mark: LogEnd) -> Bool {
        if let certainLastRecord { return certainLastRecord.hash == mark.hash }
        return end == .zero || end == mark.position
    }

    /// Returns the last record that a state store reaches if it starts at `mark`.
    func reach(from mark: LogEnd) -> LogEnd { chain(through: mark).last?.end ?? mark }
}
