import ApusBase
import ApusProtocol

/// A route under `/limits`, which lists, shows, overrides or resets flow control limits, or under
/// `/tasks`, which describes the limits of remote tasks.
package enum LimitRoute: Hashable, Sendable {
    case list(after: ActorAddress?, limit: Int)
    case show(ActorAddress)
    case override(ActorAddress)
    case reset(ActorAddress)
    case listTasks(after: ActorAddress?, limit: Int)
    case showTask(ActorAddress)

    init(task name: String?, query: Substring) throws(HTTPRoute.Rejection) {
        func address(_ name: String?) throws(HTTPRoute.Rejection) -> ActorAddress? {
            guard let name, !name.isEmpty else { return nil }
            if let address = ActorAddress(task: name) { return address }
            throw .init(error: .validation("a task name must be \(Lease.nameRule)", field: "name"))
        }
        let after: ActorAddress? = try address(HTTPRoute.parameters(query)["after"])
        let limit: Int = try HTTPRoute.limit(query, default: 100)
        self = try address(name).map(Self.showTask) ?? .listTasks(after: after, limit: limit)
    }

    /// Parses a request. Everything in `path` after `/limits/` is the key, which may contain slashes.
    init(method: String, path: Substring, query: Substring) throws(HTTPRoute.Rejection) {
        let key = Substring(path.utf8.dropFirst("/limits/".utf8.count))
        guard !key.isEmpty else {
            self = try HTTPRoute.choose(["GET": Self.list(query)], method)
            return
        }
        let address = try Self.address(key, field: "key")
        let routes: [String: Self] = [
            "GET": .show(address), "POST": .override(address), "DELETE": .reset(address),
        ]
        self = try HTTPRoute.choose(routes, method)
    }

    private static func list(_ query: Substring) throws(HTTPRoute.Rejection) -> LimitRoute {
        var after: ActorAddress?
        for pair in query.split(separator: "&") {
            let name = pair.prefix { $0 != "=" }
            let value = pair.dropFirst(name.count + 1)
            switch name {
            case "after": after = value.isEmpty ? nil : try address(value, field: "after")
            case "limit", "access_token": continue
            default:
                throw .init(
                    error: .badRequest("unknown parameter \"\(name.prefix(40))\"; expected after or limit"))
            }
        }
        return .list(after: after, limit: try HTTPRoute.limit(query, default: 100))
    }

    private static func address(_ text: Substring, field: String) throws(HTTPRoute.Rejection) -> ActorAddress
    {
        guard let address = text.percentDecoded.flatMap(ActorAddress.init(limit:)) else {
            let message = "a limit key must be 1 to \(ActorKey.partBytesMax) bytes of percent-encoded UTF-8"
            throw .init(error: .validation(message, field: field))
        }
        return address
    }

    var isMutating: Bool {
        switch self {
        case .list, .show, .listTasks, .showTask: false
        case .override, .reset: true
        }
    }

    /// The command's name in the audit log.
    var name: String {
        switch self {
        case .list, .show, .listTasks, .showTask: "limits"
        case .override(let address): "limits set \(address.key)"
        case .reset(let address): "limits reset \(address.key)"
        }
    }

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
