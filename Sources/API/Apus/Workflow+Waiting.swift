import ApusBase
import ApusWorkflowCore
import Foundation

extension Workflow {
    /// Waits for a duration, across restarts and hibernation.
    ///
    /// The deadline is recorded when the run first reaches this call.
    public mutating func sleep(_ name: String, for duration: Duration) async throws {
        try await driver.sleep(name, in: scope, until: .after(duration))
    }

    /// Waits until a time, across restarts and hibernation.
    public mutating func sleep(_ name: String, until time: Timestamp) async throws {
        try await driver.sleep(name, in: scope, until: .at(time))
    }

    /// Waits until a date, across restarts and hibernation.
    public mutating func sleep(_ name: String, until date: Date) async throws {
        try await sleep(name, until: Timestamp(date))
    }

    /// Takes the oldest message from a queue, waiting for one if necessary.
    ///
    /// With `isWanted`, messages that do not satisfy it stay in the queue, where other waits can take them.
    ///
    /// ```swift
    /// let approval = try await workflow.next("approval", from: \.approvals) { $0.order == order }
    /// ```
    /// `isWanted` must be fast, and must depend only on the message and on constants.
    public mutating func next<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>,
        where isWanted: (@Sendable (Body) -> Bool)? = nil
    ) async throws -> Message<Body, Reply> {
        let (node, taken) = try await takeMessages(
            name, from: [try queueName(queue)], within: nil, isWanted.map { MessageFilter($0) })
        return try Message(taken[0], node: node, index: 0, recordReader(for: name))
    }

    /// Takes the oldest wanted message from a queue. Returns `nil` if none arrives within `timeout`.
    public mutating func next<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>,
        within timeout: Duration, where isWanted: (@Sendable (Body) -> Bool)? = nil
    ) async throws -> Message<Body, Reply>? {
        let (node, taken) = try await takeMessages(
            name, from: [try queueName(queue)], within: timeout, isWanted.map { MessageFilter($0) })
        return try taken.first.map { try Message($0, node: node, index: 0, recordReader(for: name)) }
    }

    /// Takes the oldest message from either of two queues, waiting for one if necessary.
    public mutating func next<BodyA, ReplyA, BodyB, ReplyB>(
        _ name: String, from first: KeyPath<Definition.Queues, QueueOf<BodyA, ReplyA>>,
        _ second: KeyPath<Definition.Queues, QueueOf<BodyB, ReplyB>>
    ) async throws -> Either<Message<BodyA, ReplyA>, Message<BodyB, ReplyB>> {
        let names = [try queueName(first), try queueName(second)]
        let (node, taken) = try await takeMessages(name, from: names, within: nil)
        return taken[0].queue == names[0]
            ? .first(try Message(taken[0], node: node, index: 0, recordReader(for: name)))
            : .second(try Message(taken[0], node: node, index: 0, recordReader(for: name)))
    }

    /// Waits for at least one message, and takes up to `limit`. Returns an empty array on timeout.
    public mutating func batch<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, upTo limit: Int,
        within timeout: Duration? = nil
    ) async throws -> [Message<Body, Reply>] {
        let (node, taken) = try await takeMessages(
            name, from: [try queueName(queue)], upTo: max(1, limit), within: timeout)
        return try taken.enumerated().map { try Message($1, node: node, index: $0, recordReader(for: name)) }
    }

    /// Waits until `limit` messages are queued or the oldest has waited for `window`, and then takes them.
    ///
    /// The result is never empty. The messages stay in their queue until the wait ends.
    public mutating func batch<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, upTo limit: Int,
        window: Duration
    ) async throws -> [Message<Body, Reply>] {
        let request = MessageWaitRequest(
            name: name, scope: scope, queues: [try queueName(queue)], limit: max(1, limit),
            batchWindow: window)
        let (node, taken) = try await driver.nextMessages(request)
        return try taken.enumerated().map { try Message($1, node: node, index: $0, recordReader(for: name)) }
    }

    func queueName<Body, Reply>(
        _ queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>
    ) throws -> String {
        try DeclarationTable<Definition.Queues>.shared.name(queue)
    }

    /// - Parameter limit: The size of a batch, or nil if the caller reads only one message.
    func takeMessages(
        _ name: String, from queues: [String], upTo limit: Int? = nil, within timeout: Duration?,
        _ filter: MessageFilter? = nil
    ) async throws -> (WorkflowCore.Node, [TakenMessage]) {
        let request = MessageWaitRequest(
            name: name, scope: scope, queues: queues, limit: limit ?? 1, timeout: timeout, filter: filter)
        let (node, taken) = try await driver.nextMessages(request)
        guard limit == nil, taken.count > 1 else { return (node, taken) }
        throw recordReader(for: name).stallOnMismatch(
            "the history has a batch, but the code reads one message")
    }
}
