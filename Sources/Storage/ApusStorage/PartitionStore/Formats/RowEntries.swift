import ApusBase

/// Iterates over the entries of a journal row whose checksum has been verified.
enum RowEntries {
    enum Entry {
        case record(JournalRecord.Header, hash: UInt64, bytes: Range<Int>)
        case control(ControlEntry)
    }

    static func forEach(_ row: [UInt8], _ header: BatchHeader, _ visit: (Entry) throws -> Void) throws {
        var reader = try ByteReader(row, in: BatchHeader.byteCount..<row.count)
        for _ in 0..<header.entryCount {
            let start = reader.offset
            if header.version >= 2, start < row.count, row[start] >= ControlEntry.lowestTag {
                let control = try ControlEntry.decode(&reader)
                if case .reset = control.kind, header.version < 3 {
                    throw WireError.unknown(what: "control entry", value: UInt64(row[start]))
                }
                try visit(.control(control))
            } else {
                let (record, _, hash) = try JournalRecord.verify(&reader, from: row)
                try visit(.record(record, hash: hash, bytes: start..<reader.offset))
            }
        }
        try reader.finish()
    }
}

extension StoreError {
    /// Returns the error for a journal row that cannot be decoded. The error reports a newer format if the
    /// row's checksum is valid, and corruption otherwise.
    static func unreadableRow(_ row: [UInt8], sequence: UInt64, _ error: any Error) -> StoreError {
        let detail = "row \(sequence): \(error)"
        let isNewer = (error as? WireError)?.isUnknownFormat == true && BatchHeader.isIntact(row)
        return isNewer
            ? .unknownFormat(what: "the journal", detail: detail)
            : .damaged(what: "the journal", detail: detail)
    }
}
