import ApusBase
import ApusProtocol

/// Parses the paths that address one actor.
struct ActorRouteParser {
    typealias Segments = ArraySlice<String>

    private static let postAdvice: String =
        "; after the key, add /actions/NAME to call an action, or /queues/NAME to send a message"

    let method: String
    let query: Substring

    private var isRead: Bool { method == "GET" || method == "HEAD" }

    /// Whether this path segment is followed by an action or queue name.
    static func takesName(_ word: String) -> Bool { word == "actions" || word == "queues" }

    /// Returns a warning if the key of a new actor ends like a mistyped path. Such keys are valid.
    static func warnings(aboutNew address: ActorAddress) -> [String] {
        let parts: [String] = address.key.parts
        guard parts.count > 1, let last = parts.last else { return [] }
        guard ["", "state", "input"].contains(last) || definitions[last] != nil else { return [] }
        let ending: String =
            last.isEmpty ? "an empty part, as after a trailing slash" : "the part \"\(last)\""
        return ["created a separate actor whose key ends with \(ending); to change an actor, call an action"]
    }

    /// Parses `/v2/actors/{kind}/{key}/{route…}`, where commas separate the parts of the key.
    func parseV2Path(
        kind: String, key: String, _ route: Segments
    ) throws(HTTPRoute.Rejection) -> HTTPRoute {
        let parts = key.split(atByte: UInt8(ascii: ","))
        return try self.route(route, of: try Self.address(kind, parts[...]))
    }

    /// Parses `/actors/{kind}/{key…}/{route…}`, where slashes also separate the parts of the key.
    ///
    /// The route is matched from the end of the path. A trailing `/database` or `/events/{name}` can be
    /// either a route or part of the key, so the result includes both interpretations.
    func parseV1Path(kind: String, _ rest: Segments) throws(HTTPRoute.Rejection) -> HTTPRoute {
        let length = routeLength(atEndOf: rest)
        if method == "POST", length == 0 {
            _ = try Self.address(kind, rest)
            var rejection = HTTPRoute.notAllowed(method, ["GET", "HEAD", "PUT", "DELETE"])
            rejection.error.message += Self.postAdvice
            throw rejection
        }
        switch try route(rest.suffix(length), of: try Self.address(kind, rest.dropLast(length))) {
        case .actor(let address, let definition, _)
        where isRead && definition == DatabaseRequest(.describe).definition:
            return .databaseUnlessActor(address, try Self.address(kind, rest))
        case .events(let address, let name, let after, _):
            return .events(address, name, after: after, unlessActor: try? Self.address(kind, rest))
        case let other: return other
        }
    }

    private func routeLength(atEndOf rest: Segments) -> Int {
        guard rest.count >= 2, let last = rest.last else { return 0 }
        let previous = rest.count >= 3 ? rest[rest.endIndex - 2] : ""
        if Self.takesName(previous) { return 2 }
        if last == "history" { return 1 }
        if isRead, last == "database" { return 1 }
        if isRead { return previous == "events" && !last.isEmpty ? 2 : 0 }
        guard method == "POST" else { return 0 }
        if last == "await" || Steering.names.contains(last) { return 1 }
        return previous == "database" && DatabaseRequest.Command(rawValue: last) != nil ? 2 : 0
    }

    private func route(_ route: Segments, of address: ActorAddress) throws(HTTPRoute.Rejection) -> HTTPRoute {
        let word = route.first ?? ""
        switch (word, route.count) {
        case ("events", 2):
            guard isRead else { throw HTTPRoute.notAllowed(method, ["GET", "HEAD"]) }
            return .events(
                address, try Self.name(route), after: HTTPRoute.parameters(query)["lastEventId"],
                unlessActor: nil)
        case ("request", _):
            let target = "/" + route.dropFirst().joined(separator: "/") + (query.isEmpty ? "" : "?" + query)
            guard RawRequest.path(of: target) != nil else {
                throw .init(error: .badRequest("the path is not percent-encoded UTF-8"))
            }
            guard method != "CONNECT" else {
                throw HTTPRoute.notAllowed(
                    method, ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"])
            }
            return .actor(address, .request, ["method": method, "target": target])
        case ("blobs", 1) where method == "POST" || method == "PUT":
            return .upload(try UploadTarget(address, query: query))
        case ("blobs", 2) where isRead:
            let forcesDownload = query.split(separator: "&").contains {
                ["download", "download=", "download=true", "download=1"].contains($0)
            }
            return .download(
                BlobDownload(
                    address: address, id: try Self.name(route), forcesDownload: forcesDownload,
                    lease: try Self.lease(in: HTTPRoute.parameters(query))))
        case ("blobs", 1) where !isRead: throw HTTPRoute.notAllowed(method, ["GET", "HEAD", "POST", "PUT"])
        case ("blobs", 2) where method != "DELETE":
            var rejection: HTTPRoute.Rejection = HTTPRoute.notAllowed(method, ["GET", "HEAD", "DELETE"])
            rejection.error.message += "; to upload a file, use /blobs?name=NAME"
            throw rejection
        default: break
        }
        var values = isRead || word == "await" ? HTTPRoute.parameters(query) : [:]
        let definition = try definition(of: route, values)
        if !isRead, !query.isEmpty, !definition.isManagement { try rejectOptionsInQuery(of: definition) }
        if let name = definition.route?.placeholder { values[name] = try Self.name(route) }
        return .actor(address, definition, values)
    }

    private static let bodyOptions: [String] =
        MessageMembers.knownNames + [
            "preview", "dryRun", "rollback", "includeKept", "message", "input", "ifRun", "ifMatch",
            "ifStatus", "to", "write",
        ]

    /// Rejects an option in the query of an application's request, such as `?delayMs=…`, because only the
    /// body is read (A81). `UnreadInput` checks management operations.
    private func rejectOptionsInQuery(of definition: OperationDefinition) throws(HTTPRoute.Rejection) {
        let options = definition == .action ? ["timeoutMs", "delayMs", "dedupKey"] : Self.bodyOptions
        let names: [String] = UnreadInput.parameters(of: query).map(\.name)
        let ignored = names.enumerated().first { index, name in
            if name == "timeoutMs", definition == .awaitRun { return false }
            if name == "timeout" || options.contains(name) { return true }
            // The limit bounds the cost of the spelling check.
            return index < 20 && Spelling.nearest(to: name, among: options) != nil
        }
        guard let name = ignored?.element else { return }
        let advice: String =
            switch definition {
            case .awaitRun: "use timeoutMs"
            case .action: "use the header X-Time-Left-Ms or Idempotency-Key, or send a message"
            default: "send options as members of the JSON body"
            }
        throw .init(error: .badRequest("the query parameter \"\(name)\" is not supported; \(advice)"))
    }

    /// Returns the operation that matches the request's method and path. Some operations also require a query
    /// parameter with a specific value (`selector`), and take precedence if it is present.
    private func definition(
        of route: Segments, _ values: [String: String]
    ) throws(HTTPRoute.Rejection) -> OperationDefinition {
        guard let candidates = Self.definitions[route.first ?? ""] else {
            var notFound = HTTPRoute.notFoundRejection
            if method == "POST" { notFound.error.message += Self.postAdvice }
            notFound.error.message += "; separate the parts of a key with commas"
            throw notFound
        }
        var match: OperationDefinition?
        var otherMethods: [String: OperationDefinition] = [:]
        for definition in candidates {
            guard let known = definition.route, route.starts(with: known.literalSegments),
                route.count == known.literalSegments.count + (known.placeholder == nil ? 0 : 1),
                known.selector.map({ values[$0.name] == $0.value }) ?? true
            else { continue }
            if known.method != (isRead ? "GET" : method) {
                otherMethods[known.method] = definition
            } else if known.selector != nil || match == nil {
                match = definition
            }
        }
        if let match {
            // Reject a wrong value, so that `?run=prev` does not return the current run's history.
            for candidate in candidates where !values.isEmpty && match.route?.selector == nil {
                guard let selector = candidate.route?.selector, values[selector.name] != nil else { continue }
                throw .init(error: .badRequest("\(selector.name) must be \(selector.value)"))
            }
            return match
        }
        // No operation matches. `choose` throws an error that lists the methods that the path supports.
        return try HTTPRoute.choose(otherMethods, method)
    }

    /// The operation definitions, grouped by the first path segment of their routes.
    private static let definitions: [String: [OperationDefinition]] = Dictionary(
        grouping: OperationDefinition.all, by: { $0.route?.literalSegments.first ?? "" })

    /// Returns the `lease` parameter, with which a worker uses the blob routes.
    static func lease(in values: [String: String]) throws(HTTPRoute.Rejection) -> Lease? {
        guard let text = values["lease"] else { return nil }
        guard let lease = Lease(text) else { throw .init(error: .invalidLease) }
        return lease
    }

    private static func name(_ route: Segments) throws(HTTPRoute.Rejection) -> String {
        guard let name = route.last?[...].percentDecoded, 1...256 ~= name.utf8.count else {
            throw .init(error: .badRequest("the name at the end of the path is malformed"))
        }
        return name
    }

    private static func address(_ kind: String, _ key: Segments) throws(HTTPRoute.Rejection) -> ActorAddress {
        guard let name = kind[...].percentDecoded else {
            throw .init(error: .badRequest("the kind in the path is not percent-encoded UTF-8"))
        }
        let parts = key.compactMap { $0[...].percentDecoded }
        guard parts.count == key.count else {
            throw .init(error: .badRequest("the key in the path is not percent-encoded UTF-8"))
        }
        do throws(AddressError) {
            return ActorAddress(kind: try ActorKind(name), key: try ActorKey(parts))
        } catch { throw .init(error: .badRequest(error.description)) }
    }
}
