import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol

/// The committed connections of one actor, and the streamed replies that serve their clients.
///
/// `@unchecked Sendable`: used only on the shard. Other threads only pass the reference back to it.
final class ConnectionGroup: @unchecked Sendable {
    /// The open response stream of one connected client, created by its `connect` request.
    ///
    /// `@unchecked Sendable`: used only on the shard. Other threads only pass the reference back to it.
    private final class Reader: @unchecked Sendable {
        let request: ShardRequest
        let output: any ReplyStream
        let id: ConnectionID
        let ordinal: UInt64
        var cursor: ConnectionCursor
        /// Whether the reader has received all events addressed to it, so that its cursor may skip ahead.
        var isCaughtUp = false

        init(
            _ request: ShardRequest, _ output: any ReplyStream, _ record: ConnectionRecord,
            _ cursor: ConnectionCursor
        ) {
            self.request = request
            self.output = output
            self.cursor = cursor
            id = record.id
            ordinal = record.ordinal
        }

        /// The subject or the token name with which the client has authenticated.
        var caller: String? { request.request.context?.subject ?? request.request.context?.name }

        func send(_ value: Payload, _ table: ConnectionTable) {
            request.yield(.value(value, position: cursor.takePosition(in: table)))
        }
    }

    /// The pause between presence batches grows by this much for each receiving client. This bounds the time
    /// that the shard spends on presence: 10,000 clients get five batches a second.
    private static let flushDelayPerReader = Duration.microseconds(20)

    /// Every released client resumes after this error. `moved` would not do, because a forwarding node
    /// repeats such a request itself, without `authorize`.
    private static let needsAuthorization: ActorError = ActorError(
        .nodeUnavailable, "the node must confirm the caller's access again; resume the connection")

    let address: ActorAddress
    let actor: ActorID
    private(set) var table: ConnectionTable
    private let rules: ConnectionRules
    /// The partition that owns the actor, or nil after `close`.
    private var partition: OwnedPartition?
    private var readers: [UInt64: Reader] = [:]
    /// The readers that subscribed to presence updates, by connection ordinal.
    private var presenceReaders: [UInt64: Reader] = [:]
    private var feed: PresenceFeed
    private var gracePeriods = GracePeriods()
    private var signalRates = RateTable<UInt64>()
    /// The number of the last event that `deliver` has processed. Readers without credit may still be behind
    /// it.
    private var lastDeliveredEvent: UInt64
    /// The number and total size of the events delivered since the last checkpoint was sent to clients.
    private var sinceCheckpoint = (events: 0, bytes: 0)
    private var nextFlush = Timestamp(rawValue: 0)
    private var isFlushPosted = false
    /// The earliest time at which to ask the actor to close expired connections. It is `distantFuture` while
    /// such a request is in progress.
    private var nextExpiry = Timestamp(rawValue: 0)
    private var timerDeadline: Timestamp?

    init(
        _ table: ConnectionTable, of address: ActorAddress, _ actor: ActorID, _ rules: ConnectionRules,
        in partition: OwnedPartition
    ) {
        self.table = table
        self.address = address
        self.actor = actor
        self.rules = rules
        self.partition = partition
        feed = PresenceFeed(table)
        lastDeliveredEvent = table.lastEvent
        for record in table.openRecords.values.sorted(by: { $0.ordinal < $1.ordinal }) {
            startGrace(record.id)
        }
    }

    private var now: Timestamp { partition?.shard.reading.wall ?? Timestamp(rawValue: 0) }
    var expiredIDs: [ConnectionID] { gracePeriods.expiredIDs(at: now, limit: ConnectionPart.batchSize) }

    func isOnline(_ record: ConnectionRecord) -> Bool { readers[record.ordinal] != nil }

    // MARK: Readers

    func attach(_ call: ConnectionCall) {
        let request = call.request
        guard let record = call.resumableRecord(in: table), let output = request.request.stream, let partition
        else {
            return request.reply(.failure(table.closureReason(for: call.key).error))
        }
        detach(record.ordinal)?.request.reply(.failure(.connectionResumedElsewhere))
        let follows = call.input.followsPresence
        let cursor = ConnectionCursor(record, after: call.position, in: table, presence: follows ? feed : nil)
        let reader = Reader(request, output, record, cursor)
        readers[record.ordinal] = reader
        if follows { presenceReaders[record.ordinal] = reader }
        gracePeriods.cancel(record.id)
        // Remove this long-lived request from `openRequests` to keep searches of that set short. This group
        // ends the reply itself when the epoch ends.
        request.leaveOpenSet()
        _ = output.attach { [weak self, weak reader, executor = partition.shard.executor] signal in
            guard let self, let reader else { return }
            executor.post { self.receive(signal, for: reader) }
        }
        request.yield(.opened)
        advance(reader)
    }

    private func receive(_ signal: StreamSignal, for reader: Reader) {
        guard readers[reader.ordinal] === reader else { return }
        guard signal == .closed else { return advance(reader) }
        detach(reader.ordinal)?.request.abandon()
        startGrace(reader.id)
        scheduleTimer()
    }

    private func detach(_ ordinal: UInt64) -> Reader? {
        presenceReaders[ordinal] = nil
        return readers.removeValue(forKey: ordinal)
    }

    private func startGrace(_ id: ConnectionID) {
        gracePeriods.start(id, until: now + rules.options.gracePeriod)
    }

    /// Sends pending values to the reader until it runs out of flow-control credit.
    private func advance(_ reader: Reader) {
        if reader.isCaughtUp { reader.cursor.skip(through: lastDeliveredEvent) }
        while reader.output.hasCredit, let value = reader.cursor.next(in: table, &feed) {
            reader.send(value, table)
        }
        reader.isCaughtUp = reader.cursor.hasPassed(table.lastEvent)
    }

    private func forEachReader(in recipients: Recipients, _ body: (Reader) -> Void) {
        switch recipients {
        case .all(let excluded):
            // Iterate in ordinal order, which has better memory locality than dictionary order.
            for ordinal in readers.keys.sorted() where ordinal != excluded { readers[ordinal].map(body) }
        case .only(let ordinals): for ordinal in ordinals { readers[ordinal].map(body) }
        }
    }

    // MARK: Committed changes

    func apply(_ changes: [ConnectionChange]) {
        var ended: [ConnectionRecord] = []
        var trim: ConnectionChange?
        for change in changes {
            switch change {
            case .put(let record):
                let old = table.openRecords[record.id]
                feed.markChanged(record, replacing: old)
                if record.disconnectReason != nil {
                    ended.append(record)
                } else if old == nil {
                    startGrace(record.id)
                }
                table.apply(change)
            case .append(let event): deliver(event)
            case .signal(let value, let recipients): send(signal: value, to: recipients)
            case .reauthorize(let caller): interruptReaders(of: caller)
            case .remove: table.apply(change)
            case .trim: trim = change
            }
        }
        for record in ended { end(record) }
        sendCheckpointsIfDue()
        if let trim { table.apply(trim) }
        scheduleTimer()
    }

    /// Sends an event to its recipients without visiting other readers, so a turn that sends each connection
    /// its own event takes linear time.
    private func deliver(_ event: ConnectionEvent) {
        table.apply(.append(event))
        switch event.content {
        case .value(_, let recipients): forEachReader(in: recipients, advance)
        case .closed(_, _, let ordinal, _): forEachReader(in: .only([ordinal]), advance)
        }
        lastDeliveredEvent = event.number
        sinceCheckpoint = (sinceCheckpoint.events + 1, sinceCheckpoint.bytes + event.byteCount)
    }

    /// Periodically sends every client its current position. Otherwise a client that receives no events could
    /// try to resume from a position that was trimmed from the replay log.
    private func sendCheckpointsIfDue() {
        guard
            sinceCheckpoint.events > rules.options.replayEventsMax / 4
                || sinceCheckpoint.bytes > ConnectionLimits.replayBytesMax / 4
        else { return }
        sinceCheckpoint = (0, 0)
        for reader in readers.values {
            reader.cursor.requestCheckpoint()
            advance(reader)
        }
    }

    /// Sends a closed connection its remaining events, regardless of credit, and ends its reply. The size of
    /// the replay log bounds the number of events.
    private func end(_ record: ConnectionRecord) {
        gracePeriods.cancel(record.id)
        guard let reader = detach(record.ordinal), let reason = record.disconnectReason else { return }
        if reader.isCaughtUp { reader.cursor.skip(through: lastDeliveredEvent) }
        while let value = reader.cursor.nextEvent(in: table) { reader.send(value, table) }
        reader.request.reply(.failure(reason.error))
    }

    /// Ends the replies of a caller's open connections, so that their clients must resume them (A232). A
    /// connection that the same turn has closed is skipped, because its client must receive the reason.
    private func interruptReaders(of caller: String) {
        let matching: [Reader] = readers.values.filter {
            $0.caller?.exact == caller.exact && table.openRecords[$0.id]?.ordinal == $0.ordinal
        }
        for reader in matching.sorted(by: { $0.ordinal < $1.ordinal }) {
            detach(reader.ordinal)?.request.reply(.failure(Self.needsAuthorization))
            startGrace(reader.id)
        }
    }

    func close(with error: ActorError) {
        for reader in exchange(&readers, with: [:]).values { reader.request.reply(.failure(error)) }
        presenceReaders = [:]
        partition = nil
    }

    // MARK: Signals

    /// Passes a client's signal to all other connections.
    func relay(_ call: ConnectionCall) throws(ActorError) {
        let name = call.input.name
        let rate = rules.options.signalsPerSecond
        guard rules.signals.contains(name) else {
            throw .signalUnknown(name, kind: address.kind.name, known: rules.signals)
        }
        guard let sender = table[call.key], sender.isUsable(with: call.claims) else {
            throw table.closureReason(for: call.key).error
        }
        let value = try ConnectionValue.signal(name, call.input.payload.bytes, from: sender)
        let nanoseconds = (partition?.shard.reading.monotonic ?? 0) &* 1_000
        guard rate > 0, signalRates.tryAcquire(sender.ordinal, rate: rate, now: nanoseconds) else {
            throw .tooManySignals(limit: rate)
        }
        send(signal: value, to: .all(except: sender.ordinal))
    }

    /// Sends a signal after all earlier events. A reader without flow-control credit misses the signal.
    private func send(signal value: Payload, to recipients: Recipients) {
        forEachReader(in: recipients) { reader in
            advance(reader)
            if reader.output.hasCredit { reader.send(value, table) }
        }
    }

    // MARK: Timer

    func scheduleTimer() {
        guard let partition else { return }
        var next = gracePeriods.nextDeadline.map { max($0, nextExpiry) }
        if feed.hasChanges, nextFlush > now {
            next = min(next ?? nextFlush, nextFlush)
        } else if feed.hasChanges, !isFlushPosted {
            // Flush in the next round, so that one batch covers all records of the same commit.
            isFlushPosted = true
            partition.shard.executor.postToNextRound { self.flushPresence() }
        }
        guard let next, next != .distantFuture, timerDeadline.map({ next < $0 }) ?? true else { return }
        timerDeadline = next
        partition.connections.schedule(address, at: next)
    }

    func timerFired() {
        timerDeadline = nil
        if nextExpiry <= now, let graceEnd = gracePeriods.nextDeadline, graceEnd <= now { requestExpiry() }
        scheduleTimer()
    }

    private func flushPresence() {
        isFlushPosted = false
        feed.flush(table, hasReaders: !presenceReaders.isEmpty)
        for reader in presenceReaders.values { advance(reader) }
        let pause = Self.flushDelayPerReader * presenceReaders.count
        nextFlush = pause < .milliseconds(2) ? now : now + pause
    }

    /// Asks the actor to close its expired connections. The request wakes the actor, or waits if it is busy.
    private func requestExpiry() {
        guard let partition else { return }
        nextExpiry = .distantFuture
        let shard = partition.shard
        let expire = ConnectionRequest(.expire)
        // Use token 0, which is never issued to a client, so that no client can abandon this request.
        let request = ShardRequest(
            token: RequestToken(rawValue: 0),
            request: ActorRequest(target: address, operation: .connection(expire)), partition: partition.id,
            deadline: nil
        ) { [self] result in shard.executor.post { self.handleExpiryResult(result) } }
        shard.executor.post { shard.handle(request) }
    }

    private func handleExpiryResult(_ result: Result<ActorReply, ActorError>) {
        nextExpiry = now
        if case .failure(let error) = result {
            if error.is(.actorNotFound) { partition?.connections.didDestroy(address, actor) }
            nextExpiry = now + .seconds(1)
        }
        scheduleTimer()
    }
}
