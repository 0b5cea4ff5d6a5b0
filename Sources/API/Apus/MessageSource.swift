import ApusWorkflowCore

/// A queue and a function that maps its messages to a common type, for waiting on several queues.
///
/// ```swift
/// enum Event { case approved(Message<Approval, Never>), cancelled(Message<Reason, Never>) }
///
/// let event = try await workflow.next(
///     "wait", from: .queue(\.approvals, Event.approved), .queue(\.cancellations, Event.cancelled))
/// ```
public struct MessageSource<Definition: DurableActor, Value: Sendable>: Sendable {
    let queue: Result<String, any Error>
    let makeValue: @Sendable (TakenMessage, WorkflowCore.Node, Int, RecordReader) throws -> Value

    /// Returns a source that passes each message of a queue to `make`.
    public static func queue<Body, Reply>(
        _ queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>,
        _ make: @escaping @Sendable (Message<Body, Reply>) -> Value
    ) -> MessageSource {
        MessageSource(queue: Result { try DeclarationTable<Definition.Queues>.shared.name(queue) }) {
            taken, node, index, record in
            make(try Message(taken, node: node, index: index, record))
        }
    }
}

extension Workflow {
    /// Takes the oldest message from any of several queues, waiting for one if necessary.
    public mutating func next<Value: Sendable>(
        _ name: String, from sources: MessageSource<Definition, Value>...
    ) async throws -> Value {
        let (node, taken) = try await takeMessages(
            name, from: sources.map { try $0.queue.get() }, within: nil)
        return try value(taken[0], 0, node, sources, recordReader(for: name))
    }

    /// Takes the oldest message from any of several queues. Returns `nil` if none arrives within `timeout`.
    public mutating func next<Value: Sendable>(
        _ name: String, from sources: MessageSource<Definition, Value>..., within timeout: Duration
    ) async throws -> Value? {
        let (node, taken) = try await takeMessages(
            name, from: sources.map { try $0.queue.get() }, within: timeout)
        return try taken.first.map { try value($0, 0, node, sources, recordReader(for: name)) }
    }

    /// Takes up to `limit` messages from several queues. Returns an empty array on timeout.
    public mutating func batch<Value: Sendable>(
        _ name: String, from sources: MessageSource<Definition, Value>..., upTo limit: Int,
        within timeout: Duration? = nil
    ) async throws -> [Value] {
        let (node, taken) = try await takeMessages(
            name, from: sources.map { try $0.queue.get() }, upTo: max(1, limit), within: timeout)
        return try taken.enumerated().map { try value($1, $0, node, sources, recordReader(for: name)) }
    }

    private func value<Value: Sendable>(
        _ message: TakenMessage, _ index: Int, _ node: WorkflowCore.Node,
        _ sources: [MessageSource<Definition, Value>], _ record: RecordReader
    ) throws -> Value {
        guard let source = sources.first(where: { (try? $0.queue.get()) == message.queue }) else {
            throw record.stallOnMismatch("the history has a message from queue \"\(message.queue)\"")
        }
        return try source.makeValue(message, node, index, record)
    }
}
