import Apus
import Foundation

/// The verified caller who submitted a prompt, and the metadata that the client sent with it.
///
/// ```swift
/// .step("listOrders", "List the user's orders") { (_: NoInput, origin: PromptOrigin) in
///     guard let user = origin.caller?.subject else { throw ToolError("The user is not signed in.") }
///     return try await orders(of: user)
/// }
/// ```
public struct PromptOrigin: Hashable, Sendable {
    /// The caller's name, claims and scopes at the time of the prompt. It is `nil` if the caller was
    /// anonymous, or if a run or another actor submitted the prompt.
    public let caller: RequestContext?
    /// The client's metadata. The client controls it, so do not use it to grant access.
    public internal(set) var metadata: PromptMetadata?
    /// The extra fields in the body of a `useChat` request. The transcript does not show them.
    public let extraFields: PromptMetadata?
    /// The names of up to 32 fields of a `useChat` request that were omitted because they exceed the limits.
    /// A field of the metadata has the prefix `metadata.`, and `*` means all fields.
    public let omittedFields: [String]
    /// The prompt's author, if another caller has regenerated its answer.
    private var author: Author?

    private struct Author: Hashable, Codable, Sendable {
        /// Nil if the author was anonymous, a run or another actor.
        var name: String?
    }

    /// The name of the caller who submitted the prompt. Approval rules receive it, whereas tools act as
    /// `caller`.
    var askedBy: String? {
        get {
            guard let author else { return caller?.name }
            return author.name
        }
        set { author = newValue == caller?.name ? nil : Author(name: newValue) }
    }

    /// Creates an origin, for example to test a tool.
    public init(
        caller: RequestContext? = nil, metadata: PromptMetadata? = nil, extraFields: PromptMetadata? = nil,
        omittedFields: [String] = []
    ) {
        var identity = caller?.name == nil && caller?.claims == nil ? nil : caller
        identity?.connection = nil
        identity?.deadline = nil
        identity?.trace = nil
        self.caller = identity
        self.metadata = metadata
        self.extraFields = extraFields
        self.omittedFields = omittedFields
    }

    func store(for exchange: Int, in db: Database) throws {
        guard self != PromptOrigin() else { return }
        try AgentSchema.chat.addColumn("origin TEXT", in: db)
        try db.executeSecurely("UPDATE agent_exchanges SET origin = \(self) WHERE number = \(exchange)")
    }
}

extension PromptOrigin: Codable {
    private struct Stored: Codable {
        var caller: Data?
        var metadata: PromptMetadata?
        var extraFields: PromptMetadata?
        var omittedFields: [String]?
        var author: Author?
    }

    public init(from decoder: any Decoder) throws {
        let stored = try Stored(from: decoder)
        self.init(
            caller: try stored.caller.map { try RequestContext.decode(Array($0)) }, metadata: stored.metadata,
            extraFields: stored.extraFields, omittedFields: stored.omittedFields ?? [])
        author = stored.author
    }

    public func encode(to encoder: any Encoder) throws {
        try Stored(
            caller: caller.map { Data($0.encoded()) }, metadata: metadata, extraFields: extraFields,
            omittedFields: omittedFields.isEmpty ? nil : omittedFields, author: author
        ).encode(to: encoder)
    }
}
