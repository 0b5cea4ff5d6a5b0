import ApusBase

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
    package var returnsBytes: Bool {
        if case .read = self {
            true
        } else {
            self == .tokens
        }
    }

    /// The steps that are requested with `POST`, by their path after `/backup/`.
    package static let steps: [String: BackupOperation] = [
        "hold": .hold, "mark": .mark, "flow": .flow, "renew": .renew, "end": .end, "done": .done,
        "tokens": .tokens,
    ]
}
