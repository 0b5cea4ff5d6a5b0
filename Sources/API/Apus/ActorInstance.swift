import ApusActorCore
import ApusBase
import ApusProtocol

/// The type-erased interface to an actor in memory. `LiveActor` calls it to run user code: turns run one at a
/// time on the actor's shard.
package protocol ActorInstance: AnyObject, Sendable {
    /// Runs `onCreate` and rethrows its error.
    func create(input: [UInt8]?, now: Timestamp, caller: RequestContext?) throws -> TurnEffects
    /// Decodes the stored state. If decoding migrates the state or erases a property, `encodedState` then
    /// differs from `state`.
    func restore(state: [UInt8]?) throws
    /// The paths of the members in the stored JSON that the state type does not decode.
    var unreadPaths: [String] { get }
    func wake(now: Timestamp) throws -> TurnEffects
    func sleep(now: Timestamp) throws -> TurnEffects
    /// Runs the turn for an external request to destroy the actor.
    func destroy(now: Timestamp, caller: RequestContext?) throws -> TurnEffects
    /// Runs `onFailure` after the run has failed permanently.
    func handleFailure(_ failure: RunFailure, now: Timestamp) throws -> TurnEffects
    /// Runs `onCancel`.
    func handleCancellation(_ cancellation: RunCancellation, now: Timestamp) throws -> TurnEffects
    /// Runs an action or a query. A query returns nil effects. `scheduledAt` is the due time if a schedule
    /// triggered the action.
    func perform(
        _ action: String, input: [UInt8], origin: InputOrigin, now: Timestamp, scheduledAt: Timestamp?,
        caller: RequestContext?
    ) throws -> (output: [UInt8], effects: TurnEffects?)
    /// Runs an asynchronous action, and returns its output as JSON.
    @concurrent func perform(
        _ action: String, input: [UInt8], _ driver: any ActionDriver
    ) async throws -> [UInt8]
    /// Calls `onRequest`, and sends its response through the driver.
    @concurrent func respond(to request: RawRequest, _ driver: any ActionDriver) async throws
    /// The encoded state as of the last turn.
    var encodedState: [UInt8] { get }
    /// Executes the workflow from the start, and returns its output as JSON.
    @concurrent func run(_ driver: any RunDriver) async throws -> [UInt8]
}

/// The type-erased definition of an actor kind: its declarations and a factory for its instances.
package protocol ActorKindDefinition: Sendable {
    /// The name under which the kind's actors are stored.
    var name: String { get }
    var storedNames: StoredNames { get }
    var stateCoding: StateCoding { get }
    /// The persisted types that `declaration` does not describe, keyed by what each type is used for.
    var otherStoredTypes: [String: any (Codable & Sendable).Type] { get }
    var runOutputType: Any.Type { get }
    /// Returns the input type of the action with this stored name, or of the actor if `action` is nil.
    func inputType(of action: String?) -> (any Codable.Type)?
    /// Returns the payload type of an event.
    func payloadType(of event: String) -> (any Codable.Type)?
    /// Throws if the kind's renames or state migrations are inconsistent.
    func checkEvolution() throws
    var options: ActorOptions { get }
    /// The registry's middleware, outermost first.
    var stepMiddleware: [any StepMiddleware] { get }
    var retention: RetentionPolicy { get }
    /// The shortest period in `retention`, or nil if the kind's actors never expire.
    var shortestRetention: Duration? { get }
    var actions: [String] { get }
    var asyncActions: Set<String> { get }
    /// The asynchronous and streaming actions that start again even after a change.
    var idempotentActions: Set<String> { get }
    /// The current and former names of the actions that cannot return data after a wait: those that are
    /// synchronous or have no output.
    var actionsWithoutLateOutput: Set<String> { get }
    /// The actions that clients cannot call.
    var internalActions: Set<String> { get }
    /// The queues to which clients cannot send.
    var internalQueues: Set<String> { get }
    /// Whether the kind works only for other actors, so that clients cannot create its actors.
    var isSubAgent: Bool { get }
    /// The members of `Schedules`, under their stored names and without meaningful due times.
    var declaredSchedules: [Schedule] { get }
    /// Throws if a member of `Schedules` is invalid.
    func checkSchedules() throws(SetupError)
    /// Returns whether a call of an action may create an absent actor.
    func createsActor(calling action: String, input: [UInt8]) -> Bool
    /// The names of the streaming actions.
    var streamActions: Set<String> { get }
    /// Whether the kind declares `onRequest`.
    var handlesRequests: Bool { get }
    /// The read-only subset of `actions`.
    var queries: Set<String> { get }
    var queues: [String: any QueueDeclaration] { get }
    var events: Set<String> { get }
    /// The number of events to retain for late subscribers, by event name. Zero counts are omitted.
    var retainedEventCounts: [String: Int] { get }
    /// Fails with `actor.validation_error` if the input does not decode.
    func validate(input: [UInt8], origin: InputOrigin) throws(ActorError)
    /// Whether two inputs of the actor are the same value. It runs the user's decoder.
    func isSameInput(_ input: [UInt8], as stored: [UInt8]) -> Bool
    /// Fails with `actor.validation_error` if the action's input does not decode.
    func validate(input: [UInt8], of action: String, origin: InputOrigin) throws(ActorError)
    func makeInstance(
        key: ActorKey, database: any DatabaseSource, streams: any StreamSource, blobs: any BlobSource,
        queues: any QueueSource,
        connections: (any ConnectionSource)?
    ) -> any ActorInstance
    var migrations: [SQL] { get }
    var migrationChecksums: MigrationChecksums { get }
    var attributeSchema: AttributeSchema { get }
    /// Decodes a stored state and returns its encoded `AttributeRecord`; nil if the kind has no attributes.
    func attributes(ofState state: [UInt8]?) throws -> [UInt8]?
    /// Whether the kind declares `onCancel`.
    var handlesCancellation: Bool { get }
    /// The kind's connection settings, or nil if it does not implement `onConnect`.
    var connectionRules: ConnectionRules? { get }
    /// The kind's `authorize` hook. If nil, only the token is checked.
    var authorizeRule: AuthorizeRule? { get }
    /// The kind's `authorizeSearch` hook, if it has one.
    var authorizeSearch: (@Sendable (Caller) async throws -> SearchPermission)? { get }
    /// Returns the routes of the kind's webhooks. Throws if a declaration is invalid.
    func webhookRoutes() throws -> [WebhookRoute]
    /// The declarations and hooks that would be silently ignored.
    var nearMisses: [NearMiss] { get }
    var skippedHooks: SkippedHooks { get }
    /// Whether the kind declares an `Input`.
    var takesInput: Bool { get }
    /// Describes the kind's JSON types.
    /// - Parameter inferShape: Infers a type's JSON shape by running the type's decoding code.
    func declaration(_ inferShape: (any (Codable & Sendable).Type) -> TypeShape) -> DeclaredKind
}

package protocol QueueDeclaration: Sendable {
    var rules: QueueRules { get set }
    var access: ActionAccess { get }
    var isCompletable: Bool { get }
    var bodyType: Any.Type { get }
    /// Fails with `actor.validation_error` if the body does not decode.
    func validate(body: [UInt8], origin: InputOrigin) throws(ActorError)
}

extension QueueOf: QueueDeclaration {
    package var isCompletable: Bool { Reply.self != Never.self }
    package var bodyType: Any.Type { Body.self }
    package func validate(body: [UInt8], origin: InputOrigin) throws(ActorError) {
        _ = try PayloadCoding.decodeInput(Body.self, from: body, origin: origin)
    }
}

/// The dispatch tables and options of one kind. It is a class so that all instances can share it.
final class KindDefinition<Definition: DurableActor>: ActorKindDefinition {
    typealias Performer =
        @Sendable (TypedInstance<Definition>, [UInt8], InputOrigin, Timestamp, Timestamp?, RequestContext?)
        throws -> (
            [UInt8], TurnEffects?
        )

    typealias AsyncPerformer =
        @Sendable (TypedInstance<Definition>, [UInt8], any ActionDriver) async throws -> [UInt8]

    typealias Validator = @Sendable ([UInt8], InputOrigin) throws(ActorError) -> Void

    let name: String
    let storedNames: StoredNames
    let stateCoding: StateCoding = StateCoding(Definition.State.self)
    let definition: Definition
    let options: ActorOptions
    let stepMiddleware: [any StepMiddleware]
    let retention: RetentionPolicy
    let shortestRetention: Duration?
    let migrations: [SQL]
    let migrationChecksums: MigrationChecksums
    let attributeTable = AttributeTable<Definition>()
    let stateLayout = ValueLayout.of(Definition.State.self)
    let performers: [String: Performer]
    let asyncPerformers: [String: AsyncPerformer]
    private let validators: [String: Validator]
    let actions: [String]
    let asyncActions: Set<String>
    let idempotentActions: Set<String> = Set(
        DeclarationTable<Definition.Actions>.shared.members.filter {
            ($0.declared as? any ErasedAsyncAction<Definition>)?.isIdempotent == true
        }.map(\.name))
    let internalActions: Set<String> = Set(
        DeclarationTable<Definition.Actions>.shared.members.filter { $0.declared.access == .internal }
            .map(\.name))
    let internalQueues: Set<String>
    let isSubAgent: Bool
    let declaredSchedules: [Schedule]
    private let selectivelyCreatingActions: [String: any SelectivelyCreatingAction] =
        DeclarationTable<Definition.Actions>.shared.members.reduce(into: [:]) { actions, member in
            actions[member.name] = member.declared as? any SelectivelyCreatingAction
        }
    let streamActions: Set<String>
    let queries: Set<String>
    let queues: [String: any QueueDeclaration]
    let events: Set<String>
    let retainedEventCounts: [String: Int]
    let connectionRules: ConnectionRules?
    let skippedHooks: SkippedHooks

    init(name: String, definition: Definition, stepMiddleware: [any StepMiddleware] = []) {
        self.stepMiddleware = stepMiddleware
        self.name = definition.storedKindName(for: name)
        let names = StoredNames(definition, label: name)
        self.storedNames = names
        self.definition = definition
        retention = definition.retention
        shortestRetention = retention.shortestPeriod
        var options = definition.options
        // Only a hibernated actor can expire, so the idle timeout must not exceed the retention period.
        options.idle = min(options.idle, shortestRetention ?? options.idle)
        self.options = options
        migrations = definition.migrations
        migrationChecksums = MigrationChecksums(migrations)
        var performers: [String: Performer] = [:]
        var asyncPerformers: [String: AsyncPerformer] = [:]
        var validators: [String: Validator] = [:]
        var queries: Set<String> = []
        var streamActions: Set<String> = []
        for member in DeclarationTable<Definition.Actions>.shared.members {
            if let action = member.declared as? any ErasedAction<Definition> {
                performers[member.name] = action.performer
                validators[member.name] = action.validator
                if action.isQuery { queries.insert(member.name) }
            } else if let action = member.declared as? any ErasedAsyncAction<Definition> {
                asyncPerformers[member.name] = action.performer
                if action.isStream { streamActions.insert(member.name) }
                validators[member.name] = action.validator
            }
        }
        self.performers = performers
        self.asyncPerformers = asyncPerformers
        actions = (Array(performers.keys) + asyncPerformers.keys).sorted()
        asyncActions = Set(asyncPerformers.keys).subtracting(streamActions)
        self.streamActions = streamActions
        self.validators = validators
        self.queries = queries
        var queues: [String: any QueueDeclaration] = [:]
        for member in DeclarationTable<Definition.Queues>.shared.members {
            guard var queue = member.declared as? any QueueDeclaration else { continue }
            queue.rules.deadLetterQueue = queue.rules.deadLetterQueue.map(names.queue)
            queues[member.name] = queue
        }
        self.queues = queues
        let subAgent = Definition.self as? any _SubAgentKind.Type
        isSubAgent = subAgent != nil
        internalQueues = Set(queues.filter { $1.access == .internal || $0 == subAgent?._promptQueue }.keys)
        // `checkSchedules` reports an invalid declaration before the node starts.
        declaredSchedules =
            (try? DeclarationTable<Definition.Schedules>.shared.schedules(storedAs: names)) ?? []
        let events = DeclarationTable<Definition.Events>.shared.members
        self.events = Set(events.filter { !($0.declared is any SignalDeclaration) }.map(\.name))
        var retained: [String: Int] = [:]
        for member in events {
            if let event = member.declared as? any EventDeclaration, event.retained > 0 {
                retained[member.name] = event.retained
            }
        }
        retainedEventCounts = retained
        connectionRules = ConnectionRules(definition)
        skippedHooks = SkippedHooks(of: definition, named: name)
    }

    func createsActor(calling action: String, input: [UInt8]) -> Bool {
        selectivelyCreatingActions[action]?.createsActor(input: input) ?? true
    }

    func checkSchedules() throws(SetupError) {
        _ = try DeclarationTable<Definition.Schedules>.shared.schedules(storedAs: storedNames)
    }

    var takesInput: Bool { Definition.Input.self != NoInput.self }
    var handlesCancellation: Bool {
        Definition.CancelOutput.self != NoCancelHandler.self || !cleanupHooks.isEmpty
    }
    let cleanupHooks: [any CleanupHook] = DeclarationTable<Definition.Queues>.shared.members.compactMap {
        $0.declared as? any CleanupHook
    }

    var nearMisses: [NearMiss] {
        let misplaced: [NearMiss] = NearMisses.middleware(onKind: definition, registered: stepMiddleware)
        var found: [NearMiss] = NearMisses.all(in: definition, named: name)
        found += misplaced.map { $0.prefixed(by: name) }
        return found + [onRequestMiss, authorizeMiss, onConnectMiss, authorizeSearchMiss].compactMap { $0 }
    }

    func validate(input: [UInt8], origin: InputOrigin) throws(ActorError) {
        _ = try PayloadCoding.decodeInput(Definition.Input.self, from: input, origin: origin)
    }

    func isSameInput(_ input: [UInt8], as stored: [UInt8]) -> Bool {
        (try? TypedJSON(input, as: Definition.Input.self).matches(stored)) == true
    }

    func validate(input: [UInt8], of action: String, origin: InputOrigin) throws(ActorError) {
        try validators[action]?(input, origin)
    }

    func makeInstance(
        key: ActorKey, database: any DatabaseSource, streams: any StreamSource, blobs: any BlobSource,
        queues: any QueueSource,
        connections: (any ConnectionSource)?
    ) -> any ActorInstance {
        TypedInstance(
            self, key: key, database: database, streams: streams, blobs: blobs, queues: queues,
            connections: connections)
    }
}

/// A type-erased synchronous action or query, which takes and returns JSON.
protocol ErasedAction<Definition>: Sendable {
    associatedtype Definition: DurableActor
    var isQuery: Bool { get }
    var performer: KindDefinition<Definition>.Performer { get }
    var validator: KindDefinition<Definition>.Validator { get }
}

extension ActorAction: ErasedAction {
    var isQuery: Bool { false }
    var validator: KindDefinition<Definition>.Validator {
        { bytes, origin throws(ActorError) in
            _ = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: origin)
        }
    }
    var performer: KindDefinition<Definition>.Performer {
        { instance, bytes, origin, now, scheduledAt, caller in
            let input = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: origin)
            let (output, effects) = try instance.runTurn(now: now, scheduledAt: scheduledAt, caller: caller) {
                turn in
                try body(&turn, input)
            }
            return (try PayloadCoding.encode(output), effects)
        }
    }
}

extension ActorQuery: ErasedAction {
    var isQuery: Bool { true }
    /// Accepts any input, because an `ActorQuery` has no input.
    var validator: KindDefinition<Definition>.Validator { { _, _ in } }
    var performer: KindDefinition<Definition>.Performer {
        { instance, _, _, now, _, caller in
            (try PayloadCoding.encode(try body(instance.view(now: now, caller: caller))), nil)
        }
    }
}
