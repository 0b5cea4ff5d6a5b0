import ApusBase

/// Records the cause and duration of each failover in which this node becomes the new owner.
///
/// A failover is a change of owner without a handover. All times come from a monotonic clock.
package struct FailoverTracker: Sendable {
    /// Why a partition lost its owner.
    package enum Cause: String, Sendable {
        /// The owner's connection closed, and the owner was declared down.
        case disconnected
        /// The owner was still connected, but was declared down because it did not respond.
        case unresponsive
        /// The owner was declared down although it still responded to this node: its shutdown ran out of
        /// time, its disk stalled, or the voters could not reach it.
        case removed
        /// The owner's process restarted before it was declared down.
        case restarted
    }

    /// The partitions that this node has taken over from one lost owner.
    package struct Failover: Hashable, Sendable {
        package var previousOwner: NodeID
        package var cause: Cause
        package var partitions: [PartitionID]
        /// The time from the last contact with the previous owner until the map showed its loss.
        package var detectionTime: Duration
        /// The time from the last contact with the previous owner until all the partitions were served.
        package var duration: Duration
    }

    private struct OwnerFailure: Sendable {
        var owner: NodeIncarnation
        var cause: Cause
        var lastContact: Duration
        var detectedAt: Duration
    }

    /// How long a failover report is delayed so that it can include more partitions of the same failed owner.
    private static let reportDelay = Duration.seconds(1)

    /// A lost owner counts as still responding if it sent a frame within this interval. The interval is
    /// shorter than the silence after which a connected node is declared down.
    private static let responsiveWindow = Duration.seconds(1)

    private let localNode: NodeID
    private var owners: [NodeIncarnation?] = []
    private var lastContacts: [NodeID: Duration] = [:]
    /// For each node, the time of the last frame received before its most recent disconnection.
    private var lastContactOnClosedLink: [NodeID: Duration] = [:]
    /// Partitions that have lost their owner, and that this node may still take over.
    private var ownerFailures: [PartitionID: OwnerFailure] = [:]
    private var unreportedFailovers: [NodeIncarnation: (failover: Failover, since: Duration)] = [:]

    package init(me: NodeID) { self.localNode = me }

    package mutating func recordContact(from node: NodeID, at now: Duration) { lastContacts[node] = now }

    package mutating func recordDisconnect(from node: NodeID) {
        lastContactOnClosedLink[node] = lastContacts[node]
    }

    /// Records the partitions that lost their owner in a new map. `isLinked` returns whether a node is
    /// connected.
    package mutating func applyMap(_ map: ClusterMap, isLinked: (NodeID) -> Bool, at now: Duration) {
        defer { owners = map.partitions.map(\.owner) }
        for (index, (before, state)) in zip(owners, map.partitions).enumerated() where before != state.owner {
            let partition = PartitionID(index)
            if let before, ownerFailures[partition] == nil {
                ownerFailures[partition] = ownerFailure(
                    of: before, in: map, isLinked: isLinked(before.node), at: now)
            }
            if let owner = state.owner, owner.node != localNode { ownerFailures[partition] = nil }
        }
    }

    /// Describes how the owner failed. Returns nil if the owner is still up, which means that it handed the
    /// partition over.
    private func ownerFailure(
        of owner: NodeIncarnation, in map: ClusterMap, isLinked: Bool, at now: Duration
    ) -> OwnerFailure? {
        guard let node = map[owner.node], node.instance != owner || !node.isUp else { return nil }
        let isResponding = lastContacts[owner.node].map { now - $0 < Self.responsiveWindow } ?? false
        let cause: Cause =
            if node.instance != owner {
                .restarted
            } else if !isLinked {
                .disconnected
            } else if isResponding {
                .removed
            } else { .unresponsive }
        let contact = cause == .restarted ? lastContactOnClosedLink[owner.node] : lastContacts[owner.node]
        return OwnerFailure(owner: owner, cause: cause, lastContact: contact ?? now, detectedAt: now)
    }

    /// Records that this node has begun to serve a partition.
    package mutating func recordServing(_ partition: PartitionID, at now: Duration) {
        guard let loss = ownerFailures.removeValue(forKey: partition) else { return }
        let first = Failover(
            previousOwner: loss.owner.node, cause: loss.cause, partitions: [],
            detectionTime: loss.detectedAt - loss.lastContact, duration: .zero)
        unreportedFailovers[loss.owner, default: (first, now)].failover.partitions.append(partition)
        unreportedFailovers[loss.owner]?.failover.duration = now - loss.lastContact
    }

    /// Removes and returns the failovers that have no partition left to take over, or whose `reportDelay` has
    /// passed.
    package mutating func takeFailovers(at now: Duration) -> [Failover] {
        guard !unreportedFailovers.isEmpty else { return [] }
        let due = unreportedFailovers.filter { owner, entry in
            now - entry.since >= Self.reportDelay || !ownerFailures.values.contains { $0.owner == owner }
        }
        for owner in due.keys { unreportedFailovers[owner] = nil }
        return due.values.map(\.failover).sorted { $0.previousOwner < $1.previousOwner }
    }
}
