import ApusBase
import ApusStorage

/// Writes a change that is too large for one record as several records that take effect together.
///
/// The change is cut into parts. First each part is staged as an item of the partition, which changes no
/// actor. Then each part is applied by a record that also deletes its staged copy. Staging the last part is
/// the commit point: an owner that takes over the partition applies the remaining parts if the last part is
/// staged, and deletes them otherwise.
package enum SplitRecord {
    /// One piece of a split change, as stored between staging and application.
    package struct Part: Equatable {
        package static let version: UInt8 = 1

        package var isLast: Bool
        /// An encoded `TurnBody`.
        package var body: [UInt8]

        package func encoded() -> [UInt8] { [Self.version, isLast ? 1 : 0] + body }

        package static func decode(_ bytes: [UInt8]) throws(WireError) -> Part {
            var reader = try ByteReader(versioned: bytes, "staged record part", newest: version)
            let isLast = try reader.bool()
            return Part(isLast: isLast, body: Array(bytes[reader.offset...]))
        }
    }

    /// The item space in which the parts of a split record are stored until they are applied.
    /// `ItemSpace.completion` is otherwise unused.
    static let space = ItemSpace.completion
    /// The maximum size of a part. A part that contains a single operation can be larger.
    private static let partBytes = 4 << 20

    /// Whether the record exceeds a limit of the journal.
    static func isNeeded(for body: borrowing TurnBody) -> Bool {
        body.byteCount > JournalRecord.bodyBytesMax || body.operationCount > RecordAdmission.operationsMax
    }

    /// Splits an oversized record. Returns the records that stage its parts, followed by those that apply
    /// them.
    static func records(replacing body: TurnBody) throws(WireError) -> [TurnBody] {
        let (actor, operations) = try TurnBody.decode(body.bytes)
        var parts = [TurnBody(actor: actor)]
        var bytes = 0
        for operation in operations {
            if bytes > 0, bytes + operation.byteCount > partBytes {
                parts.append(TurnBody(actor: actor))
                bytes = 0
            }
            parts[parts.count - 1].append(operation)
            bytes += operation.byteCount
        }
        var staging: [TurnBody] = []
        for index in parts.indices {
            let id = TurnOperation.itemID(UInt64(index))
            let part = Part(isLast: index == parts.count - 1, body: parts[index].bytes)
            staging.append(record(.put(space, id: id, part.encoded())))
            parts[index].append(.ofPartition(.delete(space, id: id)))
        }
        return staging + parts
    }

    /// The records that complete or discard a change that the previous owner left unfinished.
    /// - Parameter staged: the partition's items in `space`, in the order of their identifiers.
    static func records(finishing staged: [StoredItem]) throws(WireError) -> [TurnBody] {
        guard let first = staged.first, let last = staged.last else { return [] }
        guard try Part.decode(last.body).isLast else {
            return [record(.deleteRange(space, from: first.id, through: last.id))]
        }
        var records: [TurnBody] = []
        for item in staged {
            let (actor, operations) = try TurnBody.decode(Part.decode(item.body).body)
            var body = TurnBody(actor: actor)
            for operation in operations { body.append(operation) }
            body.append(.ofPartition(.delete(space, id: item.id)))
            records.append(body)
        }
        return records
    }

    private static func record(_ operation: TurnOperation) -> TurnBody {
        var body = TurnBody(actor: nil)
        body.append(.ofPartition(operation))
        return body
    }
}
