/// Implements the `/cluster` routes for a gateway.
package protocol ClusterAdministration: Sendable {
    /// Performs an operator's command. `body` is one JSON value, or `null` if the request had no body.
    func perform(_ operation: ClusterOperation, _ body: Payload) async throws(ActorError) -> Payload
}

/// The operations under `/cluster`. `ClusterDocuments.swift` defines their request and response bodies.
package enum ClusterOperation: Hashable, Sendable {
    case describe, nodes, partitions
    /// Returns the `RoutingMap` changes since version `after`, or the whole map if `after` is `nil`. Waits up
    /// to `waitMillis` for a change.
    case map(after: UInt64?, waitMillis: UInt64)
    case initialize, join
    case tokens, createToken
    case revokeToken(String)
    /// Admits a new node, which authenticates with a join token instead of an access token.
    case admit
    case down, promote, move
    case drain, leave, settings
    /// Raises the cluster's format version.
    case upgrade
}

/// The implementation for a single node, which rejects every command except `describe`.
package struct NoCluster: ClusterAdministration {
    package init() {}

    private static let singleNodeMessage =
        """
        this node is running as a single node; to add it to a cluster, start it with --mesh and an empty \
        data directory
        """

    package func perform(
        _ operation: ClusterOperation, _ body: Payload
    ) async throws(ActorError) -> Payload {
        guard operation == .describe else {
            throw ActorError(.notClustered, Self.singleNodeMessage)
        }
        return Payload(encoding: ClusterDocument(member: false, message: Self.singleNodeMessage))
    }
}
