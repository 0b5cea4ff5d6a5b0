/// Advisory metadata that a node includes in every gossip message. The encoding takes at most 26 bytes and
/// must stay within 256 bytes.
package struct NodeMeta: Hashable, Sendable {
    /// The worst health score.
    package static let healthMax: UInt8 = 8

    /// A counter that increases with each change within one incarnation.
    package internal(set) var revision: UInt64 = 0
    /// The newest version of the cluster's map that the node has.
    package var mapVersion: UInt64
    /// The health score, from 0 (healthy) to 8.
    package var health: UInt8 { didSet { health = min(health, Self.healthMax) } }
    /// The size of the records that wait to be synced, replicated or applied, in KiB.
    package var backlogKiB: UInt32
    /// Whether the node's probes get no responses, in which case its view of other nodes is unreliable.
    package internal(set) var isIsolated = false

    package init(mapVersion: UInt64 = 0, health: UInt8 = 0, backlog: UInt32 = 0) {
        self.mapVersion = mapVersion
        self.health = min(health, Self.healthMax)
        self.backlogKiB = backlog
    }

    /// Returns whether health or isolation differs from `other`. Such changes are gossiped to all nodes,
    /// while other changes reach only the recipients of this node's own messages.
    func needsBroadcast(after other: NodeMeta) -> Bool {
        health != other.health || isIsolated != other.isIsolated
    }
}
