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

/// The definitions of `ClusterOperation`.
package enum ClusterAPI {
    private static let options: AdminDefinition.Options = .init(
        bodyLimit: .capped(bytes: 64 << 10), isTraffic: false)

    /// Needs no token, so that orchestrators can probe whether the node is a member.
    package static let describe: AdminOperation<Void, ClusterDocument> = .init(
        "GET /cluster", access: .open,
        options: .init(bodyLimit: options.bodyLimit, readsBody: false, isTraffic: false)
    ) { _ in .cluster(.describe) }

    /// Clients of any scope need the partition map to find actors.
    package static let map: AdminOperation<Void, Payload> = .init(
        "GET /cluster/map?after", access: .scope([]), options: options
    ) { .cluster(.map(after: try $0.integer("after"), waitMillis: 0)) }

    /// The handler verifies a join token. The partition map records the admission, so it is not audited.
    package static let admit: AdminOperation<ClusterRequest.Admission, ClusterRequest.Admission> = .init(
        "POST /cluster/admit", access: .open, options: options
    ) { _ in .cluster(.admit) }

    package static let nodes: AdminOperation<Void, NodesDocument> = .init(
        "GET /cluster/nodes", access: .scope(.cluster), options: options
    ) { _ in .cluster(.nodes) }

    package static let partitions: AdminOperation<Void, PartitionsDocument> = .init(
        "GET /cluster/partitions", access: .scope(.cluster), options: options
    ) { _ in .cluster(.partitions) }

    package static let initialize: AdminOperation<ClusterRequest.Initialize, ClusterDocument> = .init(
        "POST /cluster/init", access: .scope(.cluster), audit: "cluster init", options: options
    ) { _ in .cluster(.initialize) }

    package static let join: AdminOperation<ClusterRequest.Join, ClusterDocument> = .init(
        "POST /cluster/join", access: .scope(.cluster), audit: "cluster join", options: options
    ) { _ in .cluster(.join) }

    package static let tokens: AdminOperation<Void, TokensDocument> = .init(
        "GET /cluster/tokens", access: .scope(.cluster), options: options
    ) { _ in .cluster(.tokens) }

    package static let createToken: AdminOperation<ClusterRequest.CreateToken, TokensDocument.Token> = .init(
        "POST /cluster/tokens", access: .scope(.cluster), audit: "cluster create join token", options: options
    ) { _ in .cluster(.createToken) }

    package static let revokeToken: AdminOperation<Void, DoneDocument> = .init(
        "DELETE /cluster/tokens/{id}", access: .scope(.cluster), audit: "cluster revoke join token",
        options: options
    ) { .cluster(.revokeToken(String(try $0.value("id", \.nonEmpty)))) }

    package static let down: AdminOperation<ClusterRequest.Down, DoneDocument> = .init(
        "POST /cluster/down", access: .scope(.cluster), audit: "cluster down", options: options
    ) { _ in .cluster(.down) }

    package static let promote: AdminOperation<ClusterRequest.Promote, DoneDocument> = .init(
        "POST /cluster/promote", access: .scope(.cluster), audit: "cluster promote", options: options
    ) { _ in .cluster(.promote) }

    package static let move: AdminOperation<ClusterRequest.Move, DoneDocument> = .init(
        "POST /cluster/move", access: .scope(.cluster), audit: "cluster move", options: options
    ) { _ in .cluster(.move) }

    package static let drain: AdminOperation<ClusterRequest.Drain, DoneDocument> = .init(
        "POST /cluster/drain", access: .scope(.cluster), audit: "cluster drain", options: options
    ) { _ in .cluster(.drain) }

    package static let leave: AdminOperation<ClusterRequest.Leave, DoneDocument> = .init(
        "POST /cluster/leave", access: .scope(.cluster), audit: "cluster leave", options: options
    ) { _ in .cluster(.leave) }

    package static let settings: AdminOperation<ClusterRequest.Settings, DoneDocument> = .init(
        "POST /cluster/settings", access: .scope(.cluster), audit: "cluster settings", options: options
    ) { _ in .cluster(.settings) }

    package static let upgrade: AdminOperation<Void, DoneDocument> = .init(
        "POST /cluster/upgrade", access: .scope(.cluster), audit: "cluster upgrade", options: options
    ) { _ in .cluster(.upgrade) }

    static let all: [AdminDefinition] = [
        describe.definition, map.definition, admit.definition, nodes.definition, partitions.definition,
        initialize.definition, join.definition, tokens.definition, createToken.definition,
        revokeToken.definition, down.definition, promote.definition, move.definition, drain.definition,
        leave.definition, settings.definition, upgrade.definition,
    ]
}
