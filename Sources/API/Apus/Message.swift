import ApusProtocol
import ApusWorkflowCore

/// A message that a run took from one of its queues.
public struct Message<Body: Codable & Sendable, Reply: Codable & Sendable>: Sendable {
    /// The decoded message body.
    public let body: Body
    /// The client that sent the message, directly or through an action of this actor.
    ///
    /// It is recorded in the history, so a replay sees the same value. It is `nil` for messages from runs,
    /// schedules and other actors, and for messages that were stored before format version 3.
    public let sender: RequestContext?
    /// The message's sequence number within its actor.
    public var number: UInt64 { takenMessage.number }
    let takenMessage: TakenMessage
    let node: WorkflowCore.Node
    let index: Int
    let driver: any RunDriver

    /// Decodes a received message. `record` reads the history of the operation that received it.
    init(_ taken: TakenMessage, node: WorkflowCore.Node, index: Int, _ record: RecordReader) throws {
        body = try record.read(Body.self, from: taken.body, message: taken)
        sender = try taken.sender.map(RequestOrigin.decode)?.client
        self.takenMessage = taken
        self.node = node
        self.index = index
        driver = record.driver
    }

    /// Replies to the sender, and returns when the reply is committed.
    /// - Throws: ``MessageAlreadyCompleted`` if the message already has a reply.
    public func complete(_ reply: Reply) async throws {
        try await driver.complete(
            takenMessage, node: node, index: index, reply: try PayloadCoding.encode(reply))
    }
}

extension Message where Reply == Never {
    @available(
        *, unavailable, message: "this queue has no reply type; declare it as CompletableQueue<Body, Reply>"
    )
    public func complete<Value>(_ reply: Value) async throws {}
}

/// A value from the first or the second of two queues.
public enum Either<First: Sendable, Second: Sendable>: Sendable {
    case first(First)
    case second(Second)
}
