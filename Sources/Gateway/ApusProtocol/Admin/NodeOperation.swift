/// The operations that concern only the node that receives them.
package enum NodeOperation: Hashable, Sendable {
    case health
    /// Like `health`, but succeeds only after the node's replicas have caught up.
    case readiness
    case status
    /// Metrics in the Prometheus format.
    case metrics
    /// The caller's name and permissions.
    case whoami
    /// The actors and partitions with the highest load.
    case busiest(limit: Int)
    /// The latest entries of the audit log.
    case audit(limit: Int)
    /// Checks a sample of stored data against the running program, for `apus verify`.
    case verify
}

/// The definitions of `NodeOperation`.
package enum NodeAPI {
    private static let probe: AdminDefinition.Options = .init(readsBody: false, isTraffic: false)

    package static let health: AdminOperation<Void, Payload> = .init(
        "GET /healthz", access: .open, options: probe
    ) { _ in .node(.health) }

    package static let readiness: AdminOperation<Void, Payload> = .init(
        "GET /readyz", access: .open, options: probe
    ) { _ in .node(.readiness) }

    package static let status: AdminOperation<Void, StatusDocument> = .init(
        "GET /status", access: .authenticated, options: probe
    ) { _ in .node(.status) }

    package static let metrics: AdminOperation<Void, Payload> = .init(
        "GET /metrics", access: .scope(.read),
        options: .init(readsBody: false, isTraffic: false, contentType: NodeMetric.mediaType)
    ) { _ in .node(.metrics) }

    package static let whoami: AdminOperation<Void, Payload> = .init(
        "GET /whoami", access: .scope([]), options: .init(readsBody: false)
    ) { _ in .node(.whoami) }

    package static let busiest: AdminOperation<Void, LoadDocument> = .init(
        "GET /busiest?limit", access: .scope(.read), options: .init(readsBody: false)
    ) { .node(.busiest(limit: try $0.limit(default: 10))) }

    package static let audit: AdminOperation<Void, AuditDocument.Page> = .init(
        "GET /audit?limit", access: .scope(.operate)
    ) { .node(.audit(limit: try $0.limit(default: 100))) }

    /// The body can be large, because a sample contains the history of a run.
    package static let verify: AdminOperation<Payload, [String]> = .init(
        "POST /verify", access: .scope(.cluster), options: .init(bodyLimit: .fixed(bytes: 128 << 20))
    ) { _ in .node(.verify) }

    static let all: [AdminDefinition] = [
        health.definition, readiness.definition, status.definition, metrics.definition, whoami.definition,
        busiest.definition, audit.definition, verify.definition,
    ]
}
