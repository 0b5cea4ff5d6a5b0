import ApusBase

/// A periodic, one-way liveness message that each process sends to every voter.
///
/// Each voter keeps its own view of liveness, so a new leader has one immediately
/// (`docs/internals/decisions/0015-declaring-nodes-down.md`).
package struct Heartbeat: Hashable, Sendable {
    /// The maximum length of `unreachableNodes` and of `overdueNodes`.
    package static let nodesMax = ClusterMap.nodesMax

    /// An incarnation that the sender cannot reach.
    package struct UnreachableNode: Hashable, Sendable {
        package var node: NodeID
        package var incarnation: Incarnation

        package init(node: NodeID, incarnation: Incarnation) {
            self.node = node
            self.incarnation = incarnation
        }
    }

    /// A process from which the sender, a voter, has not received a heartbeat recently.
    package struct OverdueNode: Hashable, Sendable {
        package var node: NodeID
        package var incarnation: Incarnation
        /// The number of ticks since the voter last received a heartbeat from this incarnation.
        package var ticks: UInt64

        package init(node: NodeID, incarnation: Incarnation, ticks: UInt64) {
            self.node = node
            self.incarnation = incarnation
            self.ticks = ticks
        }
    }

    /// A process's self-reported condition (see `HealthMeter`).
    package struct Condition: Hashable, Sendable {
        package static let healthMax: UInt8 = 8

        /// The health score, from 0 (healthy) to 8.
        package var health: UInt8
        /// Whether the process is shutting down and must hand over its partitions.
        package var isLeaving: Bool
        /// Whether a handover is waiting for long-running steps. Requires format version 3.
        package var isDelayingHandover: Bool

        package init(health: UInt8 = 0, isLeaving: Bool = false, isDelayingHandover: Bool = false) {
            self.health = min(health, Self.healthMax)
            self.isLeaving = isLeaving
            self.isDelayingHandover = isDelayingHandover
        }
    }

    package var instance: NodeIncarnation
    package var condition: Condition
    package var unreachableNodes: [UnreachableNode]
    /// The nodes whose heartbeats are overdue at the sender. Empty unless the sender is a voter.
    package var overdueNodes: [OverdueNode]

    package init(
        instance: NodeIncarnation, condition: Condition = Condition(), complaints: [UnreachableNode] = [],
        silences: [OverdueNode] = []
    ) {
        self.instance = instance
        self.condition = condition
        self.unreachableNodes = complaints
        self.overdueNodes = silences
    }
}

extension ByteWriter {
    mutating func heartbeat(_ heartbeat: Heartbeat) {
        varint(heartbeat.instance.node.rawValue)
        varint(UInt64(heartbeat.instance.incarnation.rawValue))
        fixed(heartbeat.instance.store.high)
        fixed(heartbeat.instance.store.low)
        byte(heartbeat.condition.health)
        byte((heartbeat.condition.isLeaving ? 1 : 0) | (heartbeat.condition.isDelayingHandover ? 2 : 0))
        varint(heartbeat.unreachableNodes.count)
        for complaint in heartbeat.unreachableNodes {
            varint(complaint.node.rawValue)
            varint(UInt64(complaint.incarnation.rawValue))
        }
        varint(heartbeat.overdueNodes.count)
        for silence in heartbeat.overdueNodes {
            varint(silence.node.rawValue)
            varint(UInt64(silence.incarnation.rawValue))
            varint(silence.ticks)
        }
    }
}

extension ByteReader {
    mutating func heartbeat() throws(WireError) -> Heartbeat {
        let (node, incarnation) = try nodeAndIncarnation()
        let store = StoreID(high: try fixed(), low: try fixed())
        var heartbeat = Heartbeat(
            instance: NodeIncarnation(node: node, incarnation: incarnation, store: store))
        let health = try byte()
        guard health <= Heartbeat.Condition.healthMax else {
            throw .unknown(what: "health", value: UInt64(health))
        }
        let flags = try byte()
        guard flags <= 3 else { throw .unknown(what: "heartbeat flags", value: UInt64(flags)) }
        heartbeat.condition = Heartbeat.Condition(
            health: health, isLeaving: flags & 1 != 0, isDelayingHandover: flags & 2 != 0)
        for _ in 0..<(try count("complaints", limit: Heartbeat.nodesMax)) {
            let (node, incarnation) = try nodeAndIncarnation()
            heartbeat.unreachableNodes.append(.init(node: node, incarnation: incarnation))
        }
        for _ in 0..<(try count("silences", limit: Heartbeat.nodesMax)) {
            let (node, incarnation) = try nodeAndIncarnation()
            heartbeat.overdueNodes.append(.init(node: node, incarnation: incarnation, ticks: try varint()))
        }
        return heartbeat
    }

    private mutating func nodeAndIncarnation() throws(WireError) -> (NodeID, Incarnation) {
        let node = NodeID(rawValue: try varint())
        guard let incarnation = UInt32(exactly: try varint()) else { throw .integerOverflow }
        return (node, Incarnation(rawValue: incarnation))
    }
}
