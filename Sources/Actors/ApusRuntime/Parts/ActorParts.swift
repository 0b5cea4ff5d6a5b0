import Apus
import ApusBase
import ApusProtocol

/// The parts of one actor. To add a part, declare it here and list it in `types` and `visit`. If it has a
/// wake time or a deadline, also list it in `refreshTimes`.
final class ActorParts {
    /// All parts, for questions about an actor that need not be in memory.
    static var types: [any ActorPart.Type] {
        [
            RetentionPart.self, QueuePart.self, DeduplicationPart.self, EventPart.self, SchedulePart.self,
            OutboxPart.self, StreamPart.self, BlobPart.self, AttributePart.self, ConnectionPart.self,
            TracePart.self, ActionPart.self, StreamingPart.self, DatabasePart.self,
        ]
    }

    let deduplication = DeduplicationPart()
    let outbox = OutboxPart()
    let events = EventPart()
    let attributes = AttributePart()
    let schedules = SchedulePart()
    let streams = StreamPart()
    let blobs: BlobPart = BlobPart()
    let retention = RetentionPart()
    let traces = TracePart()
    let queues: QueuePart
    let actions: ActionPart
    let streaming: StreamingPart
    let database: DatabasePart
    /// The connection part, or nil if the kind does not accept connections.
    let connections: ConnectionPart?
    /// The position after the last chunk that `ImageRestore` has read.
    var imageCursor: ImageCursor?
    /// Whether the parts are still empty, because the state of the stored actor is being decoded.
    var awaitsRestore: Bool = false
    /// Whether the actor is too large for the node. It is then parked, and its history and schedules lack
    /// their values, so only messages and its deletion may change it.
    var exceedsMemory: Bool = false {
        didSet { schedules.keepsInputs = !exceedsMemory }
    }

    /// The earliest wake time of any part, cached by `refreshTimes` because each step reads it.
    private(set) var wakeTime: Timestamp?
    private(set) var deadline = UInt64.max

    init(
        _ pages: StoredPages, among others: OpenDatabases, isSimulated: Bool,
        connections rules: ConnectionRules?, usesSecureDelete: Bool = false
    ) {
        connections = rules.map(ConnectionPart.init)
        let connection = LiveDatabase(
            pages, among: others, isSimulated: isSimulated, usesSecureDelete: usesSecureDelete)
        database = DatabasePart(connection, pages, deduplication)
        queues = QueuePart(deduplication, outbox, blobs)
        actions = ActionPart(deduplication)
        streaming = StreamingPart(actions)
    }

    /// Visits the parts in the order in which their operations appear in a record.
    func visit(_ body: (any ActorPart) throws -> Void) rethrows {
        try body(queues)
        try body(deduplication)
        try body(events)
        try body(schedules)
        try body(outbox)
        try body(actions)
        try body(streaming)
        try body(database)
        try body(streams)
        try body(blobs)
        try body(attributes)
        if let connections { try body(connections) }
        try body(traces)
        try body(retention)
    }

    func restore(_ host: any TurnHost) throws {
        try visit { try $0.restore(host) }
        // Generated schedule names contain the last number, so it must advance even without messages.
        queues.reserveNumbers(host)
        refreshTimes()
    }

    /// Recomputes `wakeTime` and `deadline`. Every turn calls this, so it avoids the dynamic dispatch of
    /// `visit`.
    func refreshTimes() {
        wakeTime = nil
        deadline = .max
        includeTimes(of: schedules)
        includeTimes(of: actions)
        includeTimes(of: streaming)
        includeTimes(of: streams)
        includeTimes(of: blobs)
        if let connections { includeTimes(of: connections) }
    }

    private func includeTimes(of part: some ActorPart) {
        if let time = part.wakeTime { wakeTime = min(wakeTime ?? time, time) }
        if let time = part.deadline { deadline = min(deadline, time.rawValue) }
    }

    func timerFired(at time: Timestamp, _ host: any PartHost) {
        refreshTimes()
        guard deadline <= time.rawValue else { return }
        visit { $0.timerFired(at: time, host) }
        refreshTimes()
    }

    /// The running asynchronous actions, streaming actions and `onRequest` handlers.
    var runningActions: [RunningAction] { actions.runningActions + streaming.runningActions }

    func owner(of action: RunningAction) -> any ActionOwner { action.stream == nil ? actions : streaming }

    /// Returns the request that started the action which a duplicate would join.
    func runningRequest(withKeyOf request: ActorRequest) -> ActorRequest? {
        actions.runningRequest(withKeyOf: request) ?? streaming.runningRequest(withKeyOf: request)
    }

    func stop(with error: ActorError, _ host: any PartHost) { visit { $0.stop(with: error, host) } }

    func isBusy(at time: Timestamp) -> Bool {
        var isBusy = false
        visit { isBusy = isBusy || $0.isBusy(at: time) }
        return isBusy
    }
}
