import ApusBase

/// A partition's unacknowledged outgoing messages (W60). It has no I/O, and `Outbox` drives it on the
/// partition's shard.
///
/// There is one stream of consecutively numbered messages for each destination partition and `MessageFlow`. A
/// message is stored in its turn's record, and sent once that record is committed (R17). Each stream has at
/// most one batch in flight, which is resent until it is acknowledged. A later record deletes the
/// acknowledged messages.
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

    private struct Entry: Sendable {
        var message: ActorMessage
        /// The log position of the record that stores the message.
        var position: LogPosition
    }

    private struct State: Sendable {
        /// The highest message number that the destination has acknowledged.
        var lastAcknowledged: UInt64 = 0
        /// The highest message number that has been deleted from storage.
        var lastTrimmed: UInt64 = 0
        /// The messages after `lastAcknowledged`, in order.
        var entries: [Entry] = []
        var bytes = 0
        var attempt: (number: UInt64, until: UInt64)?
        var failureCount: UInt64 = 0
        /// The earliest time of the next attempt, or 0 for no delay.
        var retryAt: UInt64 = 0

        var lastNumber: UInt64 { lastAcknowledged + UInt64(entries.count) }
        var lastPosition: LogPosition { entries.last?.position ?? .zero }

        mutating func fail(at now: UInt64) {
            attempt = nil
            failureCount = min(failureCount + 1, 16)
            retryAt = now + min(retryMicros.lowerBound << (failureCount - 1), retryMicros.upperBound)
        }
    }

    private var streams: [Stream: State] = [:]
    /// The streams with pending messages.
    private var pendingStreams: Set<Stream> = []
    private var nextAttempt: UInt64 = 1
    /// The number of acknowledged messages that are still stored.
    package private(set) var untrimmedCount: UInt64 = 0
    /// The streams whose acknowledged messages are still stored.
    private var untrimmedStreams: Set<Stream> = []

    package init() {}

    /// Whether all messages are acknowledged.
    package var isEmpty: Bool { pendingStreams.isEmpty }

    /// The number of unacknowledged messages.
    package var count: Int { pendingStreams.reduce(0) { $0 + (streams[$1]?.entries.count ?? 0) } }

    /// Loads a stored item. Items must be loaded in identifier order.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        let (stream, number) = try Self.readID(id)
        var state = streams.removeValue(forKey: stream) ?? State()
        if number == 0 {
            var reader = try ByteReader(versioned: value, "outbox watermark", newest: Self.version)
            state.lastAcknowledged = try reader.varint().validatedCounter("a message's number")
            try reader.finish()
            guard state.entries.isEmpty else { throw .invalid("a stream's watermark follows its messages") }
            state.lastTrimmed = state.lastAcknowledged
        } else {
            guard number == state.lastNumber + 1 else {
                throw .invalid("message \(number) of a stream follows message \(state.lastNumber)")
            }
            let message = try ActorMessage.decode(value)
            guard message.flow == stream.flow else {
                throw .invalid("a message is in the stream for the opposite direction")
            }
            state.entries.append(Entry(message: message, position: .zero))
            state.bytes += message.byteCount
            pendingStreams.insert(stream)
        }
        streams[stream] = state
    }

    /// Returns whether a stream has room for `count` more messages with a total size of `bytes`.
    package func hasRoom(
        for count: Int, _ bytes: Int, to destination: PartitionID, flow: MessageFlow = .request
    ) -> Bool {
        guard let state = streams[Stream(destination: destination, flow: flow)], !state.entries.isEmpty
        else { return count <= Self.countMax }
        return state.entries.count + count <= Self.countMax && state.bytes + bytes <= Self.bytesMax
    }

    /// Adds a message that will be stored in the record at `position`.
    /// - Returns: its number in its stream, and the operation to add to that record.
    package mutating func post(
        _ message: ActorMessage, to destination: PartitionID, at position: LogPosition
    ) -> (number: UInt64, operation: TurnOperation) {
        let stream = Stream(destination: destination, flow: message.flow)
        var state = streams.removeValue(forKey: stream) ?? State()
        assert(state.lastPosition <= position, "a stream's messages are in log order")
        state.entries.append(Entry(message: message, position: position))
        state.bytes += message.byteCount
        let number = state.lastNumber
        streams[stream] = state
        pendingStreams.insert(stream)
        return (number, .ofPartition(.put(.outbox, id: Self.id(stream, number), message.encoded())))
    }

    /// Removes the messages that were posted for the record at `position`, when that record is discarded.
    package mutating func withdraw(at position: LogPosition) {
        for stream in pendingStreams {
            guard var state = streams.removeValue(forKey: stream) else { continue }
            while state.entries.last?.position == position {
                state.bytes -= state.entries.removeLast().message.byteCount
            }
            if state.entries.isEmpty { pendingStreams.remove(stream) }
            streams[stream] = state
        }
    }

    /// Returns the batches to send now: the committed messages of each stream that has no batch in flight.
    package mutating func takeBatches(
        from source: PartitionID, committed: LogPosition, now: UInt64
    ) -> [OutgoingBatch] {
        var shipments: [OutgoingBatch] = []
        for stream in pendingStreams.sorted() {
            guard var state = streams[stream] else { continue }
            if let attempt = state.attempt {
                guard attempt.until <= now else { continue }
                // The attempt timed out, so resend the batch. The destination ignores any messages that it
                // has already applied.
                state.attempt = nil
            } else if state.retryAt > now {
                continue
            }
            state.retryAt = 0
            var messages: [ActorMessage] = []
            var bytes = 0
            for entry in state.entries {
                guard entry.position <= committed, messages.count < MessageBatch.messagesMax,
                    bytes < MessageBatch.targetByteCount
                else { break }
                messages.append(entry.message)
                bytes += entry.message.byteCount
            }
            if !messages.isEmpty {
                assert(state.attempt == nil, "a stream has at most one batch in flight")
                state.attempt = (nextAttempt, now + Self.resendTimeoutMicros)
                let batch = MessageBatch(
                    source: source, destination: stream.destination, flow: stream.flow,
                    acknowledged: state.lastAcknowledged, first: state.lastAcknowledged + 1,
                    messages: messages)
                shipments.append(OutgoingBatch(batch: batch, attempt: nextAttempt))
                nextAttempt += 1
            }
            streams[stream] = state
        }
        return shipments
    }

    /// Handles the destination's response to a batch.
    /// - Returns: The number of messages that the destination acknowledged beyond the last message in this
    ///   outbox. It is nonzero only if a forced promotion lost committed records.
    package mutating func handleResult(
        _ result: BatchResult, of stream: Stream, attempt: UInt64, now: UInt64
    ) -> UInt64 {
        guard var state = streams[stream] else { return 0 }
        defer {
            streams[stream] = state
            if state.entries.isEmpty { pendingStreams.remove(stream) }
        }
        let isCurrent = state.attempt?.number == attempt
        guard case .received(let through, let isHeld) = result else {
            if isCurrent { state.fail(at: now) }
            return 0
        }
        let lost = through > state.lastNumber ? through - state.lastNumber : 0
        // Remove the acknowledged messages even if the response belongs to an earlier attempt.
        if through > state.lastAcknowledged {
            let arrived = Int(min(UInt64(state.entries.count), through - state.lastAcknowledged))
            for entry in state.entries.prefix(arrived) { state.bytes -= entry.message.byteCount }
            state.entries.removeFirst(arrived)
            assert(!state.entries.isEmpty || state.bytes == 0, "an empty stream uses no capacity")
            untrimmedCount += through - state.lastAcknowledged
            untrimmedStreams.insert(stream)
            state.lastAcknowledged = through
            state.failureCount = 0
        }
        if isCurrent {
            state.attempt = nil
            state.retryAt = 0
            if isHeld { state.fail(at: now) }
        }
        return lost
    }

    /// Clears the backoff and any attempt in flight for `destination`, so that the next `takeBatches` resends
    /// its messages. Called when the destination becomes available again.
    package mutating func retry(to destination: PartitionID) {
        for flow in MessageFlow.allCases {
            let stream = Stream(destination: destination, flow: flow)
            guard var state = streams[stream] else { continue }
            (state.attempt, state.failureCount, state.retryAt) = (nil, 0, 0)
            streams[stream] = state
        }
    }

    /// The next timeout or retry time, at which `takeBatches` must be called.
    package var nextDue: UInt64? {
        pendingStreams.lazy.compactMap { [streams] stream in
            streams[stream].flatMap { $0.attempt?.until ?? ($0.retryAt > 0 ? $0.retryAt : nil) }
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
        for (stream, state) in streams {
            let untrimmed = state.lastAcknowledged - state.lastTrimmed
            expectedUntrimmed += untrimmed
            assert(untrimmedStreams.contains(stream) == (untrimmed > 0), "acknowledged messages get deleted")
            assert(pendingStreams.contains(stream) == !state.entries.isEmpty, "pending messages get sent")
            let bytes = state.entries.reduce(0) { $0 + $1.message.byteCount }
            assert(state.bytes == bytes, "a stream's size is that of its pending messages")
        }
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
