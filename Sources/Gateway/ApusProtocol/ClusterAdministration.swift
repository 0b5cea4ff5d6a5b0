/// Implements the `/cluster` routes for a gateway.
package protocol ClusterAdministration: Sendable {
    /// Performs an operator's command. `body` is one JSON value, or `null` if the request had no body.
    func perform(_ operation: ClusterOperation, _ body: Payload) async throws(ActorError) -> Payload
}

/// The implementation for a single node, which rejects every command except `describe`.
package struct NoCluster: ClusterAdministration {
    package init() {}

    private static let singleNodeMessage =
        """
        this node is running as a single node; to grow it into a cluster, restart it with --mesh and run \
        `apus cluster init`
        """

    package func perform(
        _ operation: ClusterOperation, _ body: Payload
    ) async throws(ActorError) -> Payload {
        guard operation == .describe else {
            throw ActorError(.notClustered, Self.singleNodeMessage)
        }
        // A single node cannot join, so a cluster that has it as a seed would start without its data (D29).
        let document = ClusterDocument(member: false, message: Self.singleNodeMessage)
        return Payload(encoding: document).adding(["hasData": true])
    }
}
