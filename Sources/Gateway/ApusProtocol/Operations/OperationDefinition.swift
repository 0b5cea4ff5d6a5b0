import ApusBase

/// Defines an operation on an actor: its route, required scope, idempotency and input parser.
///
/// The gateway, request forwarding, the clients, the generated reference and the tests all use the
/// definitions in `all`.
package final class OperationDefinition: Sendable, Hashable {
    /// The effect of the operation on an actor that is not in memory.
    package enum Activation: Sendable {
        /// The operation does not wake the actor. It reads stored data, without waiting for a turn in
        /// progress.
        case never
        /// The operation waits for a change without waking the actor.
        case watches
        /// The operation wakes the actor, and fails if the actor does not exist.
        case wakes
        /// The operation creates the actor if necessary.
        case creates
    }

    /// Whether the operation is safe to execute more than once.
    package enum Idempotency: Sendable {
        case readOnly
        case idempotent
        /// A retry is safe only if the request has a `RequestIdentity`, by which duplicates are detected.
        case needsIdentity
    }

    /// The form of the operation's reply.
    package enum Reply: Sendable {
        case single
        /// A single value that is used unchanged as the HTTP response body.
        case verbatim
        /// The reply is streamed only if the action is declared as streaming.
        case singleOrStreamed
        case streamed
    }

    package typealias Parser = @Sendable (OperationArguments) throws(ActorError) -> ActorRequest.Operation

    package let name: String
    package let route: OperationRoute?
    /// A one-line description for the generated API reference.
    package let summary: String
    /// An example of the JSON input, for the API reference and for tests. `nil` if the operation takes no
    /// input.
    package let example: String?
    package let scope: AccessScopes
    package let activation: Activation
    package let idempotency: Idempotency
    package let reply: Reply
    /// Whether the operation runs the actor's own code. A parked actor rejects such operations.
    package let runsUserCode: Bool
    /// The name in the audit log and in metrics.
    package let label: String
    /// The format feature that the operation requires, if any. Without it, the actor's owner rejects the
    /// operation, because an older node would forward it as an ordinary action without checking its scope.
    package let feature: FormatFeature?
    package let parse: Parser

    /// Creates a definition. The defaults describe a read that does not wake the actor.
    package init(
        _ name: String, _ route: String?, _ summary: String, example: String? = nil,
        scope: AccessScopes = .read, activation: Activation = .never, repetition: Idempotency = .readOnly,
        reply: Reply = .single, needsCode: Bool = false, label: String = "read", since: FormatFeature? = nil,
        parse: @escaping @Sendable (OperationArguments) throws -> ActorRequest.Operation
    ) {
        self.name = name
        self.route = route.map(OperationRoute.init)
        self.summary = summary
        self.example = example
        self.scope = scope
        self.activation = activation
        self.idempotency = repetition
        self.reply = reply
        self.runsUserCode = needsCode
        self.label = label
        self.feature = since
        // This includes reads that wake the actor, because the input of a SQL query can make it a write.
        let mayManage: Bool = activation == .wakes && [.operate, .cancel, .read].contains(scope)
        self.parse = { arguments throws(ActorError) in
            do {
                guard mayManage else { return try parse(arguments) }
                arguments.readNames = []
                let operation: ActorRequest.Operation = try parse(arguments)
                guard operation.definition.isManagement else { return operation }
                let input = UnreadInput(of: name, reading: arguments.readNames ?? [])
                _ = try input.ignoredNames(body: arguments.document)
                return operation
            } catch {
                throw error as? ActorError ?? .internalError
            }
        }
    }

    /// The reserved action that carries the operation over WebSocket and between nodes.
    package var action: String { "apus:" + name }

    private static let byAction: [String: OperationDefinition] = Dictionary(
        (reserved + [getOrCreate]).map { ($0.action, $0) }, uniquingKeysWith: { first, _ in first })

    /// Returns the definition of a reserved action, or `nil` for any other name.
    package static func named(action: String) -> OperationDefinition? {
        action.hasPrefix("apus:") ? byAction[action] : nil
    }

    package static func == (a: OperationDefinition, b: OperationDefinition) -> Bool { a === b }
    package func hash(into hasher: inout Hasher) { hasher.combine(name) }
}

/// An HTTP method and a path below the actor's path, such as `GET /queues/{queue}` or
/// `GET /history?run=previous`. Only the last segment can be a placeholder.
package struct OperationRoute: Sendable {
    package let method: String
    package let target: String
    /// The segments before the placeholder.
    package let literalSegments: [String]
    package let placeholder: String?
    /// The query parameter that distinguishes the route from others with the same path.
    package let selector: (name: String, value: String)?

    init(_ text: String) {
        method = String(text.prefix { $0 != " " })
        target = String(text.dropFirst(method.count + 1))
        let parts = target.split { $0 == "?" || $0 == "=" }.map(String.init)
        let segments = parts.first?.split(separator: "/").map(String.init) ?? []
        literalSegments = segments.filter { !$0.hasPrefix("{") }
        placeholder = segments.dropFirst(literalSegments.count).first.map {
            String($0.dropFirst().dropLast())
        }
        selector = parts.count == 3 ? (parts[1], parts[2]) : nil
    }

    package var hasInputInURL: Bool { method == "GET" || method == "DELETE" }

    /// Builds the URL target and the body of an HTTP request with this input. GET and DELETE requests carry
    /// the input in the URL.
    package func request(with input: Payload) -> (target: String, body: [UInt8]) {
        guard hasInputInURL else { return (target, input == .null ? [] : input.bytes) }
        var values = (input.members ?? [:]).mapValues { ActorKey.percentEncoded($0.string ?? $0.text) }
        let path = placeholder.map { target.replacing("{\($0)}", with: values.removeValue(forKey: $0) ?? "") }
        let query = values.map { "\($0)=\($1)" }.sorted().joined(separator: "&")
        let base = path ?? target
        guard !query.isEmpty else { return (base, []) }
        let separator = selector == nil ? "?" : "&"
        return (base + separator + query, [])
    }
}
