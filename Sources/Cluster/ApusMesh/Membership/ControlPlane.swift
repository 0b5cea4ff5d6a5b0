import ApusBase
import ApusClusterCore
import ApusProtocol

/// The control plane interface that operator commands use. It works on any member, not only the leader.
package protocol ControlPlane: Sendable {
    /// Returns this node's latest map, or nil if it has none yet.
    func currentMap() async -> ClusterMap?

    /// Submits commands to the leader.
    ///
    /// - Returns: One outcome per command.
    /// - Throws: An error if the outcome is unknown. The commands can safely be proposed again.
    func propose(_ commands: [Command]) async throws -> [Outcome]

    /// Returns how long this node has been unable to reach a majority of the voters, or `nil` if it can reach
    /// one.
    func timeWithoutMajority() async -> Duration?

    /// Returns whether this node's replicas are still being set up as part of the cluster's bootstrap.
    func isBootstrapping() async -> Bool

    /// The leader, as far as this node knows.
    func leader() async -> NodeID?

    /// Returns the routing changes after `version`, or the full routing map if `version` is `nil`. Waits up
    /// to `limit` for a change. Returns `nil` if this node has no map yet.
    func routes(after version: UInt64?, within limit: Duration) async -> RoutingMap?

    /// Returns the failure detector's view of the other members, which is empty before registration.
    func views() async -> [NodeID: MemberView]

    /// Returns this node's health score (`NodeMeta.health`).
    func health() async -> UInt8

    /// Returns the upgrade state, including each member's release, or nil if it is unavailable.
    func formatUpgrade() async -> FormatUpgrade?

    /// Starts a format upgrade without waiting for it. The map's `formatVersion` changes when the upgrade
    /// completes.
    func requestFormatUpgrade() async
}

extension ControlPlane {
    /// Proposes idempotent commands, and retries while their outcome is unknown. The retry period is longer
    /// than a leader election.
    func proposeWithRetries(_ commands: [Command]) async throws(ActorError) -> [Outcome] {
        // Stop retrying after seven seconds, because a joining node waits only ten seconds for its response.
        let deadline = ContinuousClock.now + .seconds(7)
        while true {
            if let outcomes = try? await propose(commands) { return outcomes }
            guard await timeWithoutMajority() == nil, ContinuousClock.now < deadline, !Task.isCancelled else {
                throw .unknownOutcome
            }
            try? await Task.sleep(for: .milliseconds(100))
        }
    }
}
