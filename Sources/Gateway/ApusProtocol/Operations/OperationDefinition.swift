import ApusBase

/// Defines an operation on an actor: its route, required scope, idempotency and input parser.
///
/// The gateway, request forwarding, the clients, the generated reference and the tests all use the
/// definitions in `all`.
package final class OperationDefinition: Sendable, Hashable {
    /// The effect of the operation on an actor that is not in memory.
    package enum Activation: Sendable {
        /// The operation reads stored data, so it is answered even during one of the actor's turns.
        case never
        /// The operation waits for a change without waking the actor.
        case watches
        /// The operation wakes the actor, and fails if the actor does not exist.
        case wakes
        /// The operation creates the actor if necessary.
        case creates
    }

    /// What happens if the operation is executed twice.
    package enum Idempotency: Sendable {
        case readOnly
        case idempotent
        /// A retry needs a request identity.
        case needsIdentity
    }

    /// How many values the reply has.
    package enum Reply: Sendable {
        case single
        /// One value, which is the body of an HTTP response without any conversion.
        case verbatim
        /// The reply is streamed only if the action is declared as streaming.
        case singleOrStreamed
        case streamed
    }

    package typealias Parser = @Sendable (OperationArguments) throws(ActorError) -> ActorRequest.Operation

    package let name: String
    package let route: OperationRoute?
    /// The description in the reference.
    package let summary: String
    /// A valid input with all of its members, for the reference and for tests; nil if there is no input.
    package let example: String?
    package let scope: AccessScopes
    package let activation: Activation
    package let idempotency: Idempotency
    package let reply: Reply
    /// Whether the operation runs the actor's own code. A parked actor rejects such operations.
    package let runsUserCode: Bool
    /// The name in the audit log and in metrics.
    package let label: String
    /// The format version from which every node knows the operation. Until then, the owner rejects it,
    /// because an older node forwards it as an ordinary action without checking its scope.
    package let firstVersion: FormatVersion
    package let parse: Parser

    /// Creates a definition. The defaults describe a read that does not wake the actor.
    package init(
        _ name: String, _ route: String?, _ summary: String, example: String? = nil,
        scope: AccessScopes = .read, activation: Activation = .never, repetition: Idempotency = .readOnly,
        reply: Reply = .single, needsCode: Bool = false, label: String = "read", since: FormatVersion = .v1,
        parse: @escaping @Sendable (OperationArguments) throws -> ActorRequest.Operation
    ) {
        (self.name, self.route, self.summary) = (name, route.map(OperationRoute.init), summary)
        (self.example, self.scope, self.activation, self.idempotency) = (
            example, scope, activation, repetition
        )
        (self.reply, self.runsUserCode, self.label, self.firstVersion) = (reply, needsCode, label, since)
        self.parse = { arguments throws(ActorError) in
            do { return try parse(arguments) } catch { throw error as? ActorError ?? .internalError }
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

    /// Returns the path and the body that carry an input.
    package func request(with input: Payload) -> (target: String, body: [UInt8]) {
        guard hasInputInURL else { return (target, input == .null ? [] : input.bytes) }
        var values = (input.members ?? [:]).mapValues { ActorKey.percentEncoded($0.string ?? $0.text) }
        let path = placeholder.map { target.replacing("{\($0)}", with: values.removeValue(forKey: $0) ?? "") }
        let query = values.map { "\($0)=\($1)" }.sorted().joined(separator: "&")
        return ((path ?? target) + (query.isEmpty ? "" : selector == nil ? "?" : "&") + query, [])
    }
}
