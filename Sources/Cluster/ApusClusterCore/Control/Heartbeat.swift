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
    }

    /// A process from which the sender, a voter, has not received a heartbeat recently.
    package struct OverdueNode: Hashable, Sendable {
        package var node: NodeID
        package var incarnation: Incarnation
        /// The number of ticks since the voter last received a heartbeat from this incarnation.
        package var ticks: UInt64
    }

    /// A process's self-reported condition (see `HealthMeter`).
    package struct Condition: Hashable, Sendable {
        package static let healthMax: UInt8 = 8

        /// The health score, from 0 (healthy) to 8.
        package var health: UInt8
        /// Whether the process is shutting down and must hand over its partitions.
        package var isLeaving: Bool
        /// Whether a handover is waiting for long-running steps.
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

extension Heartbeat: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        instance = try NodeIncarnation(from: &reader)
        let health = try reader.byte()
        guard health <= Condition.healthMax else { throw .unknown(what: "health", value: UInt64(health)) }
        let flags = try reader.byte()
        guard flags <= 3 else { throw .unknown(what: "heartbeat flags", value: UInt64(flags)) }
        condition = Condition(health: health, isLeaving: flags & 1 != 0, isDelayingHandover: flags & 2 != 0)
        (unreachableNodes, overdueNodes) = ([], [])
        for _ in 0..<(try reader.count("complaints", limit: Self.nodesMax)) {
            let (node, incarnation) = (try NodeID(from: &reader), try Incarnation(from: &reader))
            unreachableNodes.append(.init(node: node, incarnation: incarnation))
        }
        for _ in 0..<(try reader.count("silences", limit: Self.nodesMax)) {
            let (node, incarnation) = (try NodeID(from: &reader), try Incarnation(from: &reader))
            overdueNodes.append(.init(node: node, incarnation: incarnation, ticks: try reader.varint()))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        instance.encode(into: &writer)
        writer.byte(condition.health)
        writer.byte((condition.isLeaving ? 1 : 0) | (condition.isDelayingHandover ? 2 : 0))
        writer.varint(unreachableNodes.count)
        for complaint in unreachableNodes {
            writer.fields(complaint.node, complaint.incarnation)
        }
        writer.varint(overdueNodes.count)
        for silence in overdueNodes {
            writer.fields(silence.node, silence.incarnation)
            writer.varint(silence.ticks)
        }
    }
}
