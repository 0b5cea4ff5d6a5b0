import ApusBase
import ApusProtocol

extension LimitOperation {
    func perform(
        _ body: Payload, _ identity: RequestIdentity?, on service: any ActorService
    ) async throws(ActorError) -> Payload {
        let action = ActorAddress.overrideLimitAction
        switch self {
        case .list(let after, let limit):
            let page = try await service.completePage(
                kind: ActorAddress.limitKind, after: after, limit: limit)
            let limits = page.actors.compactMap { $0.description["limit"]?.verbatim }
            return .object(["limits": limits, "more": page.hasMore])
        case .listTasks(let after, let limit):
            let page = try await service.completePage(kind: ActorAddress.taskKind, after: after, limit: limit)
            let tasks = page.actors.compactMap { $0.description["limit"]?["task"]?.verbatim }
            return .object(["tasks": tasks, "more": page.hasMore])
        case .showTask(let address):
            return try await Self.fetchDocument(service, address, .describe)["task"] ?? .null
        case .show(let address): return try await Self.fetchDocument(service, address, .describe)
        case .override(let address):
            _ = try LimitRule(document: body)
            return try await Self.fetchDocument(service, address, .action(action, input: body), identity)
        case .reset(let address):
            return try await Self.fetchDocument(service, address, .action(action, input: .null), identity)
        }
    }

    static func fetchDocument(
        _ service: any ActorService, _ address: ActorAddress, _ operation: ActorRequest.Operation,
        _ identity: RequestIdentity? = nil, timeoutMillis: UInt64? = nil
    ) async throws(ActorError) -> Payload {
        let request = ActorRequest(
            target: address, operation: operation, identity: identity, timeLeftMillis: timeoutMillis)
        guard case .document(let document) = try await request.reply(from: service.submit) else {
            throw .internalError
        }
        return document
    }
}
