import Apus
import ApusModels

/// The actions of a chat. A token with the `call` scope may use them.
public struct ChatActions<Definition: ChatAgent>: ChatActionGroup {
    /// Selects the answers to stop.
    public struct Stop: Codable, Sendable {
        /// The ID of the prompt whose answer to stop. If `nil`, the running answer and all queued answers are
        /// stopped.
        public var id: String?

        /// Creates the input of the `stop` action.
        public init(id: String? = nil) { self.id = id }
    }

    /// Stores a prompt and returns its ID.
    public let prompt: ActorAction<Definition, Prompt, String> = .init(access: Definition.promptAccess) {
        turn, prompt in try turn.submit(prompt)
    }

    /// Stops answers, and returns the IDs of their prompts.
    public let stop = ActorAction<Definition, Stop?, [String]> { turn, stop in
        try turn.stopAnswers(messageID: stop?.id)
    }

    /// Approves or denies a tool call.
    public let approve: ActorAsyncAction<Definition, Approval, NoOutput> = .init(idempotent: true) {
        context, approval in
        try await context.decide([approval], as: context.caller)
    }

    /// Deletes the prompt with the given ID, and its answer.
    public let deleteExchange: ActorAction<Definition, String, NoOutput> = .init { turn, id in
        try turn.deleteExchange(id: id)
    }

    /// Answers the prompt with the given ID again, and deletes all later exchanges.
    public let regenerateAnswer: ActorAction<Definition, String, NoOutput> = .init(
        access: Definition.promptAccess
    ) { turn, id in
        try turn.regenerateAnswer(id: id, origin: PromptOrigin(caller: turn.caller))
    }

    let subAgent: ActorAsyncAction<Definition, SubAgentRequest, SubAgentRequest.Status> = .init(
        name: SubAgentRequest.actionName, idempotent: true
    ) { context, request in try await context.perform(request) }

    /// Returns a page of the transcript.
    public let transcript = ActorQueryWithInput<Definition, TranscriptPage?, [Exchange]> { view, page in
        try view.db.transcript(page ?? TranscriptPage())
    }

    /// Returns the total usage of the chat.
    public let usage = ActorQuery<Definition, Usage> { view in try view.db.modelUsage() }

    /// Streams the answer to the prompt with the given ID, from its start until it is finished.
    public let follow: ActorStreamAction<Definition, String, AnswerEvent> = .init(idempotent: true) {
        context, id, stream in
        let reader = AnswerReader(context: context)
        // Send a constant position, which enables the client to reconnect after a failover. The answer is
        // then streamed again from the beginning.
        try await reader.follow(try await reader.exchange(id: id), endsAtPause: false) { events in
            for event in events { try await stream.yield(event, position: "start") }
        }
    }

    /// Returns a page of the transcript as JSON text, in the format of `GET /chat/messages`.
    public let uiMessages = ActorAsyncAction<Definition, TranscriptPage?, String> { context, page in
        try await AnswerReader(context: context).uiMessages(page ?? TranscriptPage()).description
    }

    /// Streams the assistant message with the given ID as UI message chunks, each as JSON text.
    public let uiStream: ActorStreamAction<Definition, String, String> = .init(idempotent: true) {
        context, id, stream in
        let reader = AnswerReader(context: context)
        try await reader.followChunks(try await reader.exchange(messageID: id), endsAtPause: false) {
            chunks in
            for chunk in chunks { try await stream.yield(chunk.description) }
        }
    }

    /// Returns `self`, so that this type conforms to `ChatActionGroup`.
    public var chat: Self { self }

    /// Declares the standard chat actions.
    public init() {}
}

/// A group of actions that includes the actions of a chat, and makes them available to Swift clients.
///
/// ```swift
/// struct Actions: ChatActionGroup {
///     let chat = ChatActions<Support>()
///     let notes = Query<[String]> { try $0.db.query(String.self, "SELECT text FROM notes") }
/// }
/// ```
public protocol ChatActionGroup: Declarations {
    associatedtype Definition: ChatAgent
    var chat: ChatActions<Definition> { get }
}

extension ChatActionGroup {
    /// Shorthand for `chat.prompt`.
    public var prompt: ActorAction<Definition, Prompt, String> { chat.prompt }
    /// Shorthand for `chat.stop`.
    public var stop: ActorAction<Definition, ChatActions<Definition>.Stop?, [String]> { chat.stop }
    /// Shorthand for `chat.approve`.
    public var approve: ActorAsyncAction<Definition, Approval, NoOutput> { chat.approve }
    /// Shorthand for `chat.deleteExchange`.
    public var deleteExchange: ActorAction<Definition, String, NoOutput> { chat.deleteExchange }
    /// Shorthand for `chat.regenerateAnswer`.
    public var regenerateAnswer: ActorAction<Definition, String, NoOutput> { chat.regenerateAnswer }
    /// Shorthand for `chat.transcript`.
    public var transcript: ActorQueryWithInput<Definition, TranscriptPage?, [Exchange]> { chat.transcript }
    /// Shorthand for `chat.usage`.
    public var usage: ActorQuery<Definition, Usage> { chat.usage }
    /// Shorthand for `chat.follow`.
    public var follow: ActorStreamAction<Definition, String, AnswerEvent> { chat.follow }
}
