import ApusBase
import ApusProtocol

/// The steps of a backup, which `apus backup` requests from each node.
package enum BackupOperation: Hashable, Sendable {
    /// Pauses message delivery between actors for at most a few seconds.
    case hold
    /// Freezes the state store of each partition that the node serves.
    case mark
    /// Resumes message delivery.
    case flow
    /// Renews the backup's lease.
    case renew
    /// Ends the backup without marking it complete, and unfreezes the state stores.
    case end
    /// Unfreezes the state stores after a complete backup.
    case done
    /// Exports the access tokens, as digests with their permissions.
    case tokens
    case read(PartitionID, piece: Int)

    /// Whether the response is binary instead of JSON.
    package var returnsBytes: Bool { if case .read = self { true } else { self == .tokens } }

    init?(step: Substring) {
        switch step {
        case "hold": self = .hold
        case "mark": self = .mark
        case "flow": self = .flow
        case "renew": self = .renew
        case "end": self = .end
        case "done": self = .done
        case "tokens": self = .tokens
        default: return nil
        }
    }
}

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
