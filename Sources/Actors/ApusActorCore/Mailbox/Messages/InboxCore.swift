import ApusBase

/// Tracks the last message that a partition has applied from each incoming stream, so that each is applied
/// exactly once (W60). It has no I/O, and `Inbox` drives it on the partition's shard.
package struct InboxCore: Sendable {
    /// The decision on an incoming batch.
    package enum BatchDecision: Hashable, Sendable {
        /// Apply the messages from this index on.
        case perform(from: Int)
        /// Skip the batch, because all its messages were already applied or earlier messages are missing.
        case nothing
    }

    package static let version: UInt8 = 1

    private struct Stream: Hashable {
        var source: PartitionID
        var flow: MessageFlow
    }

    private struct Position {
        var last: UInt64
        /// The value of `last` before the latest message, for `markUnapplied`.
        var previous: UInt64
    }

    private var positions: [Stream: Position] = [:]

    package init() {}

    /// Loads a stored item.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        let (flow, source) = try MessageFlow.readID(id)
        var reader = try ByteReader(versioned: value, "inbox watermark", newest: Self.version)
        let number = try reader.varint().validatedCounter("a message's number")
        try reader.finish()
        positions[Stream(source: source, flow: flow)] = Position(last: number, previous: number)
    }

    /// Returns the number of the last applied message of a stream.
    package func lastApplied(from source: PartitionID, _ flow: MessageFlow) -> UInt64 {
        positions[Stream(source: source, flow: flow)]?.last ?? 0
    }

    package func decision(for batch: MessageBatch) -> BatchDecision {
        // Also skip messages that the source considers acknowledged, because it has deleted them. This
        // matters only if a forced promotion lost this partition's committed records.
        let done = max(lastApplied(from: batch.source, batch.flow), batch.lastAcknowledged)
        guard batch.lastNumber > done else { return .nothing }
        if batch.firstNumber <= done + 1 { return .perform(from: Int(done + 1 - batch.firstNumber)) }
        let beginsEra = MessageEra.isSuccessor(batch.firstNumber, of: batch.lastAcknowledged)
        return beginsEra ? .perform(from: 0) : .nothing
    }

    /// Returns the number of messages that this partition acknowledged but no longer has a record of, because
    /// of data loss.
    package func lostCount(before batch: MessageBatch) -> UInt64 {
        let done = lastApplied(from: batch.source, batch.flow)
        return MessageEra.distance(from: done, to: batch.lastAcknowledged)
    }

    /// Returns the number of applied messages that the source has no record of, because of data loss.
    package func countLostBySource(before batch: MessageBatch) -> UInt64 {
        let done = lastApplied(from: batch.source, batch.flow)
        guard MessageEra(ofNumber: done) < MessageEra(ofNumber: batch.firstNumber) else { return 0 }
        return MessageEra.distance(from: batch.lastAcknowledged, to: done)
    }

    /// Marks a message as applied.
    /// - Returns: the operation to store in the same record as the message's effect.
    package mutating func markApplied(
        _ number: UInt64, from source: PartitionID, _ flow: MessageFlow
    ) -> TurnOperation {
        let previous = lastApplied(from: source, flow)
        assert(number >= previous, "messages are applied in order (W60)")
        if number > previous {
            positions[Stream(source: source, flow: flow)] = Position(last: number, previous: previous)
        }
        var writer = ByteWriter(version: Self.version, capacity: 12)
        writer.varint(number)
        return .ofPartition(.put(.inbox, id: MessageFlow.id(flow, source), writer.bytes))
    }

    /// Reverts `markApplied` after the message's record was rejected, so that the message is applied again.
    package mutating func markUnapplied(_ number: UInt64, from source: PartitionID, _ flow: MessageFlow) {
        assert(number >= lastApplied(from: source, flow), "only the latest message is reverted (W60)")
        let stream = Stream(source: source, flow: flow)
        guard let position = positions[stream], position.last == number else { return }
        positions[stream]?.last = position.previous
    }
}
