import ApusWorkflowCore

// A consumer makes the work of each message final by itself, so its loop keeps the rollbacks as they are.
extension Workflow {
    /// The body of a consumer, which receives a scope and a message or a batch.
    public typealias ConsumerBody<Input, Result> =
        @Sendable (inout Workflow<Definition>, Input) async throws -> Result

    /// Handles the messages of a queue one at a time, indefinitely.
    ///
    /// ```swift
    /// try await workflow.consume("orders", from: \.orders) { scope, order in
    ///     try await scope.step("ship", retry: .upTo(3)) { try await ship(order.body) }
    /// }
    /// ```
    ///
    /// When `body` returns, its operations are final. If it throws, only its own operations are compensated,
    /// and the message is delivered again until the queue's `attempts` are used up. It is then kept as a dead
    /// letter. In both cases, the consumer continues.
    public mutating func consume<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>,
        _ body: ConsumerBody<Message<Body, Reply>, Void>
    ) async throws -> Never {
        let consumer = QueueConsumer(queue: try queueName(queue))
        try await loop(name, rollback: true) { iteration in
            _ = try await consumer.handleNext(in: iteration) { try await body(&$0, $1[0]) }
        }
    }

    /// Handles the messages of a queue one at a time, until `body` returns `.done`.
    @discardableResult
    public mutating func consume<Body, Reply, Result: Codable & Sendable>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>,
        _ body: ConsumerBody<Message<Body, Reply>, LoopStep<Result>>
    ) async throws -> Result {
        let consumer = QueueConsumer(queue: try queueName(queue))
        return try await loop(name, rollback: true) { (iteration) -> LoopStep<Result> in
            try await consumer.handleNext(in: iteration) { try await body(&$0, $1[0]) } ?? .again
        }
    }

    /// Handles the messages of a queue in batches, indefinitely.
    ///
    /// A batch begins when `limit` messages are queued, or the oldest has waited for `window`. If `body`
    /// throws, each message of the batch has used one attempt. A message that has failed before is delivered
    /// alone, so that one bad message cannot fail the others again.
    public mutating func consume<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, upTo limit: Int,
        window: Duration = .zero, _ body: ConsumerBody<[Message<Body, Reply>], Void>
    ) async throws -> Never {
        let consumer = QueueConsumer(queue: try queueName(queue), limit: max(1, limit), window: window)
        try await loop(name, rollback: true) { iteration in
            _ = try await consumer.handleNext(in: iteration, body)
        }
    }

    /// Handles the messages of a queue in batches, until `body` returns `.done`.
    @discardableResult
    public mutating func consume<Body, Reply, Result: Codable & Sendable>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, upTo limit: Int,
        window: Duration = .zero, _ body: ConsumerBody<[Message<Body, Reply>], LoopStep<Result>>
    ) async throws -> Result {
        let consumer = QueueConsumer(queue: try queueName(queue), limit: max(1, limit), window: window)
        return try await loop(name, rollback: true) { (iteration) -> LoopStep<Result> in
            try await consumer.handleNext(in: iteration, body) ?? .again
        }
    }

    // The compiler cannot infer `Result` from a body that returns a plain `.done`, hence these overloads.

    /// Handles the messages of a queue one at a time, until `body` returns `.done` without a result.
    @_disfavoredOverload
    public mutating func consume<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>,
        _ body: ConsumerBody<Message<Body, Reply>, LoopStep<NoOutput>>
    ) async throws {
        let _: NoOutput = try await consume(name, from: queue, body)
    }

    /// Handles the messages of a queue in batches, until `body` returns `.done` without a result.
    @_disfavoredOverload
    public mutating func consume<Body, Reply>(
        _ name: String, from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>, upTo limit: Int,
        window: Duration = .zero, _ body: ConsumerBody<[Message<Body, Reply>], LoopStep<NoOutput>>
    ) async throws {
        let _: NoOutput = try await consume(name, from: queue, upTo: limit, window: window, body)
    }

    // MARK: Taking a message with a turn

    /// Takes a message and applies it to the actor exactly once.
    ///
    /// ```swift
    /// try await branch.next("payment", from: \.payments, commit: { $0.state.paid += $1 })
    /// ```
    ///
    /// The turn `commit` also settles the message, so that neither a lost race nor a later error returns it
    /// to its queue. The turn `rollback` reverses `commit` if the run is rolled back.
    @discardableResult
    public mutating func next<Body>(
        _ name: String, from queue: KeyPath<Definition.Queues, Queue<Body>>,
        where isWanted: (@Sendable (Body) -> Bool)? = nil,
        commit: @escaping @Sendable (inout Turn<Definition>, Body) throws -> Void,
        rollback: (@Sendable (inout Turn<Definition>, Body) throws -> Void)? = nil
    ) async throws -> Message<Body, Never> {
        let filter = isWanted.map { MessageFilter($0) }
        let (node, taken) = try await takeMessages(name, from: [try queueName(queue)], within: nil, filter)
        return try await MessageCommit(name: name, commit: commit, rollback: rollback).apply(
            taken[0], at: node, in: self)
    }

    /// Takes a message and applies it to the actor exactly once. Returns `nil` after `timeout`.
    @discardableResult
    public mutating func next<Body>(
        _ name: String, from queue: KeyPath<Definition.Queues, Queue<Body>>, within timeout: Duration,
        where isWanted: (@Sendable (Body) -> Bool)? = nil,
        commit: @escaping @Sendable (inout Turn<Definition>, Body) throws -> Void,
        rollback: (@Sendable (inout Turn<Definition>, Body) throws -> Void)? = nil
    ) async throws -> Message<Body, Never>? {
        let filter = isWanted.map { MessageFilter($0) }
        let (node, taken) = try await takeMessages(
            name, from: [try queueName(queue)], within: timeout, filter)
        guard let message = taken.first else { return nil }
        return try await MessageCommit(name: name, commit: commit, rollback: rollback).apply(
            message, at: node, in: self)
    }
}
