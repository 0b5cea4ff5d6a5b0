import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// The host operations behind `Workflow`, called from the run's task. Each operation returns its recorded
/// result if there is one. Otherwise it executes, and returns after its record is committed (W4).
package protocol RunDriver: AnyObject, Sendable {
    var address: ActorAddress { get }
    var input: [UInt8]? { get }
    /// The globally unique identifier of this run.
    var runName: [UInt8] { get }
    /// The format version at the start of this execution.
    var formatVersion: FormatVersion { get }
    /// The time of the last record that the branch has executed or replayed (W8).
    func historyTime(in branch: WorkflowCore.Node) -> Timestamp
    /// Returns a hash of the input that a branch has received so far. Idempotency keys and random numbers are
    /// derived from this hash.
    func inputDigest(in branch: WorkflowCore.Node) -> InputDigest
    /// Returns the position of a scope's next generated value, counting from 1.
    func nextValuePosition(
        _ form: ValueCounter.Form, in scope: WorkflowCore.Node, after digest: InputDigest
    ) -> UInt64
    /// Stalls the run until compatible code is deployed. No further operation of this execution is performed.
    func stall(_ reason: String, in scope: WorkflowCore.Node)
    /// Reports a non-fatal incompatibility to the deploy check that is replaying this run. It is nil in
    /// normal execution.
    var reportFinding: (@Sendable (DeployFinding) -> Void)? { get }

    /// Searches the actors of all partitions.
    @concurrent func search(_ search: ActorSearch) async throws -> SearchResult
    /// Returns the closure with which a test has replaced a remote task, if any.
    func replacement(ofTask name: String) -> RemoteJob.Replacement?
    /// Whether a step must call `waitUntilAllowed` before it starts.
    var gatesSteps: Bool { get }
    @concurrent func waitUntilAllowed(_ request: StepRequest) async throws
    /// Starts a step, and resumes the continuation with its outcome. Callable from any thread.
    func startStep(_ request: StepRequest, _ continuation: UnsafeContinuation<OperationResult, any Error>)
    /// Waits until `limit` and the node have capacity for the step `name`. Returns immediately if the
    /// preceding operation, named `earlier`, is already in the history.
    @concurrent func reserve(
        _ limit: StepLimit?, forStep name: String, after earlier: String, in scope: WorkflowCore.Node
    ) async throws
    /// Adds bytes to the input digest of the scope's branch, and returns the previous digest.
    @concurrent func addToDigest(_ bytes: [UInt8], in scope: WorkflowCore.Node) async throws -> InputDigest
    /// Restores the digest `outer`. Does nothing unless the branch's digest is still `inner`.
    @concurrent func revertDigest(
        _ inner: InputDigest, to outer: InputDigest, in scope: WorkflowCore.Node
    ) async throws
    @concurrent func turn(_ request: TurnRequest) async throws -> OperationResult
    @concurrent func sleep(_ name: String, in scope: WorkflowCore.Node, until: SleepDeadline) async throws
    /// Waits for a condition on the state. Returns false on timeout.
    @concurrent func wait(_ request: ConditionWaitRequest) async throws -> Bool
    @concurrent func nextMessages(
        _ request: MessageWaitRequest
    ) async throws -> (node: WorkflowCore.Node, taken: [TakenMessage])
    @concurrent func enterLoop(
        _ name: String, in scope: WorkflowCore.Node, state: TypedJSON, rules: LoopRules
    ) async throws -> LoopEntryPoint
    /// Ends an iteration and enters the next one.
    @concurrent func nextIteration(
        of loop: WorkflowCore.Node, after iteration: UInt64, scope: WorkflowCore.Node, state: [UInt8],
        rules: LoopRules
    ) async throws -> LoopEntryPoint
    @concurrent func endLoop(
        _ loop: WorkflowCore.Node, iteration: UInt64, scope: WorkflowCore.Node, result: [UInt8],
        rules: LoopRules
    ) async throws
    /// Redelivers or fails the messages that a scope received but did not complete before it threw (W34).
    @concurrent func failScope(_ scope: WorkflowCore.Node, _ error: any Error) async throws
    @concurrent func complete(
        _ message: TakenMessage, node: WorkflowCore.Node, index: Int, reply: [UInt8]
    ) async throws
    /// Sends a message to another actor.
    @concurrent func send(
        _ name: String, in scope: WorkflowCore.Node, _ post: OutgoingPost, rollback: TurnCompensation?)
        async throws
    /// Calls an action of another actor. Returns nil on timeout.
    @concurrent func call(
        _ name: String, in scope: WorkflowCore.Node, _ call: OutgoingCall, within: Duration?
    ) async throws -> [UInt8]?
    /// Starts the run of another actor.
    @concurrent func startChild(
        _ name: String, in scope: WorkflowCore.Node, _ call: OutgoingCall, endsWithParent: Bool
    ) async throws
    /// Stops tracking a child run that has ended. `hasFailed` is also true for a cancelled run.
    @concurrent func releaseChild(_ child: ActorAddress, hasFailed: Bool) async throws
    /// Excludes all earlier steps from compensation (W50).
    /// - Parameter isLocal: Whether the checkpoint covers only the operations of `scope`.
    @concurrent func checkpoint(_ name: String, in scope: WorkflowCore.Node, isLocal: Bool) async throws
    /// Returns the recorded operations of a scope that the replay has not reached.
    @concurrent func remainingOperations(in scope: WorkflowCore.Node) async throws -> [String: OperationKind]
    /// Notes that an operation of `scope` is no lasting work of a tool.
    @concurrent func markRepeatable(_ name: String, in scope: WorkflowCore.Node) async throws
    /// Whether a scope has work that may have succeeded, and that its compensation does not reverse.
    @concurrent func hasLastingWork(in scope: WorkflowCore.Node) async throws -> Bool
    /// Whether a compensation in the scope has failed or is deferred.
    @concurrent func owesRollbacks(in scope: WorkflowCore.Node) async throws -> Bool
    /// Makes the pending rollbacks of a scope owed, or reports them to the deploy check.
    @concurrent func abandonRollbacks(
        in scope: WorkflowCore.Node, because reason: String) async throws
    /// Enters an `attempt` scope, whose failure can be returned as a value (W44).
    @concurrent func enterScope(
        _ name: String, in scope: WorkflowCore.Node, rollsBack: Bool
    ) async throws -> WorkflowCore.Node
    /// Ends an `attempt` scope, and compensates its steps if `rollsBack` is true.
    @concurrent func endScope(
        _ scope: WorkflowCore.Node, _ failure: (any Error)?, rollsBack: Bool
    ) async throws
    /// A logger that is silent while the calling branch replays.
    var logger: Logger { get }
    /// Runs the rollback of a reversible step that has failed (W164).
    @concurrent func compensate(failedStep request: StepRequest) async throws
    /// Logs a warning about the run.
    func warn(_ message: String)
    /// Ends the scope in which `consume` handles its messages. After a failure, compensates the scope and
    /// then releases the messages. Returns whether the messages were handled successfully.
    @concurrent func endHandler(_ scope: WorkflowCore.Node, _ failure: (any Error)?) async throws -> Bool
    /// Returns the code version that is recorded under `name`. See `Workflow.version(_:latest:)`.
    @concurrent func version(
        _ name: String, in scope: WorkflowCore.Node, latest: UInt64
    ) async throws -> UInt64
    /// Skips a recorded operation that was removed from the code.
    @concurrent func skipRemoved(
        _ name: String, _ kind: OperationKind, in scope: WorkflowCore.Node, abandonsAttempts: Bool
    ) async throws
    /// Returns the items that an earlier execution recorded for a `forEach`.
    @concurrent func recordedItems(of name: String, in scope: WorkflowCore.Node) async throws -> FanOutReplay?
    /// If no message is queued, completes the run with `output` and throws `RunClosed`. Otherwise returns
    /// normally.
    @concurrent func endIfQueuesAreEmpty(
        _ name: String, in scope: WorkflowCore.Node, output: [UInt8]
    ) async throws
    /// Runs the branches of a join or race concurrently, and returns their outcomes in order.
    @concurrent func fork(_ request: ForkRequest) async throws -> [BranchResult]
}

extension RunDriver {
    /// Performs a step. The request is an autoclosure so that the suspended task does not retain it.
    @inline(__always)
    func step(_ request: @autoclosure () -> StepRequest) async throws -> OperationResult {
        if gatesSteps { try await waitUntilAllowed(request()) }
        return try await withUnsafeThrowingContinuation { startStep(request(), $0) }
    }
}

package enum SleepDeadline: Sendable {
    case after(Duration)
    case at(Timestamp)
}

/// An operation's result, together with the JSON that the history stores for it.
package struct RecordedValue: Sendable {
    package var bytes: [UInt8]
    package var value: any Sendable
    package init(bytes: [UInt8], value: any Sendable) {
        self.bytes = bytes
        self.value = value
    }

    /// The maximum JSON size of a step's or turn's result. Larger data must be stored externally.
    package static let bytesMax = 4 << 20

    /// The recorded form of `Void`.
    static let void = RecordedValue(bytes: Array("null".utf8), value: ())

    /// Encodes a result for the history.
    /// - Throws: `Unretryable` if the result is too large, or an `EncodingError`.
    init<Value: Codable & Sendable>(encoding value: Value) throws {
        let bytes: [UInt8]
        do { bytes = try PayloadCoding.encode(value) } catch let error as ActorError {
            throw Unretryable(error.message)
        }
        guard bytes.count <= Self.bytesMax else {
            throw Unretryable("\(ActorError.tooLarge("the result", limit: Self.bytesMax).message)")
        }
        self.init(bytes: bytes, value: value)
    }
}

/// The error for a successful effect whose result cannot be stored. The step fails without a retry.
package struct UnstorableResult: RetryAdvising, Sendable, CustomStringConvertible {
    /// The value, which the step's compensation receives.
    package var value: any Sendable
    package var description: String
    package var retryAdvice: RetryAdvice { .never }
}

package enum OperationResult: Sendable {
    /// The encoded result from the history.
    case recorded([UInt8])
    /// A result that was just computed and committed.
    case fresh(any Sendable)
}

/// The parameters of one step. It is a class to avoid copying its many fields between calls.
package final class StepRequest: Sendable {
    package let name: String
    package let scope: WorkflowCore.Node
    package let retry: RetryPolicy
    package let retryIf: (@Sendable (any Error) -> Bool)?
    package let timeout: Duration?
    package let isEphemeral: Bool
    package let effect: @Sendable () async throws -> RecordedValue
    package let commit: (@Sendable (OperationResult, Timestamp) throws -> TurnEffects)?
    /// The rollback of a reversible step. It is due unless the step returns a result.
    package let rollback: StepRollback?
    /// Nil unless the step is irreversible.
    package let finality: StepFinality?
    /// Whether this step compensates another step.
    package let isRollback: Bool
    package let limit: StepLimit?
    package let formerName: String?
    package let failsIfOversized: Bool
    /// Whether an irreversible step fails, instead of stalling the run, if it cannot make earlier work final.
    package let failsIfMisplaced: Bool
    /// The job, if workers run the attempts instead of `effect`.
    package let job: RemoteJob?
    /// Whether the step belongs to a remote task, even if a test has replaced its workers.
    package let isRemote: Bool
    /// The declared input of a local step.
    package let input: StepInput?
    /// The type of the result, or nil for `Void`.
    private let resultType: (any (Codable & Sendable).Type)?

    package var isReversible: Bool { rollback != nil }
    package var isIrreversible: Bool { finality != nil }

    // Inlining removes the handling of the arguments that a plain step omits.
    @inline(__always)
    init(
        name: String, scope: WorkflowCore.Node, retry: RetryPolicy, retryIf: (@Sendable (any Error) -> Bool)?,
        timeout: Duration?, ephemeral: Bool, effect: @escaping @Sendable () async throws -> RecordedValue,
        commit: (@Sendable (OperationResult, Timestamp) throws -> TurnEffects)?,
        rollback: StepRollback.Effect? = nil, rollbackCommit: StepRollback.Commit? = nil,
        finality: StepFinality? = nil, limit: StepLimit? = nil, formerName: String? = nil,
        job: RemoteJob? = nil, input: StepInput? = nil, remoteInput: (@Sendable () throws -> [UInt8])? = nil,
        result: (any (Codable & Sendable).Type)? = nil
    ) {
        resultType = result
        self.finality = finality
        self.input = input
        self.job = job
        isRemote = remoteInput != nil
        self.formerName = formerName
        failsIfOversized = commit != nil && ToolTask.isInTool
        failsIfMisplaced = finality != nil && ToolTask.isInTool
        self.limit = limit
        self.name = name
        self.scope = scope
        self.retry = retry
        self.retryIf = retryIf
        self.timeout = timeout
        self.isEphemeral = ephemeral && commit == nil
        self.effect = effect
        self.commit = commit
        self.rollback = rollback.map { effect in
            StepRollback(effect: effect, commit: rollbackCommit) { try remoteInput?() ?? input?.json }
        }
        isRollback = false
    }

    /// Creates the compensation for the named step, in a scope that is rolling back.
    package init(
        compensating name: String, in scope: WorkflowCore.Node, limit: StepLimit? = nil,
        commit: StepRollback.Commit?, _ body: @escaping @Sendable () async throws -> Void
    ) {
        self.limit = limit
        self.name = name
        self.scope = scope
        retry = .default
        retryIf = nil
        timeout = .seconds(30)
        isEphemeral = false
        effect = {
            try await body()
            return .void
        }
        self.commit = commit
        rollback = nil
        finality = nil
        isRollback = true
        formerName = nil
        job = nil
        isRemote = false
        input = nil
        failsIfOversized = false
        failsIfMisplaced = false
        resultType = nil
    }

    /// Converts an operator's JSON to the step's result. It runs the user's decoder.
    /// - Throws: A validation error if the JSON is missing or has the wrong type.
    package func decodeResult(_ json: Payload?) throws(ActorError) -> RecordedValue {
        try RecordedValue(settling: "step \"\(name)\"", with: json, as: resultType)
    }
}

extension RecordedValue {
    /// Decodes the result that an operator supplies for `subject`. A nil type stands for `Void`.
    package init(
        settling subject: String, with json: Payload?, as resultType: (any (Codable & Sendable).Type)?
    ) throws(ActorError) {
        guard let resultType else {
            guard json == nil || json == Payload.null else {
                throw .validation("\(subject) returns nothing; omit the result", field: "result")
            }
            self = .void
            return
        }
        let wrapper = resultType as? any WrappedResult.Type
        let expectation: String =
            wrapper == nil
            ? "\(subject) needs a result of the type \(resultType)" : "\(subject) needs a result"
        guard json != nil || resultType is NoOutput.Type || wrapper != nil else {
            throw .validation(expectation, field: "result")
        }
        func decode<Value: Codable & Sendable>(_ type: Value.Type) throws -> RecordedValue {
            try RecordedValue(encoding: PayloadCoding.decodeInput(type, from: (json ?? .null).bytes))
        }
        func wrap<Value: WrappedResult>(in type: Value.Type) throws -> RecordedValue {
            try RecordedValue(encoding: Value(wrapping: (json ?? .null).bytes))
        }
        do {
            if let wrapper {
                self = try wrap(in: wrapper)
            } else {
                self = try decode(resultType)
            }
        } catch {
            let cause: String = (error as? ActorError)?.message ?? "\(error)"
            throw .validation("\(expectation): \(cause)", field: "result")
        }
    }
}

package struct TurnRequest: Sendable {
    package var name: String
    package var scope: WorkflowCore.Node
    package var body: @Sendable (Timestamp) throws -> (RecordedValue, TurnEffects)
    /// If set, the turn's result is sent as the reply to this message.
    package var messageToComplete: (message: TakenMessage, node: WorkflowCore.Node, index: Int)?
    package var rollback: TurnCompensation?
    /// Whether the turn's record also discards the pending rollbacks of its scope.
    package var finalizesScope: Bool = false
    package let failsIfOversized: Bool = ToolTask.isInTool
}

package struct ForkRequest: Sendable {
    package struct Branch: Sendable {
        package var name: String
        package var role: BranchRole = .branch
        /// Runs the branch's code in the given scope.
        package var body: @Sendable (WorkflowCore.Node) async throws -> RecordedValue
        /// Whether a tool starts the branch. The value is captured here because the branch's task does not
        /// inherit task-local values.
        package let isInTool: Bool = ToolTask.isInTool
    }

    package var name: String
    package var scope: WorkflowCore.Node
    package var rule: Fork.Rule
    /// The maximum number of concurrent branches, or nil for no limit.
    package var limit: Int?
    package var branches: [Branch]
    /// Whether the first branch listens for a stop message. If true, the other branches start operations only
    /// while the first branch is still waiting, so that no work starts after a stop.
    package var isStoppable: Bool { branches.first?.role == .stop }
    /// The identities to record for a `forEach` that is new or whose items have changed.
    package var items: FanOutItems?
}

/// The error with which the body of a deadline or of `run(until:)` ends its race.
package struct BodyFailure: Error {
    /// The form in which the race records the error.
    package let recorded: RecordedValue
    package let cause: any Error
}

package enum BranchResult: Sendable {
    case completed(OperationResult)
    case failed(FailureRecord)
    case cancelled
}

package struct ConditionWaitRequest: Sendable {
    package var name: String
    package var scope: WorkflowCore.Node
    package var timeout: Duration?
    /// Applies the user's condition to the latest state.
    package var isMet: @Sendable () -> Bool
}

package struct MessageWaitRequest: Sendable {
    package var name: String
    package var scope: WorkflowCore.Node
    package var queues: [String]
    package var limit: Int
    package var timeout: Duration?
    /// Selects the messages to take. It applies only when waiting on a single queue.
    package var filter: MessageFilter?
    /// The maximum time that the oldest message waits for the batch to reach `limit`. It applies only when
    /// waiting on a single queue.
    package var batchWindow: Duration?
    /// Whether a message that has failed before is taken alone. It applies only with `batchWindow`.
    package var isolatesRetries: Bool = false
}

/// Selects which queued messages a receive operation takes. Other messages stay in their queue.
package struct MessageFilter: Sendable {
    /// A message body that keeps its decoded value for the filters of further waits.
    package struct Candidate {
        private let json: [UInt8]
        private var decoded: (any Sendable)?

        package init(_ json: [UInt8]) { self.json = json }

        fileprivate mutating func value<Body: Decodable & Sendable>(as type: Body.Type) throws -> Body {
            if let decoded, let body = decoded as? Body { return body }
            let body = try PayloadCoding.decodeAcceptingNumberText(Body.self, from: json)
            decoded = .some(body)
            return body
        }
    }

    /// The user's predicate on the encoded message body. If nil, every message matches. It returns nil
    /// for a body that it cannot decode.
    package var matches: (@Sendable (inout Candidate) -> Bool?)?
    /// Matching messages up to this sequence number are discarded as stale. It is set only when waiting for a
    /// stop message; see `ForkRequest.isStoppable`.
    package var staleMessageNumberMax: UInt64?

    init<Body: Decodable & Sendable>(_ predicate: (@Sendable (Body) -> Bool)?, stopsAfter: UInt64? = nil) {
        self.staleMessageNumberMax = stopsAfter
        guard let predicate else { return }
        matches = { (try? $0.value(as: Body.self)).map(predicate) }
    }
}

package struct LoopEntryPoint: Sendable {
    package var loop: WorkflowCore.Node
    /// The scope of the iteration to execute. It is unused if `result` is set, because the loop has already
    /// finished.
    package var scope: WorkflowCore.Node
    package var iteration: UInt64
    package var state: [UInt8]
    package var result: [UInt8]?
    /// Whether an operator has abandoned the iteration. Its code then runs only to register rollbacks.
    package var isSkipped: Bool = false
    package init(
        loop: WorkflowCore.Node, scope: WorkflowCore.Node, iteration: UInt64, state: [UInt8], result: [UInt8]?
    ) {
        self.loop = loop
        self.scope = scope
        self.iteration = iteration
        self.state = state
        self.result = result
    }
}
