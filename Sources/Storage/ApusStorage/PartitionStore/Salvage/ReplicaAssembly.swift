import ApusBase

/// Assembles replicas from the intact state store of any stopped node and the readable journal records of all
/// of them (D224). The hash chain proves that a record continues a state store or another record.
package struct ReplicaAssembly {
    /// Identifies a record and, through the hash chain, all records before it.
    private struct Link: Hashable {
        var position: LogPosition
        var hash: UInt64
    }

    private struct Node {
        var identity: StoreIdentity
        var stateStores: [PartitionID: OfflineReplica]
        var journal: SalvagedJournal
    }

    private var nodes: [Node] = []
    /// A message for each journal that could not be read at all.
    package private(set) var warnings: [String] = []

    /// Reads the journals. The caller must hold the directories' locks.
    package init(_ sources: [StoreExamination]) {
        for source in sources {
            guard let identity = source.identity else { continue }
            do {
                let journal = try SalvagedJournal(
                    directory: source.directory + "/lanes/0", partitionCount: identity.ring.partitionCount)
                nodes.append(Node(identity: identity, stateStores: source.stateStores, journal: journal))
            } catch {
                warnings.append("cannot read the journal in \(source.directory): \(error)")
            }
        }
    }

    /// Returns, for each node, the replica that reaches furthest into its log. `hasJournal` is true if the
    /// replica is proven to contain that whole log.
    package func replicas(of partition: PartitionID) -> [(node: StoreIdentity, replica: OfflineReplica)] {
        let number = Int(partition.rawValue)
        let version: FormatVersion? = nodes.compactMap(\.identity.markedVersion).max()
        let empty = OfflineReplica(path: nil, applied: .empty, version: version)
        var stores: [Link: OfflineReplica] = [:]
        for store in nodes.compactMap({ $0.stateStores[partition] }) + [empty] {
            stores[Self.link(store.appliedEnd)] = store
        }
        var records: [Link: SalvagedLog.Record] = [:]
        for node in nodes {
            for record in node.journal.logs[number].records { records[Self.link(record.end)] = record }
        }
        return nodes.compactMap { node in
            let log: SalvagedLog = node.journal.logs[number]
            let ends: [LogEnd] = log.chains.compactMap { $0.last?.end }
            for end in ends.reversed() {
                guard var replica = Self.replica(of: partition, endingAt: end, stores, records) else {
                    continue
                }
                replica.hasJournal = node.journal.hasWitness && end == log.certainLastRecord
                return (node.identity, replica)
            }
            return nil
        }
    }

    /// Follows the hash chain backwards to the nearest state store. Returns nil if a record is missing.
    private static func replica(
        of partition: PartitionID, endingAt end: LogEnd, _ stores: [Link: OfflineReplica],
        _ records: [Link: SalvagedLog.Record]
    ) -> OfflineReplica? {
        var link: Link = link(end)
        var chain: [SealedRecord] = []
        while stores[link] == nil, link.position > .zero, let record = records[link] {
            chain.append(
                SealedRecord(
                    partition: partition, position: link.position, hash: link.hash, bytes: record.bytes))
            link = Link(
                position: LogPosition(rawValue: link.position.rawValue - 1), hash: record.previousHash)
        }
        guard var replica = stores[link] else { return nil }
        replica.unappliedRecords = chain.reversed()
        replica.end = end
        return replica
    }

    private static func link(_ end: LogEnd) -> Link { Link(position: end.position, hash: end.hash) }
}
