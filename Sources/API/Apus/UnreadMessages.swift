import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The messages that are still queued when a run ends, including delayed messages.
public struct UnreadMessages<Definition: DurableActor>: Sendable {
    /// Whether the run completed. A run that failed or was cancelled may need its messages if it resumes.
    public let isRunCompleted: Bool
    fileprivate let messages: [QueuedMessage]
    fileprivate var takenNumbers: Set<UInt64> = []

    /// Removes all messages from a queue, and returns their bodies in the order of arrival.
    /// - Throws: An error if a message cannot be decoded. The queue is then unchanged.
    public mutating func take<Body, Reply>(
        from queue: KeyPath<Definition.Queues, QueueOf<Body, Reply>>
    ) throws -> [Body] {
        let name = try DeclarationTable<Definition.Queues>.shared.name(queue)
        let found = messages.filter { $0.queue == name && !takenNumbers.contains($0.number) }
        let bodies = try found.sorted { $0.number < $1.number }.map { message in
            try NumberText.accepting { try PayloadCoding.decode(Body.self, from: message.body) }
        }
        takenNumbers.formUnion(found.map(\.number))
        return bodies
    }
}

package protocol UnreadMessageHook {
    /// Runs `onUnreadMessages`, and returns the sequence numbers of the messages that the hook removed.
    func handleUnread(
        _ messages: [QueuedMessage], status: StoredRunStatus, now: Timestamp
    ) throws -> (taken: Set<UInt64>, effects: TurnEffects)
}

extension TypedInstance: UnreadMessageHook {
    package func handleUnread(
        _ messages: [QueuedMessage], status: StoredRunStatus, now: Timestamp
    ) throws -> (taken: Set<UInt64>, effects: TurnEffects) {
        var unread = UnreadMessages<Definition>(isRunCompleted: status == .completed, messages: messages)
        let effects = try runTurn(now: now) { try definition.onUnreadMessages(&$0, &unread) }.effects
        return (unread.takenNumbers, effects)
    }
}

extension Workflow {
    /// Completes the run if no message is queued, and otherwise returns.
    ///
    /// The check and the end are atomic, so every acknowledged message reaches the run. Delayed messages
    /// count, and dead letters do not. Do not call this method inside a branch.
    ///
    /// ```swift
    /// try await workflow.loop("mail") { loop in
    ///     let mail = try await loop.next("take", from: \.inbox).body
    ///     try await loop.step("reply") { try await reply(to: mail) }
    ///     try await loop.endIfQueuesAreEmpty("end")
    /// }
    /// ```
    /// - Throws: An error that stops the code of the completed run. Do not catch it.
    public mutating func endIfQueuesAreEmpty(_ name: String) async throws where Definition.RunOutput == Void {
        try await driver.endIfQueuesAreEmpty(name, in: scope, output: Payload.null.bytes)
    }

    /// Completes the run with `output` if no message is queued. Otherwise the run continues.
    public mutating func endIfQueuesAreEmpty(
        _ name: String, returning output: Definition.RunOutput
    ) async throws where Definition.RunOutput: Encodable {
        try await driver.endIfQueuesAreEmpty(name, in: scope, output: try PayloadCoding.encode(output))
    }
}
