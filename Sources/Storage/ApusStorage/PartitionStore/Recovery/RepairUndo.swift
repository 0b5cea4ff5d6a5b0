import ApusBase

/// Reverts the record with which a restore has repaired a partition's messages and leases.
///
/// That record is not part of the cluster's log. Without reverting it, no journal would continue the restored
/// state store, and the store would appear newer than it is. The file beside the store contains one
/// `JournalRecord`, which takes the place of the repair's record and writes the original items.
package enum RepairUndo {
    static func path(beside store: String) -> String { store + ".undo" }

    /// Saves the partition-level items that `operations` are about to change in the state store at `store`.
    package static func save(_ operations: [TurnOperation], of partition: PartitionID, store: String) throws {
        let file = try StateStoreCopy(path: store)
        var body = TurnBody(actor: nil)
        func saveItems(_ space: ItemSpace, from: [UInt8], through: [UInt8]) throws {
            for item in try file.items(of: .partition, space: space, from: from, through: through) {
                body.append(.ofPartition(.put(space, id: item.id, item.body)))
            }
        }
        for operation in operations {
            switch operation {
            case .put(let space, let id, _):
                body.append(.ofPartition(.delete(space, id: id)))
                try saveItems(space, from: id, through: id)
            case .delete(let space, let id):
                try saveItems(space, from: id, through: id)
            case .deleteRange(let space, let from, let through):
                try saveItems(space, from: from, through: through)
            default: assertionFailure("a repair only writes and deletes items")
            }
        }
        // A recovery then uses the repaired store as it is.
        guard body.bytes.count <= JournalRecord.bodyBytesMax else { return }
        let end: LogEnd = file.end
        let (bytes, _) = body.sealed(
            partition: partition, epoch: Epoch(rawValue: 0), position: end.position.next, time: end.time,
            previousHash: end.hash)
        try StoreFile.replace(path(beside: store), with: bytes, syncName: false)
    }

    /// Returns `store` if it was not repaired, and otherwise `scratch`, which receives the original contents.
    static func original(of store: String, scratch: String) throws -> String {
        guard let bytes = try StoreFile.read(path(beside: store)) else { return store }
        var reader = ByteReader(bytes)
        let (record, _) = try JournalRecord.decode(&reader, from: bytes)
        try RawFile(path: store).copy(to: scratch)
        let file = try StateFile(path: scratch, what: store)
        guard record.position == file.appliedEnd.position, record.position > .zero else {
            throw StoreError.damaged(what: path(beside: store), detail: "it belongs to another state store")
        }
        let position = LogPosition(rawValue: record.position.rawValue - 1)
        try file.apply([
            SealedRecord(
                partition: record.partition, position: position, hash: record.previousHash, bytes: bytes)
        ])
        // The position has moved backward, which would otherwise indicate a mixed file.
        if file.hasChecksums { try file.connection.execute("UPDATE meta SET basePosition = 0") }
        try file.checkpoint(emptying: true)
        return scratch
    }
}
