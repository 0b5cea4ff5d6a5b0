import ApusProtocol

/// Implements the `/backup` routes for a gateway.
package protocol BackupSource: Sendable {
    /// Performs a backup step for the client that `session` identifies, which is JSON `null` if the client
    /// has no lease. The result is binary for `read` and `tokens`, and JSON for the other steps.
    func perform(_ operation: BackupOperation, session: Payload) async throws(ActorError) -> Payload
    func metrics() -> [NodeMetric]
}

/// A source that rejects every backup request.
package struct NoBackups: BackupSource {
    package init() {}
    package func metrics() -> [NodeMetric] { [] }
    package func perform(_ operation: BackupOperation, session: Payload) async throws(ActorError) -> Payload {
        throw ActorError(.nodeUnavailable, "this node has no data to back up yet")
    }
}
