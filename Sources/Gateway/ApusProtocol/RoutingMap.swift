import ApusBase

/// The owners of the partitions, as returned to clients by `GET /cluster/map` and the `map` frame.
///
/// `entries` contains the changes since the requested version, or all partitions. `nodes` is always complete.
package struct RoutingMap: Hashable, Sendable {
    /// The ownership of one partition.
    package struct Entry: Hashable, Sendable {
        package var partition: PartitionID
        package var epoch: Epoch
        /// The number of times that the entry has changed.
        package var revision: UInt64
        /// The node that owns the partition, or `nil` if it has no owner.
        package var owner: NodeID?

        package init(partition: PartitionID, epoch: Epoch, revision: UInt64, owner: NodeID?) {
            self.partition = partition
            self.epoch = epoch
            self.revision = revision
            self.owner = owner
        }

        /// Whether this entry supersedes `other`. Clients follow only redirects to newer entries, so that two
        /// nodes with stale maps cannot cause a redirect loop.
        package func isNewer(than other: Entry) -> Bool {
            (epoch.rawValue, revision) > (other.epoch.rawValue, other.revision)
        }
    }

    /// A node and its client address.
    package struct Node: Hashable, Sendable {
        package var node: NodeID
        package var address: String

        package init(node: NodeID, address: String) {
            self.node = node
            self.address = address
        }
    }

    package static let nodesMax = 65_536
    static let addressBytesMax = 255

    package var cluster: ClusterID
    /// The node that sent this map.
    package var sourceNode: NodeID
    /// The version of the partition map that this map reflects.
    package var version: UInt64
    package var ring: HashRing
    package var nodes: [Node]
    package var entries: [Entry]

    package init(
        cluster: ClusterID, sourceNode: NodeID, version: UInt64, ring: HashRing, nodes: [Node],
        entries: [Entry]
    ) {
        self.cluster = cluster
        self.sourceNode = sourceNode
        self.version = version
        self.ring = ring
        self.nodes = nodes
        self.entries = entries
    }

    /// Encodes the map as JSON.
    package func encoded() -> Payload {
        let seed = [ring.seed.0, ring.seed.1].map { $0.hexadecimal(digits: 16) }
        let addresses: [JSONValue] = nodes.map {
            [.integer(Int64(clamping: $0.node.rawValue)), .string($0.address)]
        }
        let rows: [[UInt64]] = entries.map {
            [UInt64($0.partition.rawValue), $0.epoch.rawValue, $0.revision, $0.owner?.rawValue ?? 0]
        }
        return .object([
            "cluster": cluster.description, "node": sourceNode.rawValue, "version": version,
            "partitions": ring.partitionCount, "seed": seed, "nodes": addresses, "entries": rows,
        ])
    }

    /// Decodes a map and ignores unknown members. Never traps on malformed input.
    package static func decode(_ payload: Payload) throws(FrameError) -> RoutingMap {
        let members: [String: Payload]
        do { members = try payload.allMembers() } catch { throw .malformed(error) }
        func member<Value>(_ name: String, _ read: (Payload) -> Value?) throws(FrameError) -> Value {
            guard let value = members[name].flatMap(read) else { throw .field(name) }
            return value
        }
        func rows<Row>(_ name: String, limit: Int, _ read: ([Payload]) -> Row?) throws(FrameError) -> [Row] {
            let all = try member(name, \.elements)
            let rows = all.prefix(limit).compactMap { $0.elements.flatMap(read) }
            guard rows.count == all.count else { throw .field(name) }
            return rows
        }
        let cluster = try member("cluster") { $0.string.flatMap { ClusterID($0) } }
        let seed = try member("seed") { $0.strings.flatMap(parseSeed) }
        let count = Int(try member("partitions", \.integer))
        guard let ring = HashRing(partitionCount: count, seed: seed) else { throw .field("seed") }
        let (sourceNode, version) = try (member("node", nodeID), member("version", \.integer))
        let nodes: [Node] = try rows("nodes", limit: nodesMax) { row in
            guard row.count == 2, let address = row[1].string, address.utf8.count <= addressBytesMax else {
                return nil
            }
            return nodeID(row[0]).map { Node(node: $0, address: address) }
        }
        let entries: [Entry] = try rows("entries", limit: count) { row in
            let numbers = row.compactMap(\.integer)
            guard row.count == 4, numbers.count == 4, numbers[0] < count else { return nil }
            return Entry(
                partition: PartitionID(Int(numbers[0])), epoch: Epoch(rawValue: numbers[1]),
                revision: numbers[2], owner: nodeID(row[3]))
        }
        return RoutingMap(
            cluster: cluster, sourceNode: sourceNode, version: version, ring: ring, nodes: nodes,
            entries: entries)
    }

    private static func nodeID(_ json: Payload) -> NodeID? {
        json.integer.flatMap { $0 > 0 ? NodeID(rawValue: $0) : nil }
    }

    private static func parseSeed(_ texts: [String]) -> (UInt64, UInt64)? {
        guard texts.count == 2,
            texts.allSatisfy({ $0.utf8.count == 16 && $0.utf8.first != UInt8(ascii: "+") }),
            let first = UInt64(texts[0], radix: 16), let second = UInt64(texts[1], radix: 16)
        else { return nil }
        return (first, second)
    }
}
