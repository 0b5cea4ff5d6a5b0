import ApusWorkflowCore

/// One iteration of `Workflow.consume`.
struct QueueConsumer: Sendable {
    let queue: String
    var limit: Int = 1
    /// Nil if the consumer handles single messages.
    var window: Duration?

    /// Takes the next messages and handles them in a final scope. Returns nil if that has failed.
    func handleNext<Definition, Body, Reply, Value>(
        in workflow: borrowing Workflow<Definition>,
        _ body: (inout Workflow<Definition>, [Message<Body, Reply>]) async throws -> Value
    ) async throws -> Value? {
        let request = MessageWaitRequest(
            name: "next", scope: workflow.scope, queues: [queue], limit: limit,
            batchWindow: window, isolatesRetries: true)
        let (node, taken) = try await workflow.driver.nextMessages(request)
        let reader = workflow.recordReader(for: request.name)
        if window == nil, taken.count > 1 {
            throw reader.stallOnMismatch("the history has a batch, but the code reads one message")
        }
        let messages = try taken.enumerated().map {
            try Message<Body, Reply>($1, node: node, index: $0, reader)
        }
        var handler = try await workflow.enterScope(MessageHandlers.scopeName)
        let value: Value
        do {
            value = try await body(&handler, messages)
        } catch {
            _ = try await workflow.driver.endHandler(handler.scope, error)
            return nil
        }
        let isHandled = try await workflow.driver.endHandler(handler.scope, nil)
        return isHandled ? value : nil
    }
}
