import ApusBase

extension MessageEra {
    /// Decodes the item that `RestoredOutbox` stores. An invalid item is ignored here, because the
    /// partition's owner reports it.
    fileprivate init(firstEraItem body: [UInt8]?) {
        self = body.flatMap { try? MessageEra.decode($0) } ?? .zero
    }
}

extension PartitionStore {
    /// Returns the era of the partition's first epoch, according to its state store (W250).
    package func firstEra(of partition: PartitionID) throws(StoreError) -> MessageEra {
        MessageEra(firstEraItem: try item(MessageEra.itemID, of: .partition, in: partition, space: .outbox))
    }
}

extension StagedBackup {
    /// Returns the highest first era of the staged state stores, or zero if no backup is staged (W250).
    package func firstEra() throws(StoreError) -> MessageEra {
        guard let origin = try origin() else { return .zero }
        var highest: MessageEra = .zero
        for number in 0..<origin.ring.partitionCount {
            let path: String = path(of: PartitionID(number))
            guard StoreFile.exists(path) else { continue }
            let file = try StateFile(path: path, what: path, isImmutable: true)
            let body: [UInt8]? = try file.item(MessageEra.itemID, of: .partition, space: .outbox)
            highest = max(highest, MessageEra(firstEraItem: body))
        }
        return highest
    }
}
