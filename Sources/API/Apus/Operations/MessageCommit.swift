import ApusWorkflowCore

/// The turn that applies and settles a message in `Workflow.next(_:from:where:commit:rollback:)`.
struct MessageCommit<Definition: DurableActor, Body: Codable & Sendable>: Sendable {
    let name: String
    let commit: @Sendable (inout Turn<Definition>, Body) throws -> Void
    let rollback: (@Sendable (inout Turn<Definition>, Body) throws -> Void)?

    func apply(
        _ taken: TakenMessage, at node: WorkflowCore.Node, in workflow: borrowing Workflow<Definition>
    ) async throws -> Message<Body, Never> {
        let message = try Message<Body, Never>(taken, node: node, index: 0, workflow.recordReader(for: name))
        let body = message.body
        var request = TurnRequest(
            name: MessageHandlers.commitName(of: name), scope: workflow.scope,
            body: workflow.erasure.voidTurn { try commit(&$0, body) },
            messageToComplete: (taken, node, 0))
        if let rollback { request.rollback = workflow.erasure.turnCompensation { try rollback(&$0, body) } }
        _ = try await workflow.driver.turn(request)
        return message
    }
}
