import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// A queue declaration that gives a library its own lifecycle hooks, which run regardless of the hooks that
/// the actor implements.
package protocol CleanupHook: Sendable {
    /// Cleans up the library's data after a cancellation. It runs after `onCancel`, in the same turn.
    func cleanUp<Definition>(_ turn: inout Turn<Definition>) throws
    /// Whether the actor is waiting for human approval. If so, the retention policy does not delete it.
    func awaitsApproval(in db: Database) throws -> Bool
    /// Throws if the run is working on the library's data, so that the database must not be replaced.
    func requireIdle(in db: Database) throws(ActorError)
    /// Fails the unfinished work in a restored or imported database, because it may have been done since.
    func failUnfinishedWork<Definition>(_ turn: inout Turn<Definition>) throws
}

/// Calls the `CleanupHook`s for the replacement of a database. Neither method uses the actor's state, so the
/// instance need not have loaded it. Call both inside a turn.
package protocol ReplacementHooks {
    func requireIdle() throws(ActorError)
    func failUnfinishedWork(now: Timestamp) throws -> TurnEffects
}

extension TypedInstance: ReplacementHooks {
    package func requireIdle() throws(ActorError) {
        for hook in kind.cleanupHooks { try hook.requireIdle(in: Database(database, .read)) }
    }

    package func failUnfinishedWork(now: Timestamp) throws -> TurnEffects {
        var turn = Turn<Definition>(
            state: state, memory: memory, key: key, now: now, db: Database(database, .write),
            scheduledAt: nil, caller: nil, instance: self, scheduleNumber: 0)
        for hook in kind.cleanupHooks { try hook.failUnfinishedWork(&turn) }
        if let failure = turn.deferredError { throw failure }
        return turn.effects
    }
}

/// Gives a turn access to the actor's queued messages.
package protocol QueueSource: AnyObject, Sendable {
    var mailbox: MailboxCore { get }
}

package protocol ApprovalSource {
    /// Whether any `CleanupHook` of the actor reports a pending human approval. Call this inside a turn.
    func awaitsApproval() throws -> Bool
}

extension TypedInstance: ApprovalSource {
    package func awaitsApproval() throws -> Bool {
        try kind.cleanupHooks.contains { try $0.awaitsApproval(in: Database(database, .read)) }
    }
}

/// The input of a library's asynchronous action, which decides whether its call creates an absent actor.
package protocol CreationDecidingInput {
    var createsActor: Bool { get }
}

/// An action whose call fails with `actor.not_found` for some inputs, instead of creating the actor.
protocol SelectivelyCreatingAction: Sendable {
    func createsActor(input: [UInt8]) -> Bool
}

extension ActorAsyncAction: SelectivelyCreatingAction where Input: CreationDecidingInput {
    func createsActor(input: [UInt8]) -> Bool {
        (try? PayloadCoding.decode(Input.self, from: input))?.createsActor ?? false
    }
}

/// Marks a kind as a sub-agent, whose actors clients cannot create. Conform to `SubAgent` instead.
public protocol _SubAgentKind {
    /// The name of the standard queue for prompts, which is internal in a sub-agent.
    static var _promptQueue: String? { get }
}

/// The type in which a library records the result of a user's closure. An operator who completes the step
/// supplies the closure's result.
package protocol WrappedResult: Codable, Sendable {
    /// - Parameter json: The operator's result, or `null` if it was omitted.
    init(wrapping json: [UInt8]) throws
}

/// Marks the workflow code that an agent's tool call runs.
package enum ToolTask {
    /// Whether the current task runs a tool.
    ///
    /// A model's choices must not stall a run. In a tool, these operations therefore throw an error instead:
    /// a turn or commit that exceeds a size limit, and an irreversible step that follows work which it cannot
    /// make final.
    @TaskLocal package static var isInTool: Bool = false
}

/// Lets a library add a wait before operations that an earlier execution may have attempted.
package enum UnchangedKeys {
    /// Runs `body` so that the messages that it takes do not change the idempotency keys and random numbers
    /// of later operations.
    package static func run<Definition, Value>(
        in workflow: inout Workflow<Definition>, _ body: (inout Workflow<Definition>) async throws -> Value
    ) async throws -> Value {
        let driver: any RunDriver = workflow.driver
        let outer = driver.inputDigest(in: workflow.branch)
        let value = try await body(&workflow)
        try await driver.revertDigest(driver.inputDigest(in: workflow.branch), to: outer, in: workflow.scope)
        return value
    }
}

extension Workflow {
    /// Returns the recorded operations of this scope that the replay has not reached yet, keyed by name.
    ///
    /// A library uses them to skip operations that it no longer performs after a deploy. Waits for a
    /// condition are omitted.
    package func remainingOperations() async throws -> [String: RemovedOperation] {
        try await driver.remainingOperations(in: scope).compactMapValues { kind in
            RemovedOperation.allCases.first { $0.kind == kind }
        }
    }
}

/// Gives a library access to the effects of a workflow's current scope.
package enum ScopeEffects {
    /// Makes the earlier operations of the scope final, but not those of the code that called the library.
    package static func checkpoint<Definition>(
        _ name: String, in workflow: borrowing Workflow<Definition>
    ) async throws {
        try await workflow.driver.checkpoint(name, in: workflow.scope, isLocal: true)
    }

    /// Excludes a recorded operation of the scope from `haveLastingWork`.
    package static func markRepeatable<Definition>(
        _ name: String, in workflow: borrowing Workflow<Definition>
    ) async throws {
        try await workflow.driver.markRepeatable(name, in: workflow.scope)
    }

    /// Whether the scope has work that may have succeeded, and that its compensation does not reverse.
    package static func haveLastingWork<Definition>(
        in workflow: borrowing Workflow<Definition>
    ) async throws -> Bool {
        try await workflow.driver.hasLastingWork(in: workflow.scope)
    }

    /// Whether a rollback of the scope has failed or is deferred, so that its work is still in effect.
    package static func oweRollbacks<Definition>(
        in workflow: borrowing Workflow<Definition>
    ) async throws -> Bool {
        try await workflow.driver.owesRollbacks(in: workflow.scope)
    }

    /// Makes the pending rollbacks of the scope owed, because their code no longer exists.
    package static func abandonRollbacks<Definition>(
        in workflow: borrowing Workflow<Definition>, because reason: String
    ) async throws {
        try await workflow.driver.abandonRollbacks(in: workflow.scope, because: reason)
    }
}

/// A turn that makes the earlier operations of its scope final. Unlike `rollbackCheckpoint`, it records the
/// same entry as any other turn.
package enum FinalTurn {
    package static func run<Definition>(
        _ name: String, in workflow: inout Workflow<Definition>,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Void
    ) async throws {
        var request = TurnRequest(name: name, scope: workflow.scope, body: workflow.erasure.voidTurn(body))
        request.finalizesScope = true
        _ = try await workflow.driver.turn(request)
    }

    package static func run<Definition, Value: Codable & Sendable>(
        _ name: String, in workflow: inout Workflow<Definition>,
        _ body: @escaping @Sendable (inout Turn<Definition>) throws -> Value
    ) async throws -> Value {
        var request = TurnRequest(name: name, scope: workflow.scope, body: workflow.erasure.turn(body))
        request.finalizesScope = true
        let record = try await workflow.driver.turn(request)
        return try workflow.recordReader(for: name).value(of: record, as: Value.self)
    }
}

extension ActionCall {
    /// Creates a call of an action whose actor type is not known statically.
    package init(_ action: String, _ input: some Encodable) {
        self.init(
            name: .success(action), input: Result { try PayloadCoding.encode(input) },
            inputType: type(of: input))
    }
}

extension ActionContext {
    package var address: ActorAddress { get throws { try instance.address } }

    /// Calls an action of the actor at an address. Returns nil after `timeout`, if there is one.
    package func call<Output>(
        _ call: ActionCall<Output>, at target: ActorAddress, within timeout: Duration?
    ) async throws -> Output? {
        let output: [UInt8]? = try await driver.call(OutgoingCall(call, of: target), within: timeout)
        return try output.map { try PayloadCoding.decode(Output.self, from: $0) }
    }
}

/// An event of the agent library that the node's metrics count.
package enum CountedEvent: Sendable {
    /// A class of tokens. The classes do not overlap, and each raw value is a metric label.
    package enum TokenClass: String, CaseIterable, Sendable { case input, cacheRead, cacheWrite, output }

    /// A class of failed model requests. Each raw value is a metric label.
    package enum FailureClass: String, CaseIterable, Sendable {
        case unavailable, rateLimited, account, refused, rejected, invalidResponse
    }

    case answerCompleted, answerFailed, approvalRequested
    case tokensUsed(TokenClass, count: Int)
    /// A model request failed. The node also logs the message.
    case modelFailed(FailureClass, message: String)
    case fallbackUsed
    /// A model did not receive some of its tools. The node also logs the message.
    case toolsOmitted(message: String)
}

extension Turn {
    package var address: ActorAddress { get throws { try instance.address } }

    /// Calls an action of the actor at an address after the turn commits, and discards its result. Not even
    /// a rollback waits for this call.
    package mutating func call<Output>(_ call: ActionCall<Output>, at target: ActorAddress) throws {
        var post = OutgoingPost(oneWay: try OutgoingCall(call, of: target))
        post.isAwaitedByRollback = false
        effects.posts.append(post)
    }

    /// Sends a message to one of the actor's queues, for a `CleanupHook`, which has no key path to it.
    package mutating func send<Body, Reply>(_ body: Body, toDeclared queue: QueueOf<Body, Reply>) throws {
        let members = DeclarationTable<Definition.Queues>.shared.members
        guard let member = members.first(where: { $0.declared.identity === queue.identity }) else {
            throw ActorError.internalError
        }
        effects.messages.append(
            OutgoingMessage(
                queue: member.name, body: try PayloadCoding.encode(body), rules: queue.rules, delay: .zero,
                options: MessageOptions()))
    }

    /// Increments the metric for `event` if the turn succeeds.
    package mutating func count(_ event: CountedEvent) { effects.countedEvents.append(event) }

    /// Sets the reasons why the actor needs attention, replacing any earlier ones. They appear in searches
    /// and metrics.
    package mutating func report(attention reasons: Set<AttentionReason>) { effects.attention = reasons }

    /// Returns the messages in a queue that are ready for delivery. Changes from this turn are not included.
    package func waitingMessages(
        in queue: KeyPath<Definition.Queues, some NamedDeclaration>
    ) throws -> [(number: UInt64, body: [UInt8])] {
        instance.queues.mailbox.messages(in: try DeclarationTable<Definition.Queues>.shared.name(queue))
            .filter { $0.visibleAt <= now.rawValue }.map { ($0.number, $0.body) }
    }
}
