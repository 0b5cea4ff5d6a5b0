import ApusBase

extension Swim {
    /// An input to the failure detector.
    package enum Event: Hashable, Sendable {
        /// Approximately `SwimSettings.tickInterval` has passed.
        case tick
        /// A message whose sender the driver has authenticated.
        case message(SwimMessage)
        /// The nodes in the partition map, which may include this node. Previously listed nodes that are
        /// absent are removed.
        case members([ListedNode])
        /// Updates the `NodeMeta` values that this node includes in every gossip message.
        case facts(mapVersion: UInt64, health: UInt8, backlog: UInt32)
        /// A connection to the node has opened or closed. This triggers a probe.
        case linkChanged(NodeID)
        /// The process is shutting down gracefully. Peers are notified, so they need not detect a failure.
        case leave
    }

    /// A node's entry in the partition map.
    package struct ListedNode: Hashable, Sendable {
        package var node: NodeID
        /// The last incarnation that the node is known to have persisted, or 0.
        package var incarnation: Incarnation
        /// Whether that incarnation has registered and has not been declared down.
        package var isUp: Bool

        package init(_ node: NodeID, _ incarnation: Incarnation, isUp: Bool) {
            self.node = node
            self.incarnation = incarnation
            self.isUp = isUp
        }
    }

    /// An action or a notification for the driver.
    package enum Effect: Hashable, Sendable {
        /// Send a message. Delivery is best effort.
        case send(SwimMessage, to: NodeID)
        /// A member's status has changed.
        case changed(NodeID, MemberStatus)
        /// This process was suspected, and has refuted the suspicion. `by` is the accusing node, or nil if
        /// the update named this node as the accuser.
        case accused(by: NodeID?)
        /// All peers have stopped responding (`true`), or some respond again (`false`).
        case isolationChanged(Bool)
        /// The process was suspended for this long. Peers are not suspected for missing responses during that
        /// time.
        case stalled(Duration)
        /// A peer reports that a newer process, with the given incarnation, has replaced this one.
        case succeeded(by: Incarnation)
    }
}
