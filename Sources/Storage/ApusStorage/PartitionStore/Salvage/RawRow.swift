/// A row of an SQLite table or index, parsed from the bytes of a cell.
struct RawRow {
    private enum Value {
        case null
        case integer(Int64)
        case bytes(Range<Int>)
    }

    /// The row ID in a table that has row IDs. Otherwise the first column, or 0 if that is not an integer.
    private(set) var key: Int64
    /// Whether all columns were read.
    private(set) var isComplete: Bool = false
    private var values: [Value] = []
    private let payload: [UInt8]

    var columnCount: Int { values.count }

    /// Parses the columns that `payload` contains. Returns nil if it does not even contain the key.
    init?(_ payload: [UInt8], rowID: Int64?) {
        self.payload = payload
        key = rowID ?? 0
        isComplete = readValues()
        guard rowID == nil else { return }
        guard !values.isEmpty else { return nil }
        key = integer(0) ?? 0
    }

    private mutating func readValues() -> Bool {
        var typeOffset: Int = 0
        guard let headerBytes = Self.varint(in: payload, at: &typeOffset), headerBytes >= typeOffset,
            headerBytes <= payload.count
        else { return false }
        var offset = Int(headerBytes)
        while typeOffset < headerBytes {
            guard let type = Self.varint(in: payload, at: &typeOffset),
                let size = Self.size(ofSerialType: type),
                size <= payload.count - offset
            else { return false }
            values.append(value(ofSerialType: type, in: offset..<offset + size))
            offset += size
        }
        return offset == payload.count
    }

    /// Returns nil for the types that Apus never stores.
    private static func size(ofSerialType type: Int64) -> Int? {
        switch type {
        case 0, 8, 9: 0
        case 1...4: Int(type)
        case 5: 6
        case 6: 8
        case 12...: Int((type - 12) / 2)
        default: nil
        }
    }

    private func value(ofSerialType type: Int64, in range: Range<Int>) -> Value {
        switch type {
        case 0: return .null
        case 8, 9: return .integer(type - 8)
        case 12...: return .bytes(range)
        default:
            let sign: Int64 = payload[range.lowerBound] >= 0x80 ? -1 : 0
            return .integer(payload[range].reduce(sign) { $0 << 8 | Int64($1) })
        }
    }

    /// Reads one of SQLite's variable-length integers, and advances `offset`.
    static func varint(in bytes: [UInt8], at offset: inout Int) -> Int64? {
        var value: Int64 = 0
        for length in 1...9 {
            guard bytes.indices.contains(offset) else { return nil }
            let byte: UInt8 = bytes[offset]
            offset += 1
            if length == 9 { return value << 8 | Int64(byte) }
            value = value << 7 | Int64(byte & 0x7F)
            if byte < 0x80 { break }
        }
        return value
    }

    func integer(_ column: Int) -> Int64? {
        guard column < values.count, case .integer(let value) = values[column] else { return nil }
        return value
    }

    /// Returns a text or blob column.
    func bytes(_ column: Int) -> [UInt8]? {
        guard column < values.count, case .bytes(let range) = values[column] else { return nil }
        return Array(payload[range])
    }

    func text(_ column: Int) -> String? { bytes(column).flatMap { String(validating: $0, as: UTF8.self) } }
}
