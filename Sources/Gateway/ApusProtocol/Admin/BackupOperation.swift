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
}

/// The definitions of `BackupOperation`.
package enum BackupAPI {
    /// A step whose body is the backup's session ID.
    package typealias Step = AdminOperation<Payload, Payload>

    private static let binary: String = "application/octet-stream"

    package static let pauseDelivery: Step = .init(
        "POST /backup/hold", access: .scope(.cluster),
        audit: .init(command: { _ in "backup" }, outcome: "started")
    ) { _ in .backup(.hold) }

    package static let openSnapshots: Step = .init(
        "POST /backup/mark", access: .scope(.cluster)
    ) { _ in .backup(.mark) }

    /// Can be repeated, and is rejected if another backup has taken over.
    package static let resumeDelivery: Step = .init(
        "POST /backup/flow", access: .scope(.cluster)
    ) { _ in .backup(.flow) }

    package static let renewLease: Step = .init(
        "POST /backup/renew", access: .scope(.cluster)
    ) { _ in .backup(.renew) }

    package static let end: Step = .init(
        "POST /backup/end", access: .scope(.cluster)
    ) { _ in .backup(.end) }

    package static let complete: Step = .init(
        "POST /backup/done", access: .scope(.cluster), audit: "backup"
    ) { _ in .backup(.done) }

    package static let tokens: AdminOperation<Void, Payload> = .init(
        "POST /backup/tokens", access: .scope(.cluster), options: .init(contentType: binary)
    ) { _ in .backup(.tokens) }

    package static let read: AdminOperation<Void, Payload> = .init(
        "GET /backup/{partition}/{piece}", access: .scope(.cluster),
        options: .init(allowsHead: false, contentType: binary)
    ) { arguments in
        let partition: UInt32 = try arguments.value("partition") { UInt32($0) }
        let piece: UInt32 = try arguments.value("piece") { UInt32($0) }
        return .backup(.read(PartitionID(rawValue: partition), piece: Int(piece)))
    }

    static let all: [AdminDefinition] = [
        pauseDelivery.definition, openSnapshots.definition, resumeDelivery.definition, renewLease.definition,
        end.definition, complete.definition, tokens.definition, read.definition,
    ]
}
