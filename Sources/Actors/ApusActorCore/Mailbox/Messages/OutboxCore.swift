import ApusBase

/// A partition's unacknowledged outgoing messages (W60). It has no I/O, and `Outbox` drives it on the
/// partition's shard.
///
/// There is one stream of numbered messages for each destination partition and `MessageFlow`. A
/// message is stored in its turn's record, and sent once that record is committed (R17). Each stream has at
/// most one batch in flight, which is resent until it is acknowledged. A later record deletes the
/// acknowledged messages.
///
/// The messages and answers of one `MessageRoute` keep their order (W62). An answer joins the request stream
/// while that has earlier messages of its route, and is sent only after the route's earlier answers have been
/// acknowledged. The answer stream never waits for another stream, so these waits form no cycle.
///
/// A message that does not fit in the `OutboxBudget` is dropped from memory, and later read in a page.
package struct OutboxCore: Sendable {
    package struct Stream: Hashable, Comparable, Sendable {
        package var destination: PartitionID
        package var flow: MessageFlow

        package static func < (a: Self, b: Self) -> Bool { (a.flow, a.destination) < (b.flow, b.destination) }
    }

    /// A batch to send. Report its result with the same attempt number.
    package struct OutgoingBatch: Sendable {
        package var batch: MessageBatch
        package var attempt: UInt64
        package var stream: Stream { Stream(destination: batch.destination, flow: batch.flow) }
    }

    package static let version: UInt8 = 1
    /// The maximum number of pending messages in a stream. Responses are never rejected, because a request is
    /// accepted only if there is room for its response.
    package static let countMax = 4_096
    package static let bytesMax = 8 << 20
    /// The timeout after which a batch is resent, in microseconds.
    package static let resendTimeoutMicros: UInt64 = 10_000_000
    /// The range of the retry delay, in microseconds. The delay doubles with each failure.
    package static let retryMicros: ClosedRange<UInt64> = 20_000...5_000_000

    /// The stored messages to read for a stream's next batch.
    package struct Page: Sendable {
        package var stream: Stream
        package var firstID: [UInt8]
        package var lastID: [UInt8]
        /// The state store has all messages of the page once it has applied this position.
        package var position: LogPosition
    }

    private var streams: [Stream: OutboxStream] = [:]
    /// The streams with pending messages.
    private var pendingStreams: Set<Stream> = []
    private var nextAttempt: UInt64 = 1
    /// The number of acknowledged messages that are still stored.
    package private(set) var untrimmedCount: UInt64 = 0
    /// The streams whose acknowledged messages are still stored.
    private var untrimmedStreams: Set<Stream> = []
    /// The number of messages that are not in memory.
    private var pagedCount: Int = 0
    package private(set) var usage: OutboxBudget.Usage = OutboxBudget.Usage()
    /// The era of the partition's epoch 1.
    package private(set) var firstEra: MessageEra = .zero

    package init() {}

    /// Whether all messages are acknowledged.
    package var isEmpty: Bool { pendingStreams.isEmpty }

    /// The number of unacknowledged messages.
    package var count: Int { pendingStreams.reduce(0) { $0 + (streams[$1]?.count ?? 0) } }

    /// The number of the last message of each stream that has stored messages, acknowledged or not.
    package var lastStoredNumbers: [Stream: UInt64] {
        pendingStreams.union(untrimmedStreams).reduce(into: [:]) { $0[$1] = streams[$1]?.lastNumber }
    }

    /// Returns whether a stream still stores a message whose number is at most `number`.
    package func stores(through number: UInt64, of stream: Stream) -> Bool {
        guard let state = streams[stream] else { return false }
        return state.lastTrimmed < min(number, state.lastNumber)
    }

    /// Changes a stream, and updates the totals.
    private mutating func update<Value>(_ stream: Stream, _ body: (inout OutboxStream) -> Value) -> Value {
        var state = streams.removeValue(forKey: stream) ?? OutboxStream()
        let oldUsage = state.usage
        let wasEmpty = state.isEmpty
        pagedCount -= state.pagedCount
        untrimmedCount -= state.untrimmedCount
        let value = body(&state)
        untrimmedCount += state.untrimmedCount
        if state.untrimmedCount > 0 { untrimmedStreams.insert(stream) }
        pagedCount += state.pagedCount
        usage.replace(oldUsage, with: state.usage)
        if wasEmpty, !state.isEmpty { pendingStreams.insert(stream) }
        if !wasEmpty, state.isEmpty { pendingStreams.remove(stream) }
        streams[stream] = state
        return value
    }

    /// Registers a stored item, without keeping its message. Items must be loaded in identifier order.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        guard id != MessageEra.itemID else {
            firstEra = try MessageEra.decode(value)
            return
        }
        let (stream, number) = try Self.readID(id)
        guard number > 0 else {
            var reader = try ByteReader(versioned: value, "outbox watermark", newest: Self.version)
            let acknowledged = try reader.varint().validatedCounter("a message's number")
            try reader.finish()
            guard !pendingStreams.contains(stream) else {
                throw .invalid("a stream's watermark follows its messages")
            }
            update(stream) { state in
                state.lastAcknowledged = acknowledged
                state.lastTrimmed = acknowledged
            }
            return
        }
        let previous = streams[stream]?.lastNumber ?? 0
        guard MessageEra.isSuccessor(number, of: previous) else {
            throw .invalid("message \(number) of a stream follows message \(previous)")
        }
        let message = try Self.decode(value, in: stream)
        update(stream) { state in
            state.append(message, number: number, at: .zero)
            state.evict()
        }
    }

    private static func decode(_ value: [UInt8], in stream: Stream) throws(WireError) -> ActorMessage {
        let message = try ActorMessage.decode(value)
        guard message.flow == stream.flow else {
            throw .invalid("a message is in the stream for the opposite direction")
        }
        return message
    }

    /// Returns whether a stream has room for `count` more messages with a total size of `bytes`.
    package func hasRoom(
        for count: Int, _ bytes: Int, to destination: PartitionID, flow: MessageFlow = .request
    ) -> Bool {
        guard let state = streams[Stream(destination: destination, flow: flow)], !state.isEmpty
        else { return count <= Self.countMax }
        return state.count + count <= Self.countMax && state.bytes + bytes <= Self.bytesMax
    }

    /// Returns whether a destination has acknowledged the message with a number.
    package func isAcknowledged(_ number: UInt64, by destination: PartitionID, flow: MessageFlow) -> Bool {
        guard let state = streams[Stream(destination: destination, flow: flow)] else { return false }
        return state.lastAcknowledged >= number
    }

    /// Returns a number in the request stream whose acknowledgement covers all messages on a route, or nil if
    /// none is pending.
    package func lastPendingNumber(on route: MessageRoute, to destination: PartitionID) -> UInt64? {
        streams[Stream(destination: destination, flow: .request)]?.lastPendingNumber(on: route)
    }

    /// Returns how many messages the next batch of a stream may have. It ends before an answer that would
    /// overtake one in the answer stream.
    private func sendableCount(of stream: Stream) -> Int {
        guard let state = streams[stream] else { return 0 }
        let numbers: Range<UInt64> = state.batchNumbers
        guard !state.followingAnswers.isEmpty,
            let answers = streams[Stream(destination: stream.destination, flow: .answer)]
        else { return numbers.count }
        for (number, route) in state.followingAnswers {
            guard numbers.contains(number) else { break }
            if answers.lastPendingNumber(on: route) != nil { return Int(number - numbers.lowerBound) }
        }
        return numbers.count
    }

    /// Adds a message that will be stored in the record at `position`.
    /// - Parameter fitsInMemory: If false, the message and the earlier ones of its stream are paged.
    /// - Returns: its number in its stream, and the operation to add to that record.
    package mutating func post(
        _ message: ActorMessage, to destination: PartitionID, at position: LogPosition,
        era: MessageEra = .zero, fitsInMemory: Bool = true
    ) -> (number: UInt64, operation: TurnOperation) {
        let stream = Stream(destination: destination, flow: message.flow)
        let number = update(stream) { state in
            state.append(message, number: era.number(after: state.lastNumber), at: position)
            if !fitsInMemory { state.evict() }
            return state.lastNumber
        }
        return (number, .ofPartition(.put(.outbox, id: Self.id(stream, number), message.encoded())))
    }

    /// Removes the messages that were posted for the record at `position`, when that record is discarded.
    package mutating func withdraw(at position: LogPosition) {
        for stream in pendingStreams { update(stream) { $0.withdraw(at: position) } }
    }

    /// Drops a stream's messages from memory if its last batch has failed.
    package mutating func evictIfFailing(_ stream: Stream) {
        update(stream) { state in if state.failureCount > 0 { state.evict() } }
    }

    /// Returns the batches to send now: the committed messages of each stream that has no batch in flight.
    /// Streams whose next message is paged are listed in `streamsNeedingPages` instead.
    package mutating func takeBatches(
        from source: PartitionID, committed: LogPosition, now: UInt64
    ) -> [OutgoingBatch] {
        var shipments: [OutgoingBatch] = []
        for stream in pendingStreams.sorted() {
            guard let due = streams[stream].map({ $0.attempt?.deadline ?? $0.retryAt }), due <= now else {
                continue
            }
            let countMax: Int = sendableCount(of: stream)
            let messages = update(stream) { state in
                // Resend a batch that has timed out. The destination ignores any messages that it has
                // already applied.
                if state.attempt != nil { state.failureCount = max(state.failureCount, 1) }
                state.attempt = nil
                state.retryAt = 0
                return state.recentBatch(committed: committed, countMax: countMax)
            }
            guard !messages.isEmpty else { continue }
            shipments.append(beginAttempt(messages, of: stream, from: source, pageBytes: 0, now: now))
        }
        return shipments
    }

    private mutating func beginAttempt(
        _ messages: [ActorMessage], of stream: Stream, from source: PartitionID, pageBytes: Int, now: UInt64
    ) -> OutgoingBatch {
        let attempt = OutboxStream.Attempt(
            number: nextAttempt, deadline: now + Self.resendTimeoutMicros, pageBytes: pageBytes)
        nextAttempt += 1
        let (acknowledged, first) = update(stream) { state in
            assert(state.attempt == nil, "a stream has at most one batch in flight")
            state.attempt = attempt
            return (state.lastAcknowledged, state.batchNumbers.lowerBound)
        }
        let batch = MessageBatch(
            source: source, destination: stream.destination, flow: stream.flow, acknowledged: acknowledged,
            first: first, messages: messages)
        return OutgoingBatch(batch: batch, attempt: attempt.number)
    }

    // MARK: Pages

    /// The streams whose next batch is due, and must be read from the state store.
    package var streamsNeedingPages: [Stream] {
        guard pagedCount > 0 else { return [] }
        return pendingStreams.filter { streams[$0]?.needsPage == true && sendableCount(of: $0) > 0 }.sorted()
    }

    /// Returns the next page of a stream, or nil if the stream does not need one now.
    package func page(of stream: Stream, bytesMax: Int) -> Page? {
        guard let state = streams[stream], state.needsPage else { return nil }
        let count: Int = min(state.pageCount(bytesMax: bytesMax), sendableCount(of: stream))
        guard count > 0 else { return nil }
        let numbers = state.batchNumbers.prefix(count)
        return Page(
            stream: stream, firstID: Self.id(stream, numbers.lowerBound),
            lastID: Self.id(stream, numbers.upperBound - 1), position: state.lastRecord.position)
    }

    /// Returns the batch for the first items of a page. The state store has only committed records, so the
    /// items may be sent (R17).
    package mutating func takeBatch(
        of page: Page, items: [(id: [UInt8], value: [UInt8])], from source: PartitionID, now: UInt64
    ) throws(WireError) -> OutgoingBatch {
        guard !items.isEmpty else { throw .invalid("a stored message is missing") }
        let first = streams[page.stream]?.batchNumbers.lowerBound ?? 0
        var messages: [ActorMessage] = []
        for (id, value) in items {
            let number = first + UInt64(messages.count)
            guard id == Self.id(page.stream, number) else {
                throw .invalid("message \(number) of a stream is missing")
            }
            messages.append(try Self.decode(value, in: page.stream))
        }
        let bytes = messages.reduce(0) { $0 + $1.byteCount }
        return beginAttempt(messages, of: page.stream, from: source, pageBytes: bytes, now: now)
    }

    /// Delays a stream whose page could not be read.
    package mutating func postpone(_ page: Page, now: UInt64) { update(page.stream) { $0.fail(at: now) } }

    // MARK: Results

    /// Handles the destination's response to a batch.
    /// - Returns: The number of messages that the destination acknowledged beyond the last message in this
    ///   outbox. It is nonzero only if a forced promotion lost committed records.
    package mutating func handleResult(
        _ result: BatchResult, of stream: Stream, attempt: UInt64, now: UInt64
    ) -> UInt64 {
        guard let known = streams[stream].map({ ($0.lastAcknowledged, $0.lastNumber) }) else { return 0 }
        let (acknowledged, lastNumber) = known
        guard case .received(let through, let isHeld) = result else {
            update(stream) { state in if state.attempt?.number == attempt { state.fail(at: now) } }
            return 0
        }
        update(stream) { state in
            // Remove the acknowledged messages even if the response belongs to an earlier attempt.
            if through > acknowledged { state.acknowledge(through: through) }
            // The timeout of an empty stream is never checked, so its attempt must end now.
            guard state.attempt?.number == attempt || state.isEmpty else { return }
            state.attempt = nil
            state.retryAt = 0
            if isHeld { state.fail(at: now) }
        }
        return MessageEra.distance(from: lastNumber, to: through)
    }

    /// Clears the backoff and any attempt in flight for `destination`, so that the next `takeBatches` resends
    /// its messages. Called when the destination becomes available again.
    package mutating func retry(to destination: PartitionID) {
        for flow in MessageFlow.allCases {
            let stream = Stream(destination: destination, flow: flow)
            guard streams[stream] != nil else { continue }
            update(stream) { state in
                state.attempt = nil
                state.failureCount = 0
                state.retryAt = 0
            }
        }
    }

    /// The next timeout or retry time, at which `takeBatches` must be called.
    package var nextDue: UInt64? {
        pendingStreams.lazy.compactMap { [streams] stream in
            streams[stream].flatMap { $0.attempt?.deadline ?? ($0.retryAt > 0 ? $0.retryAt : nil) }
        }.min()
    }

    /// Returns the operations that delete acknowledged messages. Add them to the next record.
    package mutating func trim() -> [TurnOperation] {
        guard untrimmedCount > 0 else { return [] }
        untrimmedCount = 0
        var operations: [TurnOperation] = []
        for stream in untrimmedStreams.sorted() {
            guard let state = streams[stream] else { continue }
            assert(state.lastTrimmed < state.lastAcknowledged, "only acknowledged messages are deleted")
            var line = ByteWriter(version: Self.version, capacity: 12)
            line.varint(state.lastAcknowledged)
            operations.append(
                .ofPartition(
                    .deleteRange(
                        .outbox, from: Self.id(stream, state.lastTrimmed + 1),
                        through: Self.id(stream, state.lastAcknowledged))))
            operations.append(.ofPartition(.put(.outbox, id: Self.id(stream, 0), line.bytes)))
            streams[stream]?.lastTrimmed = state.lastAcknowledged
        }
        untrimmedStreams.removeAll()
        return operations
    }

    /// Checks the counters and indexes against the messages. It visits them all, so only tests call it.
    package func assertInvariants() {
        var expectedUntrimmed: UInt64 = 0
        var expectedUsage = OutboxBudget.Usage()
        for (stream, state) in streams {
            let untrimmed = state.untrimmedCount
            expectedUntrimmed += untrimmed
            assert(untrimmedStreams.contains(stream) == (untrimmed > 0), "acknowledged messages get deleted")
            assert(pendingStreams.contains(stream) == !state.isEmpty, "pending messages get sent")
            state.assertInvariants()
            expectedUsage.replace(OutboxBudget.Usage(), with: state.usage)
        }
        assert(usage == expectedUsage, "all messages in memory are counted")
        assert(pagedCount == streams.values.reduce(0) { $0 + $1.pagedCount }, "paged messages get read")
        assert(untrimmedCount == expectedUntrimmed, "each acknowledged message is counted until its deletion")
    }

    /// Returns the storage ID of message `number` in a stream. Number 0 is reserved for the stream's last
    /// acknowledged number.
    private static func id(_ stream: Stream, _ number: UInt64) -> [UInt8] {
        MessageFlow.id(stream.flow, stream.destination) + TurnOperation.itemID(number)
    }

    private static func readID(_ id: [UInt8]) throws(WireError) -> (Stream, number: UInt64) {
        guard id.count == 13 else { throw .invalid("a message position must be 13 bytes, not \(id.count)") }
        let (flow, destination) = try MessageFlow.readID(Array(id[..<5]))
        let number = try TurnOperation.itemNumber(Array(id[5...])).validatedCounter("a message's number")
        return (Stream(destination: destination, flow: flow), number)
    }
}

extension MessageFlow {
    /// Returns a message stream's storage ID: the `MessageFlow` byte followed by the other partition's
    /// big-endian ID.
    static func id(_ flow: MessageFlow, _ partition: PartitionID) -> [UInt8] {
        [flow.rawValue] + withUnsafeBytes(of: partition.rawValue.bigEndian) { Array($0) }
    }

    static func readID(_ id: [UInt8]) throws(WireError) -> (MessageFlow, PartitionID) {
        guard id.count == 5 else { throw .invalid("a stream ID must be 5 bytes, not \(id.count)") }
        var reader = ByteReader(id)
        let flow = try MessageFlow.read(&reader)
        return (flow, PartitionID(rawValue: (try reader.fixed(UInt32.self)).byteSwapped))
    }
}
