import ApusBase

/// Declares an operation on a node or a cluster. The gateway serves `definition`, and clients call `request`.
///
/// `Input` is the request body: a document, `Void` for none, or `Payload` for any JSON value. `Output` is the
/// response: a document, or `Payload` if the caller decodes it.
package struct AdminOperation<Input: Sendable, Output>: Sendable {
    package let definition: AdminDefinition

    /// - Parameter members: The members that the handler reads, if they are not those of `Input`.
    init(
        _ route: String, access: AdminDefinition.Access, audit: AdminDefinition.Audit? = nil,
        members: [String]? = nil, options: AdminDefinition.Options = .init(),
        parse: @escaping @Sendable (AdminArguments) throws -> AdminAction
    ) {
        definition = AdminDefinition(
            route: AdminRoute(route), access: access, audit: audit, options: options,
            memberNames: { members ?? Self.inputMembers }, parse: parse)
        assert(audit == nil || definition.route.parameters.isEmpty, "a change takes its options in the body")
    }

    private static var inputMembers: [String]? {
        if Input.self == Payload.self { return nil }
        guard let document = Input.self as? any Codable.Type else { return [] }
        guard case .object(let fields, _) = TypeProbe.shape(of: document) else { return [] }
        return fields.map(\.name)
    }

    /// Builds a request. `arguments` has the values of the route's placeholders and query parameters.
    package func request(with arguments: [String: String] = [:]) -> AdminRequest<Output> where Input == Void {
        request(body: [], arguments)
    }

    package func request(_ input: Input, with arguments: [String: String] = [:]) -> AdminRequest<Output>
    where Input: Encodable {
        request(body: Payload(encoding: input).bytes, arguments)
    }

    package func request(json: [UInt8]) -> AdminRequest<Output> where Input == Payload {
        request(body: json, [:])
    }

    private func request(body: [UInt8], _ arguments: [String: String]) -> AdminRequest<Output> {
        let route: AdminRoute = definition.route
        return AdminRequest(method: route.method, target: route.target(with: arguments), body: body)
    }
}

/// An HTTP request for an administrative operation, whose response is an `Output`.
package struct AdminRequest<Output>: Sendable {
    package let method: String
    /// The percent-encoded path and query.
    package let target: String
    package let body: [UInt8]
}
