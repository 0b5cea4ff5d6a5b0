import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging
import Synchronization

@testable import ApusActorData
@testable import ApusRuntime

/// Runs one actor's components (`ActorParts`) without a shard. The test commits records and advances time
/// manually.
final class FakeHost: TurnHost {
    let address: ActorAddress
    let id = ActorID(rawValue: 1)
    let kind: any ActorKindDefinition
    let parts: ActorParts
    let instance: any ActorInstance
    let logger = quietLogger()
    var settings = HostSettings()
    var now = Timestamp(rawValue: 1_800_000_000_000_000)
    var admission = RecordAdmission(version: .current)
    var isActive = true
    var isOwner = true
    var isParked = false
    var hasRunEnded = false
    var isLowOnDisk: Bool = false
    var isOutboxFull = false
    var mayFireSchedules = true
    var overflowTarget: ActorAddress?
    var originalID: UInt64 { id.rawValue }

    private(set) var fakeStorage: FakeStorage
    private(set) var records: [[TurnOperation]] = []
    private(set) var turnsRecorded: [RecordableTurn] = []
    private(set) var counters = HostCounters()
    private var stagedOperations: [TurnOperation] = []
    private var committedCount = 0
    private var commitCallbacks: [() -> Void] = []
    private var nextRoundCallbacks: [() -> Void] = []

    // Properties for the protocol conformances in the extensions below.
    var awaitedQueue: String?
    private(set) var deliveredMessages: [QueuedMessage] = []
    private(set) var waiters: [(message: UInt64, request: ShardRequest)] = []
    private(set) var tasks: [FakeTask] = []
    private(set) var ownRequests: [(request: ActorRequest, done: (Result<ActorReply, ActorError>) -> Void)] =
        []

    /// Restores the actor from `stored`, or creates a new actor if `stored` is nil.
    init(_ kind: any ActorKindDefinition, stored: FakeStorage? = nil) throws {
        self.kind = kind
        self.fakeStorage = stored ?? FakeStorage()
        address = ActorAddress(kind: try ActorKind(kind.name), key: try ActorKey(["a"]))
        let pages = StoredPages(MemoryStore(), PartitionID(rawValue: 0))
        parts = ActorParts(
            pages, among: OpenDatabases(), isSimulated: true, connections: kind.connectionRules)
        instance = kind.makeInstance(
            key: address.key, database: parts.database.connection, streams: parts.streams, blobs: parts.blobs,
            queues: parts.queues, connections: parts.connections)
        try instance.restore(state: self.fakeStorage.state)
        if stored != nil { try parts.restore(self) }
    }

    convenience init(_ registry: some Registry) throws {
        try self.init(RegistryReader.kinds(of: registry)[0])
    }

    /// Returns a new host that restores the actor from the records committed so far.
    func reactivated() throws -> FakeHost { try FakeHost(kind, stored: fakeStorage) }

    /// Commits and applies all records, then runs the commit callbacks.
    func commit() {
        while committedCount < records.count || !commitCallbacks.isEmpty {
            for operation in records[committedCount...].joined() { fakeStorage.apply(operation) }
            committedCount = records.count
            for release in exchange(&commitCallbacks, with: []) { release() }
        }
    }

    func runRound() { for body in exchange(&nextRoundCallbacks, with: []) { body() } }

    func request(_ operation: ActorRequest.Operation, key: String? = nil) -> FakeRequest {
        FakeRequest(ActorRequest(target: address, operation: operation, identity: key.map { .key($0) }))
    }

    /// Performs an action, unless the request is a duplicate. The response arrives when the test calls
    /// `commit()`.
    @discardableResult
    func call(_ action: String, _ input: String = "null", key: String? = nil) -> FakeRequest {
        let call = request(.action(action, input: Payload(input)), key: key)
        if lookUp(call) == .new { parts.actions.perform(action, Payload(input), call.shardRequest, self) }
        return call
    }

    func lookUp(_ call: FakeRequest) -> DeduplicationPart.DuplicateCheck {
        let running = parts.runningRequest(withKeyOf: call.shardRequest.request)
        return parts.deduplication.replyIfDuplicate(call.shardRequest, running: running, self)
    }

    /// Performs an action, commits it, and returns its output or error code.
    @discardableResult
    func result(of action: String, _ input: String = "null", key: String? = nil) -> String? {
        let call = call(action, input, key: key)
        commit()
        return call.outcome
    }

    // MARK: TurnHost

    let isBeingDestroyed: Bool = false

    func admitDestruction(by operation: WorkflowCore.Node?, at site: TurnSite) {}

    var storage: any ActorStorage { fakeStorage }
    var jobs: [JobRecord] { [] }
    var turns: TurnRunner { TurnRunner(parts, self) }
    var pendingByteCount: Int { stagedOperations.byteCount }
    var logPosition: LogPosition { LogPosition(rawValue: fakeStorage.operationCount + UInt64(records.count)) }
    var rejectsMessages: Bool { hasRunEnded }

    func record(_ operations: [TurnOperation], _ then: @escaping () -> Void) {
        if !operations.isEmpty || !stagedOperations.isEmpty {
            records.append(exchange(&stagedOperations, with: []) + operations)
        }
        whenCommitted(then)
    }

    func record(_ turn: RecordableTurn, also extra: [TurnOperation], _ then: @escaping () -> Void) {
        turnsRecorded.append(turn)
        record(turn.operations + extra, then)
    }

    func replyToRead(_ request: ShardRequest, with result: Result<ActorReply, ActorError>) {
        whenCommitted { request.reply(result) }
    }

    func checkRoom(for messages: [ActorMessage]) throws(ActorError) {
        if isOutboxFull { throw .outboxFull(address) }
    }

    func addToCommit(_ operations: [TurnOperation]) { stagedOperations += operations }
    func whenCommitted(_ then: @escaping () -> Void) { commitCallbacks.append(then) }
    func afterRecordsAreApplied(_ then: @escaping () -> Void) { commitCallbacks.append(then) }
    func touch() {}
    var hasRunFailed: Bool { false }
    func turnWillBegin() {}
    func didAcceptInput(of request: ShardRequest) {}
    func deadlinesChanged() { parts.refreshTimes() }
    func scheduleNextRound(_ body: @escaping () -> Void) { nextRoundCallbacks.append(body) }
    func increment(_ counter: WritableKeyPath<HostCounters, UInt64>, by amount: UInt64) {
        counters[keyPath: counter] += amount
    }
    func runUserCode<Value>(_ place: TurnSite, _ body: () throws -> Value) rethrows -> Value { try body() }
}

extension FakeHost: QueueHost {
    var isQuarantined: Bool { false }
    var waiterCount: Int { waiters.count }

    func isRunWaiting(on queue: String) -> Bool { queue == awaitedQueue }
    func messagesArrived() {}

    func deliverDirectly(_ message: QueuedMessage, _ then: @escaping () -> Void) {
        deliveredMessages.append(message)
        record([], then)
    }

    func wait(for message: UInt64, _ timeoutMillis: UInt64?, _ request: ShardRequest) {
        waiters.append((message, request))
    }

    func notifyWaiters(of message: UInt64, _ result: Result<ActorReply, ActorError>) {
        for waiter in waiters where waiter.message == message { waiter.request.reply(result) }
    }
}

extension FakeHost: ActionHost, ScheduleHost {
    func reviewExpiry() {}

    func hasOutcome(_ request: RequestIdentityID) -> Bool {
        parts.actions.outcomes.exists(for: request, self)
    }
    func holdsBack(_ action: RunningAction) -> Bool { false }

    func launch(_ action: RunningAction, input: [UInt8]) -> any ActionTask {
        let task = FakeTask(action)
        tasks.append(task)
        return task
    }

    func prepareOwnRequest(
        _ request: ActorRequest, scheduledAt: Timestamp, workID: [UInt8]?, isDeclared: Bool,
        done: @escaping (Result<ActorReply, ActorError>) -> Void
    ) -> () -> Void {
        { self.ownRequests.append((request, done)) }
    }
}

extension FakeHost: DatabaseHost {
    var lastPosition: LogPosition { logPosition }

    func beginTurnWithoutThread(_ place: TurnSite) {}
    func endTurnWithoutThread(_ first: () -> Void) { first() }
    func append(_ operations: [TurnOperation]) { record(operations) {} }
    func whenApplied(_ position: LogPosition, _ body: @escaping () -> Void) { whenCommitted(body) }
    func reload() { isActive = false }
    func retry(_ request: ShardRequest) { request.reply(.failure(.moved)) }
}

/// The task of an asynchronous action whose code the test simulates.
final class FakeTask: ActionTask {
    let action: RunningAction
    private(set) var events: [String] = []

    init(_ action: RunningAction) { self.action = action }

    func cancel() { events.append("cancel") }
    func abandon() { events.append("give up") }
}

/// A request and its response.
struct FakeRequest {
    private final class Response: Sendable {
        let result = Mutex<Result<ActorReply, ActorError>?>(nil)
    }

    let shardRequest: ShardRequest
    private let response = Response()

    init(_ request: ActorRequest) {
        shardRequest = ShardRequest(
            token: RequestToken(rawValue: 1), request: request, partition: PartitionID(rawValue: 0),
            deadline: nil
        ) { [response] result in response.result.withLock { $0 = result } }
    }

    /// The output or the error's code; nil until the request is answered.
    var outcome: String? {
        switch response.result.withLock({ $0 }) {
        case .success(.output(let output)): output.text
        case .success(.accepted): "accepted"
        case .success(let reply): "\(reply)"
        case .failure(let error): "\(error.group).\(error.code)"
        case nil: nil
        }
    }
}

/// In-memory storage for one actor's state and items. It ignores changes to database pages.
struct FakeStorage: ActorStorage {
    private(set) var state: [UInt8]?
    private(set) var operationCount: UInt64 = 0
    private var spaces: [ItemSpace: [[UInt8]: [UInt8]]] = [:]

    mutating func apply(_ operation: TurnOperation) {
        operationCount += 1
        switch operation {
        case .set(.state, let value): state = value
        case .put(let space, let id, let value): spaces[space, default: [:]][id] = value
        case .delete(let space, let id): spaces[space]?[id] = nil
        case .deleteRange(let space, let first, let last):
            let kept = spaces[space]?.filter {
                $0.key.lexicographicallyPrecedes(first) || last.lexicographicallyPrecedes($0.key)
            }
            spaces[space] = kept
        default: break
        }
    }

    func items(in space: ItemSpace) -> [StoredItem] { StoredItem.sorted(spaces[space] ?? [:]) }

    func items(from first: [UInt8], through last: [UInt8], in space: ItemSpace) -> [StoredItem] {
        items(in: space).filter {
            !$0.id.lexicographicallyPrecedes(first) && !last.lexicographicallyPrecedes($0.id)
        }
    }

    func item(_ id: [UInt8], in space: ItemSpace) -> [UInt8]? { spaces[space]?[id] }

    func items(from id: [UInt8], limit: Int, in space: ItemSpace) -> [StoredItem] {
        Array(items(in: space).drop { $0.id.lexicographicallyPrecedes(id) }.prefix(limit))
    }
}

extension FakeHost: StreamHost {
    var appliedPosition: LogPosition { .zero }

    func streamsAdvanced() {}
    func streamsDestroyed(_ registry: StreamRegistry) {}
}

extension FakeHost: StreamingHost {
    func confirmOwnership(_ reply: @escaping @Sendable (Bool) -> Void) { reply(isOwner) }

    func onShard<Value: Sendable>(_ body: @escaping (Value) -> Void) -> @Sendable (Value) -> Void {
        // `nonisolated(unsafe)` is safe here because the test uses only one thread.
        nonisolated(unsafe) let host = self
        nonisolated(unsafe) let body = body
        return { value in host.scheduleNextRound { body(value) } }
    }
}
