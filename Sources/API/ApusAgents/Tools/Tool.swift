import Apus

/// A function that a model can call.
///
/// ```swift
/// let addNote = Tool<Clerk>.turn("addNote", "Remember a fact") { (turn, note: String) in
///     try turn.db.execute("INSERT INTO notes VALUES (\(note))")
/// }
/// ```
///
/// The schema of the arguments is derived from the closure's `Codable` input type. A `String` result reaches
/// the model as it is, and any other result as JSON. If the closure throws, the model receives the error's
/// description as an error result. For a failed HTTP request, it receives only the status, and the body of a
/// 400 or 422 response. A chat's users see only the text of a ``ToolError`` or an `ActorError`, but a model
/// can repeat any result to them.
///
/// | Kind | Use it for | Executes |
/// |---|---|---|
/// | `step` | A side effect, such as an HTTP request | At least once |
/// | `turn` | The actor's state, SQL and messages | Exactly once, in one record with the result |
/// | `workflow` | Several operations, long waits and compensation | As a workflow |
/// | `agent` | A task for a sub-agent | As a workflow |
public struct Tool<Definition: DurableActor>: Sendable {
    enum Content: Sendable {
        case function(ToolFunction<Definition>)
        /// A named set of tools that is discovered at run time. The closure receives a step name, and lists
        /// the tools in a step with that name.
        case set(
            name: String, isOptional: Bool,
            @Sendable (String, inout Workflow<Definition>) async throws -> [Tool])
    }

    let content: Content

    /// Returns an optional version of a tool set or MCP server. If listing its tools fails, the answer
    /// continues without them, and names the set in ``Answer/omittedTools``.
    public func optional() -> Tool {
        guard case .set(let name, _, let list) = content else { return self }
        return Tool(content: .set(name: name, isOptional: true, list))
    }

    /// A group of tools that is listed in a step at the start of each answer, such as an MCP server's tools.
    /// - Parameters:
    ///   - name: Identifies the listing in the history.
    ///   - list: Fetches the listing. If it still fails after three retries, the answer fails.
    ///   - tools: Creates the tools from the recorded listing.
    public static func set<Listing: Codable & Sendable>(
        _ name: String, list: @escaping @Sendable () async throws -> Listing,
        tools: @escaping @Sendable (Listing) -> [Tool]
    ) -> Tool {
        Tool(
            content: .set(name: name, isOptional: false) { step, workflow in
                tools(try await workflow.step(step, retry: .upTo(3), list))
            })
    }
}

/// Decides which calls of a tool wait for a person's approval. Write `true`, `false` or ``when(_:)``.
public struct ApprovalRule<Input>: Sendable, ExpressibleByBooleanLiteral {
    /// The condition, or `nil` if no call needs approval.
    let condition: (@Sendable (Input) -> Bool)?

    private init(condition: (@Sendable (Input) -> Bool)?) { self.condition = condition }

    public init(booleanLiteral value: Bool) { self = value ? .when { _ in true } : Self(condition: nil) }

    /// Requires approval for the calls whose input meets a condition.
    public static func when(_ condition: @escaping @Sendable (Input) -> Bool) -> Self {
        Self(condition: condition)
    }
}

/// An error whose message the model and a chat's users receive as a tool's error result.
public struct ToolError: Error, Codable, Sendable, CustomStringConvertible {
    public var description: String

    /// Creates an error with the given message.
    public init(_ message: String) { description = message }
}

/// The error for a list of tools that cannot be offered to a model.
public struct InvalidTools: Error, Sendable, CustomStringConvertible {
    public var description: String
}
