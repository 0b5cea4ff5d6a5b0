import ApusBase
import ApusProtocol

/// The route of an HTTP request, parsed from its method and URI.
package enum HTTPRoute: Hashable {
    case health
    case status
    /// Like `health`, but succeeds only after the node's replicas have caught up.
    case readiness
    /// The actors and partitions with the highest load.
    case busiest(limit: Int)
    /// Metrics in the Prometheus format.
    case metrics
    /// A page of actors, or their counts.
    case search(ActorSearch)
    /// The search attributes of all kinds.
    case attributes
    /// A management command that applies to one page of search results.
    case bulkCommand(String, ActorSearch)
    /// An operation on an actor, with the values from the path and the query.
    case actor(ActorAddress, OperationDefinition, [String: String] = [:])
    /// An ambiguous path that ends with `/database`. It refers to the second actor, whose key includes that
    /// segment, if that actor exists. Otherwise it refers to the database of the first actor.
    case databaseUnlessActor(ActorAddress, ActorAddress)
    /// A path that ends with `/events/{name}`, which is a part of the key if the kind has no such event.
    /// `after` is the position of the last event that the client received.
    case events(ActorAddress, String, after: String?, unlessActor: ActorAddress?)
    case cluster(ClusterOperation)
    case access(AccessOperation)
    case backup(BackupOperation)
    case limits(LimitRoute)
    /// The latest entries of the audit log.
    case audit(limit: Int)
    /// A page of the inspector, by its path.
    case page(String)
    /// A generated API description, by its path.
    case document(String)
    /// A request for the WebSocket path without a valid upgrade.
    case connect
    /// The Model Context Protocol.
    case mcp
    /// The caller's name and permissions.
    case whoami
    case webhook(kind: String, name: String)

    /// The error for a request that matches no route or has invalid parameters.
    package struct Refusal: Error, Hashable {
        package var error: ActorError
        /// The methods for the `Allow` header of a 405 response.
        var allow: [String] = []
    }

    /// The maximum page size of a listing.
    static let listMax = ActorSearch.limitMax

    package init(method: String, uri: String) throws(Refusal) {
        let parts = uri.utf8.split(
            separator: UInt8(ascii: "?"), maxSplits: 1, omittingEmptySubsequences: false
        ).map(Substring.init)
        let path = parts[0]
        guard path.first == "/" else { throw Refusal(error: .badRequest("the path must begin with /")) }
        let segments = Self.segments(of: path, method)
        // Convert to `String`, which is compared by bytes. `Substring` is compared by characters.
        switch (String(segments[0]), segments.count) {
        case ("healthz", 1): self = try Self.readOnly(.health, method)
        case ("readyz", 1): self = try Self.readOnly(.readiness, method)
        case ("status", 1): self = try Self.readOnly(.status, method)
        case ("metrics", 1): self = try Self.readOnly(.metrics, method)
        case ("connect", 1): self = try Self.readOnly(.connect, method)
        case ("whoami", 1): self = try Self.readOnly(.whoami, method)
        case ("webhooks", 3):
            guard let kind = segments[1].percentDecoded, let name = segments[2].percentDecoded else {
                throw Self.nothing
            }
            self = .webhook(kind: kind, name: name)
        case ("mcp", 1):
            guard method == "POST" else { throw Self.notAllowed(method, ["POST"]) }
            self = .mcp
        case ("api", 2): self = try Self.readOnly(.document("/" + segments.joined(separator: "/")), method)
        case ("actors", 1) where method == "POST" && parts.count > 1:
            self = try Self.parseBulkCommand(query: parts[1])
        case ("actors", 1):
            self = try Self.readOnly(.search(Self.search(query: parts.count > 1 ? parts[1] : "")), method)
        case ("actors", 2):
            self = try Self.readOnly(Self.parseActorsRoute(segments[1], parts.dropFirst().first), method)
        case ("actors", 3...):
            let target = ActorRouteParser(method: method, query: parts.count > 1 ? parts[1] : "")
            self = try target.parseV1Path(kind: segments[1], segments[2...])
        case ("v2", 4...) where segments[1] == "actors":
            let target = ActorRouteParser(method: method, query: parts.count > 1 ? parts[1] : "")
            self = try target.parseV2Path(kind: segments[2], key: segments[3], segments[4...])
        case ("access", 1...2): self = .access(try Self.access(segments.dropFirst(), method))
        case ("limits", _):
            self = .limits(try LimitRoute(method: method, path: path, query: parts.count > 1 ? parts[1] : ""))
        case ("backup", 2...3): self = .backup(try Self.backup(segments.dropFirst(), method))
        case ("audit", 1): self = try Self.readOnly(.audit(limit: Self.limit(parts, default: 100)), method)
        case ("busiest", 1): self = try Self.readOnly(.busiest(limit: Self.limit(parts, default: 10)), method)
        case ("cluster", 2) where segments[1] == "map":
            let query = parts.count > 1 ? parts[1] : ""
            self = try Self.readOnly(.cluster(try Self.map(query: query)), method)
        case ("cluster", 1...3): self = .cluster(try Self.cluster(segments.dropFirst(), method))
        default:
            guard InspectorPage.all[String(path)] != nil else { throw Self.nothing }
            self = try Self.readOnly(.page(String(path)), method)
        }
    }

    /// Whether the route needs no token and accepts any host, because it reveals nothing or authenticates
    /// requests itself.
    var isPublic: Bool {
        switch self {
        case .health, .readiness, .webhook, .cluster(.admit), .cluster(.describe): true
        default: false
        }
    }

    /// Parses the `limit` query parameter. `parts` contains the URI's path and, optionally, its query.
    private static func limit(_ parts: [Substring], default standard: Int) throws(Refusal) -> Int {
        let limit = parts.count > 1 ? parts[1].split(separator: "&").first { $0.hasPrefix("limit=") } : nil
        guard let number = limit.map({ Int($0.dropFirst(6)) }) ?? standard, 1...listMax ~= number else {
            throw Refusal(error: .validation("limit must be between 1 and \(listMax)", field: "limit"))
        }
        return number
    }

    /// Splits a path. A trailing slash is ignored, except in a key, whose parts may be empty.
    private static func segments(of path: Substring, _ method: String) -> [Substring] {
        var segments = path.utf8.dropFirst().split(
            separator: UInt8(ascii: "/"), omittingEmptySubsequences: false
        ).map(Substring.init)
        guard segments.count > 1, segments.last?.isEmpty == true else { return segments }
        // Keep the trailing slash for `onRequest`, because the actor interprets that path.
        if segments[0] == "v2", segments.count > 5, segments[4] == "request" { return segments }
        let isOfKey =
            segments[0] == "actors" && segments.count > 2 || segments[0] == "v2" && segments.count == 4
        let hasName =
            method == "POST" && segments.count >= 6
            && ActorRouteParser.takesName(segments[segments.count - 3])
        if !isOfKey || hasName { segments.removeLast() }
        return segments
    }

    static let nothing = Refusal(
        error: ActorError(.routeNotFound, "no route matches this path"))

    /// Parses the `after` parameter, which is a version of the partition map.
    private static func map(query: Substring) throws(Refusal) -> ClusterOperation {
        var after: UInt64?
        for pair in query.split(separator: "&") where pair.hasPrefix("after=") {
            guard let version = UInt64(pair.dropFirst(6)) else {
                throw Refusal(error: .validation("after must be an integer", field: "after"))
            }
            after = version
        }
        return .map(after: after, waitMillis: 0)
    }

    /// Parses the path after `/backup`.
    private static func backup(
        _ segments: ArraySlice<Substring>, _ method: String
    ) throws(Refusal) -> BackupOperation {
        if let step = segments.first.flatMap(BackupOperation.init(step:)), segments.count == 1 {
            guard method == "POST" else { throw notAllowed(method, ["POST"]) }
            return step
        }
        guard segments.count == 2, let partition = segments.first.flatMap({ UInt32($0) }),
            let piece = segments.last.flatMap({ UInt32($0) })
        else { throw nothing }
        guard method == "GET" else { throw notAllowed(method, ["GET"]) }
        return .read(PartitionID(rawValue: partition), piece: Int(piece))
    }

    /// Parses the path after `/access`.
    private static func access(
        _ segments: ArraySlice<Substring>, _ method: String
    ) throws(Refusal) -> AccessOperation {
        if let segment = segments.first {
            guard let name = percentDecoded(segment), !name.isEmpty else { throw nothing }
            guard method == "DELETE" else { throw notAllowed(method, ["DELETE"]) }
            return .revoke(name)
        }
        switch method {
        case "GET", "HEAD": return .list
        case "POST": return .create
        default: throw notAllowed(method, ["GET", "HEAD", "POST"])
        }
    }

    /// Parses the path after `/cluster`.
    private static func cluster(
        _ segments: ArraySlice<Substring>, _ method: String
    ) throws(Refusal) -> ClusterOperation {
        let name = segments.first ?? ""
        guard segments.isEmpty || !name.isEmpty else { throw nothing }
        if segments.count == 2 {
            guard name == "tokens", let id = segments.last, !id.isEmpty else { throw nothing }
            guard method == "DELETE" else { throw notAllowed(method, ["DELETE"]) }
            return .revokeToken(String(id))
        }
        let (read, change) = (ClusterOperation.reading(name), ClusterOperation.changing(name))
        let operation: ClusterOperation? =
            switch method {
            case "GET", "HEAD": read
            case "POST": change
            default: nil
            }
        if let operation { return operation }
        let allow = (read == nil ? [] : ["GET", "HEAD"]) + (change == nil ? [] : ["POST"])
        throw allow.isEmpty ? nothing : notAllowed(method, allow)
    }

    private static func readOnly(_ route: HTTPRoute, _ method: String) throws(Refusal) -> HTTPRoute {
        guard ["GET", "HEAD"].contains(method) else { throw notAllowed(method, ["GET", "HEAD"]) }
        return route
    }

    static func notAllowed(_ method: String, _ allow: [String]) -> Refusal {
        Refusal(
            error: ActorError(
                .methodNotAllowed, "this path does not support \(method.prefix(20))",
                metadata: ["allow": allow.joined(separator: ", ")]),
            allow: allow)
    }

    /// Parses `/actors/count` and `/actors/attributes`.
    private static func parseActorsRoute(_ name: Substring, _ query: Substring?) throws(Refusal) -> HTTPRoute
    {
        switch name {
        case "count": .search(try search(query: query ?? "", isCount: true))
        case "attributes": .attributes
        default: throw nothing
        }
    }

    private static func search(
        query: Substring, isCount: Bool = false, ignoring others: [String] = []
    ) throws(Refusal) -> ActorSearch {
        do {
            return try ActorSearch(query: query, isCount: isCount, ignoring: others + ["access_token"])
        } catch {
            throw Refusal(error: error)
        }
    }

    /// Parses a bulk command: the `command` parameter and the filter.
    private static func parseBulkCommand(query: Substring) throws(Refusal) -> HTTPRoute {
        let pairs = query.split(separator: "&")
        guard let command = pairs.last(where: { $0.hasPrefix("command=") }).map({ String($0.dropFirst(8)) })
        else { throw notAllowed("POST", ["GET", "HEAD"]) }
        guard Steering.names.contains(command) else {
            let known = Steering.names.joined(separator: ", ")
            throw Refusal(error: .validation("unknown command; expected one of: \(known)", field: "command"))
        }
        guard command != "cancel-message" else {
            throw Refusal(error: .badRequest("cancel-message applies to one actor; use the actor's path"))
        }
        let search = try search(query: query, ignoring: ["command"])
        // Require key order. A command can change other sort values, so actors could reappear on later pages.
        guard search.sort == ActorSort(), search.filter.fields.isEmpty else {
            throw Refusal(error: .badRequest("a bulk command does not accept sort or fields"))
        }
        guard search.filter.isSelective else {
            throw Refusal(error: .badRequest("select the actors with a filter such as kind= or status="))
        }
        return .bulkCommand(command, search)
    }

    /// Returns `nil` for an invalid escape or invalid UTF-8.
    static func percentDecoded(_ segment: Substring) -> String? { segment.percentDecoded }
}

extension ClusterOperation {
    fileprivate static func reading(_ name: Substring) -> ClusterOperation? {
        switch name {
        case "": .describe
        case "nodes": .nodes
        case "partitions": .partitions
        case "tokens": .tokens
        default: nil
        }
    }

    fileprivate static func changing(_ name: Substring) -> ClusterOperation? {
        switch name {
        case "init": .initialize
        case "join": .join
        case "tokens": .createToken
        case "admit": .admit
        case "down": .down
        case "promote": .promote
        case "move": .move
        case "drain": .drain
        case "leave": .leave
        case "settings": .settings
        case "upgrade": .upgrade
        default: nil
        }
    }
}
