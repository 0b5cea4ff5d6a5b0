import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Accumulates an actor's changes and builds its next record. All records of an actor are built here.
///
/// It tracks the stored values, so that a large state is written as a delta and the wake time is written only
/// when it changes.
struct ActorCommit {
    /// The operations that are not in a record yet.
    private(set) var operations: [TurnOperation] = []
    /// The run record as last written.
    private(set) var run: RunRecord
    /// The wake time as last written.
    private(set) var wake: WakeTime
    private var state: StoredState
    /// The size of `operations`.
    private(set) var byteCount = 0
    /// Whether a record was rejected. If so, the in-memory state no longer matches storage, and this
    /// activation must not write further records.
    var isDiscarded = false
    /// Whether pending work is blocked until compatible code is deployed. If so, records store an immediate
    /// wake time instead of `wake`, so that the partition's next owner retries the work.
    var awaitsDeploy: Bool = false
    /// The value of `awaitsDeploy` in the last record.
    private(set) var storedAwaitsDeploy: Bool = false

    /// The size above which pending operations are written immediately instead of with the next record.
    static let pendingBytesMax = 512 << 10

    /// Prepares the first record of a new actor.
    init(creating run: RunRecord) {
        self.run = run
        wake = .never
        state = StoredState(whole: [])
    }

    init(after stored: StoredActor, _ run: RunRecord) {
        self.run = run
        wake = WakeTime(stored: stored.wakeAt)
        state = StoredState(stored)
    }

    var isEmpty: Bool { operations.isEmpty }

    mutating func add(_ operation: TurnOperation) {
        operations.append(operation)
        byteCount += operation.byteCount
    }

    mutating func add(_ more: [TurnOperation]) { for operation in more { add(operation) } }

    /// Adds an operation, replacing any pending write to the same item.
    mutating func replace(_ operation: TurnOperation) {
        if case .put(let space, let id, _) = operation {
            operations.removeAll {
                if case .put(space, id, _) = $0 { return true }
                return false
            }
            byteCount = operations.byteCount
        }
        add(operation)
    }

    mutating func removeAll() {
        operations = []
        byteCount = 0
    }

    /// Builds the actor's next record and clears the pending operations.
    /// - Parameters:
    ///   - actor: The actor's ID, or nil if the record creates the actor without replacing a tombstone.
    ///   - last: The operations to write after the pending operations.
    ///   - entry: A history entry to write after `last`.
    ///   - wake: When to wake the actor after a restart, or nil if the actor is being deleted.
    /// - Throws: An error if `RecordAdmission` rejects the record. The `run` and `wake` properties are then
    ///   unchanged.
    mutating func seal(
        of actor: ActorID?, _ last: [TurnOperation], _ entry: HistoryEntry?, _ run: inout RunCore,
        wake: WakeTime?, version: FormatVersion, _ scratch: inout ByteWriter
    ) throws(ActorError) -> TurnBody {
        entry?.encode(to: &scratch)
        // Reserve room for a typical step record: the entry plus the actor and item identifiers.
        var body =
            entry == nil ? TurnBody(actor: actor) : TurnBody(actor: actor, expecting: scratch.count + 20)
        for operation in operations { append(operation, to: &body) }
        for operation in last { append(operation, to: &body) }
        if let entry { body.appendPut(.history, number: entry.sequence, scratch.bytes) }
        if run.isChanged { body.append(.set(.run, run.record.encoded())) }
        if let wake, wake != self.wake || awaitsDeploy != storedAwaitsDeploy {
            let isImmediate = awaitsDeploy && !wake.isNow && run.record.status != .stalled
            body.append(.wake(at: (isImmediate ? .atOnce : wake).storedValue))
        }
        try RecordAdmission(version: version).admit(body)
        operations.removeAll(keepingCapacity: true)
        byteCount = 0
        if run.isChanged {
            self.run = run.record
            run.isChanged = false
        }
        self.wake = wake ?? .never
        storedAwaitsDeploy = awaitsDeploy
        return body
    }

    private mutating func append(_ operation: TurnOperation, to body: inout TurnBody) {
        guard case .set(.state, let state) = operation else { return body.append(operation) }
        for part in self.state.operations(for: state) { body.append(part) }
    }

    /// Builds a record for an actor that is not in memory. If `entry` is given, the record also schedules an
    /// immediate wake.
    static func record(of actor: ActorID, _ entry: HistoryEntry?, _ operations: [TurnOperation]) -> TurnBody {
        var body = TurnBody(actor: actor)
        if let entry {
            body.append(TurnOperation(entry))
            body.append(.wake(at: WakeTime.atOnce.storedValue))
        }
        for operation in operations { body.append(operation) }
        return body
    }
}
