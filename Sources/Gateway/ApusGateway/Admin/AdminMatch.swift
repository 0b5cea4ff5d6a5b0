import ApusProtocol

/// The administrative operation that a request's method and URL select.
package struct AdminMatch: Hashable, Sendable {
    package let definition: AdminDefinition
    package let action: AdminAction
    /// The command's name in the audit log, or `nil` if the operation is not audited.
    package let auditedCommand: String?

    /// Finds the definition, and parses the URL's arguments. An invalid argument takes precedence over an
    /// unsupported method.
    static func find(
        method: String, path: String, query: Substring
    ) throws(HTTPRoute.Rejection) -> AdminMatch {
        let segments = Array(path.split(atByte: UInt8(ascii: "/")).dropFirst())
        var byMethod: [String: AdminMatch] = [:]
        for definition in AdminDefinition.all {
            guard let placeholders = definition.route.match(segments) else { continue }
            let arguments = AdminArguments(
                placeholders: placeholders, query: query, parameters: HTTPRoute.parameters(query))
            do {
                byMethod[definition.route.method] = AdminMatch(
                    definition: definition, action: try definition.parse(arguments),
                    auditedCommand: try definition.audit?.command(arguments))
            } catch {
                throw HTTPRoute.Rejection(error: error as? ActorError ?? .internalError)
            }
        }
        if byMethod[method] == nil, byMethod["GET"]?.definition.options.allowsHead == false {
            throw HTTPRoute.notAllowed(method, byMethod.keys.sorted())
        }
        return try HTTPRoute.choose(byMethod, method)
    }

    func bodyBytesMax(configured: Int) -> Int {
        switch definition.options.bodyLimit {
        case .configured: configured
        case .capped(let bytes): min(configured, bytes)
        case .fixed(let bytes): bytes
        }
    }

    package static func == (a: AdminMatch, b: AdminMatch) -> Bool { a.action == b.action }
    package func hash(into hasher: inout Hasher) { hasher.combine(action) }
}
