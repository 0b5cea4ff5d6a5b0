import Apus

/// A chat that works only for other actors, which give it tasks with `Tool.agent(_:_:kind:key:budget:)`.
///
/// ```swift
/// struct Buyer: SubAgent {
///     let model: any ChatModel
///
///     func run(_ workflow: inout Workflow<Self>) async throws {
///         try await workflow.chat(model: model, system: "You order office supplies.")
///     }
/// }
/// ```
///
/// No client can create or prompt a sub-agent. Users approve its tool calls in the calling chat. Only
/// operators can approve them in the sub-agent itself, unless it implements `mayDecide`.
public protocol SubAgent: ChatAgent, _SubAgentKind {}

extension SubAgent {
    /// The name of ``ChatQueues/prompts``.
    public static var _promptQueue: String? { try? DeclarationTable<Queues>.shared.name(\.chat.prompts) }
}

extension ChatAgent {
    static var isSubAgent: Bool { self is any SubAgent.Type }

    /// The access to the actions that start an answer.
    static var promptAccess: ActionAccess { isSubAgent ? .internal : .public }

    /// Throws if a client prompts a sub-agent (A84).
    static func checkPrompt(from client: RequestContext?) throws {
        guard client != nil, isSubAgent else { return }
        throw ActorError(.forbidden, "only another actor can prompt a sub-agent; prompt its calling chat")
    }
}

/// The context of a call of `mayDecide`.
enum DecisionContext {
    /// Whether a client other than an operator decides directly in a sub-agent, so that the `mayDecide` of
    /// the calling chat does not apply. The default `mayDecide` then denies the client (A84).
    @TaskLocal static var bypassesCallingChat: Bool = false
}
