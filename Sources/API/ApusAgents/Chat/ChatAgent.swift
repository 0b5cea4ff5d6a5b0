import Apus

/// An actor whose run is a chat with a model.
///
/// The protocol provides the actions, queues and HTTP routes of a chat. Call `Workflow.chat` in `run`.
///
/// ```swift
/// struct Support: ChatAgent {
///     let model: any ChatModel
///
///     func run(_ workflow: inout Workflow<Self>) async throws {
///         try await workflow.chat(model: model, system: "You help customers.", tools: [
///             .step("getWeather", "Get the weather") { (city: String) in try await weather(in: city) }
///         ])
///     }
/// }
/// ```
///
/// To add your own actions, queues or events, declare a ``ChatActionGroup``, a ``ChatQueueGroup`` or a
/// ``ChatEventGroup``.
public protocol ChatAgent: DurableActor, _MayDecideNearMisses where OnRequestOutput == ActorHTTPResponse {
    associatedtype Actions = ChatActions<Self>
    associatedtype Queues: ChatQueueGroup = ChatQueues
    associatedtype Events: ChatEventGroup = ChatEvents

    /// Decides whether a caller may approve or deny a tool call. The default allows every caller, except in
    /// a ``SubAgent``.
    func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool
    /// The form of `mayDecide` that can throw an `ActorError` or consult another service.
    ///
    /// Implement only one form. It need not be `mutating`, and changes to `self` are discarded.
    mutating func mayDecide(on use: ToolUse, caller: RequestContext?) async throws -> Bool

    /// Called exactly once for each call that needs approval, in the turn in which the call begins to wait.
    ///
    /// It is also called for the calls of sub-agents, which have a ``ToolUse/parentID``. If it throws, the
    /// answer fails. It need not be `mutating`, and changes to `self` are discarded.
    mutating func onApprovalRequest(_ turn: inout Turn<Self>, _ use: ToolUse) throws
}

extension ChatAgent {
    /// By default, every caller may approve or deny a tool call. If the kind has a `mayDecide` with a wrong
    /// signature, no caller may. A ``SubAgent`` accepts a user's decision only through its calling chat.
    public func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool {
        !attemptsMayDecide && !DecisionContext.bypassesCallingChat
    }

    /// The default implementation does nothing.
    public func onApprovalRequest(_ turn: inout Turn<Self>, _ use: ToolUse) throws {}

    /// Serves the chat routes, and responds with 404 to all other requests.
    public func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> ActorHTTPResponse {
        try await context.chatResponse(to: request) ?? .text("no such route", status: .notFound)
    }
}

/// A group of queues that includes the queues of a chat.
///
/// ```swift
/// struct Queues: ChatQueueGroup {
///     let chat = ChatQueues()
///     let payments = Queue<Payment>()
/// }
/// ```
public protocol ChatQueueGroup: Declarations {
    var chat: ChatQueues { get }
}

extension ChatQueueGroup {
    /// See ``ChatQueues/prompts``.
    public var prompts: CompletableQueue<Prompt, Answer> { chat.prompts }
}

/// The queues of a chat.
public struct ChatQueues: ChatQueueGroup {
    /// The queue through which other actors submit prompts and can await the answers. Prompts stay queued
    /// while the chat is busy.
    public let prompts = CompletableQueue<Prompt, Answer>(messageBytesMax: 1 << 20)
    let signals = Queue<ChatSignal>(name: "chat-signals", capacity: 10_000)

    /// Returns `self`, so that this type conforms to `ChatQueueGroup`.
    public var chat: ChatQueues { self }

    /// Declares the standard chat queues.
    public init() {}
}

/// A group of events that includes the events of a chat, as the property `let chat = ChatEvents()`.
public protocol ChatEventGroup: Declarations {
    var chat: ChatEvents { get }
}

extension ChatEventGroup {
    /// See ``ChatEvents/prompted``.
    public var prompted: Event<String> { chat.prompted }
}

/// The events of a chat.
public struct ChatEvents: ChatEventGroup {
    /// Broadcasts a prompt's ID when it is accepted or deleted, so that other clients can refresh the
    /// conversation.
    public let prompted = Event<String>()

    /// Returns `self`, so that this type conforms to `ChatEventGroup`.
    public var chat: ChatEvents { self }

    /// Declares the standard chat events.
    public init() {}
}

/// An internal message that wakes the chat's run after an action has changed the database. Approvals are read
/// from the database, so a forged signal cannot approve a tool call.
package enum ChatSignal: Hashable, Codable, Sendable, InternalMessage {
    /// An exchange is waiting to be answered.
    case submitted
    case stopped(exchange: Int)
    case callStopped(id: String)
    case callDecided(id: String)
}
