/// The busiest actors and partitions of a node or a cluster, as `GET /busiest` returns them.
package struct LoadDocument: Hashable, Sendable, Codable {
    /// The maximum length of each list.
    package static let entriesMax = 1_000

    /// The recent load of one actor or partition.
    package struct Entry: Hashable, Sendable, Codable {
        /// The actor's kind, or `nil` if the entry describes a partition.
        package var kind: String?
        package var key: [String]?
        package var partition: UInt32
        package var node: UInt64
        package var requestsPerSecond: Double
        package var recordsPerSecond: Double
        package var bytesPerSecond: Double

        package init(partition: UInt32, node: UInt64, requests: Double, records: Double, bytes: Double) {
            self.partition = partition
            self.node = node
            let rates = [requests, records, bytes].map { ($0 * 100).rounded() / 100 }
            requestsPerSecond = rates[0]
            recordsPerSecond = rates[1]
            bytesPerSecond = rates[2]
        }

        /// The combined request and record rate, by which entries are ranked.
        package var load: Double { requestsPerSecond + recordsPerSecond }
    }

    package var actors: [Entry]
    package var partitions: [Entry]

    package init(actors: [Entry] = [], partitions: [Entry] = []) {
        self.actors = actors
        self.partitions = partitions
    }

    /// Merges documents, and keeps the `limit` busiest actors and partitions in descending order of load.
    package init(merging documents: [LoadDocument], limit: Int) {
        func busiest(_ entries: [Entry]) -> [Entry] {
            Array(entries.sorted { ($0.load, $1.partition) > ($1.load, $0.partition) }.prefix(limit))
        }
        actors = busiest(documents.flatMap(\.actors))
        partitions = busiest(documents.flatMap(\.partitions))
    }
}
