import ApusBase
import ApusProtocol
import Synchronization

/// A proxy that rejects all requests until the real `ActorService` is set, and forwards all later requests to
/// it.
///
/// The proxy allows the gateway to start before the node is a cluster member, so that the node can receive
/// the operator's join command.
package final class DeferredActorService: ActorService {
    private struct State {
        var service: (any ActorService)?
        var healthProblem: ActorError
    }

    private let state: Mutex<State>

    package init(_ healthProblem: ActorError) { state = Mutex(State(healthProblem: healthProblem)) }

    /// Forwards all further requests to `service`.
    package func setService(_ service: any ActorService) { state.withLock { $0.service = service } }

    /// Sets the error with which requests are rejected until `setService` is called.
    package func rejectRequests(with healthProblem: ActorError) {
        state.withLock { $0.healthProblem = healthProblem }
    }

    private var service: (any ActorService)? { state.withLock { $0.service } }
    private var reason: ActorError { state.withLock { $0.healthProblem } }

    // MARK: ActorService

    package var kinds: [String] { service?.kinds ?? [] }

    package var healthProblem: ActorError? {
        state.withLock { state in
            guard let service = state.service else { return state.healthProblem }
            return service.healthProblem
        }
    }

    package func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        if let service { return service.submit(request, reply: reply) }
        reply(.failure(reason))
        // Return a placeholder token that the real service never issues.
        return RequestToken(rawValue: .max)
    }

    package func abandon(_ token: RequestToken) { service?.abandon(token) }

    package func events(of kind: ActorKind) throws(ActorError) -> [String] {
        guard let service else { throw reason }
        return try service.events(of: kind)
    }

    package func status() async -> Payload { await service?.status() ?? .object(["waiting": reason.message]) }

    package var hasCaughtUp: Bool { service?.hasCaughtUp ?? false }
    package var bootstrapAdvice: String? { service?.bootstrapAdvice }

    package func busiest(limit: Int) async -> LoadDocument {
        await service?.busiest(limit: limit) ?? LoadDocument()
    }

    package func metrics() async -> [NodeMetric] {
        let member = NodeMetric(
            "apus_cluster_member", .gauge,
            "1 if this node has joined a cluster, and 0 while it waits to join.",
            healthProblem?.is(.notMember) == true ? 0 : 1)
        return (await service?.metrics() ?? []) + [member]
    }

    package func list(
        kind: String?, after: ActorAddress?, limit: Int
    ) async throws(ActorError) -> Payload {
        guard let service else { throw reason }
        return try await service.list(kind: kind, after: after, limit: limit)
    }
}

extension DeferredActorService: ActorSearching {
    package var attributeSchemas: [String: AttributeSchema] {
        (try? service?.searchIndex.attributeSchemas) ?? [:]
    }

    package func search(_ search: ActorSearch) async throws(ActorError) -> SearchResult {
        guard let service else { throw reason }
        return try await service.searchIndex.search(search)
    }
}
