import ApusBase

/// A step's request to start an attempt, as the step's own partition stores it.
package struct ClaimRecord: Hashable, Sendable {
    package enum Stage: UInt8, Sendable {
        /// The step is in the queue of its limit.
        case waiting = 1
        /// The step has its slot or needs none, and starts when its node has capacity.
        case ready
        /// A running attempt holds the slot, at most until the partition's epoch changes.
        case running
    }

    /// A slot that the step was granted before it requested the limit `limitKey`.
    package struct Slot: Hashable, Sendable {
        package let key: String
        package let number: UInt64
    }

    package var stage: Stage
    package var actor: ActorID
    package var address: ActorAddress
    /// The step's path, by which a replay finds the claim.
    package var step: String
    /// The limit's key, or nil if the step waits only for node capacity.
    package var limitKey: String?
    /// The number of the `acquire` message in the stream to the limit's partition.
    package var number: UInt64
    /// The slots that a step with several limits has acquired so far. Requires format version 4.
    package private(set) var heldSlots: [Slot] = []
    /// The limits that the step requests after `limitKey` is granted. Requires format version 4.
    package var remainingLimits: [LimitRequest] = []

    /// The keys of all limits in the order of acquisition; empty if the step waits only for node capacity.
    package var keys: [String] {
        limitKey.map { heldSlots.map(\.key) + [$0] + remainingLimits.map(\.key) } ?? []
    }

    package init(
        _ stage: Stage, actor: ActorID, address: ActorAddress, step: String, limit: String?,
        number: UInt64 = 0
    ) {
        (self.stage, self.actor, self.address) = (stage, actor, address)
        (self.step, self.limitKey, self.number) = (step, limit, number)
    }

    /// Keeps the granted slot, and returns the demand to send to the next limit.
    package mutating func advanceToNextLimit() -> LimitDemand? {
        guard let granted = limitKey, !remainingLimits.isEmpty else { return nil }
        heldSlots.append(Slot(key: granted, number: number))
        limitKey = remainingLimits[0].key
        return remainingLimits.removeFirst().demand
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 64)
        let hasSeveralLimits = !heldSlots.isEmpty || !remainingLimits.isEmpty
        writer.byte(hasSeveralLimits ? 2 : 1)
        writer.byte(stage.rawValue)
        writer.varint(actor.rawValue)
        writer.address(address)
        writer.string(step)
        writer.optional(limitKey) { $0.string($1) }
        writer.varint(number)
        guard hasSeveralLimits else { return writer.bytes }
        writer.varint(heldSlots.count)
        for slot in heldSlots {
            writer.string(slot.key)
            writer.varint(slot.number)
        }
        writer.varint(remainingLimits.count)
        for request in remainingLimits {
            writer.string(request.key)
            request.demand.write(to: &writer)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ClaimRecord {
        var reader = ByteReader(bytes)
        let version = try reader.expect(version: 2, of: "step claim")
        let raw = try reader.byte()
        guard let stage = Stage(rawValue: raw) else {
            throw .unknown(what: "claim stage", value: UInt64(raw))
        }
        var record = ClaimRecord(
            stage, actor: ActorID(rawValue: try reader.varint()), address: try reader.address(),
            step: try reader.string(),
            limit: try reader.optional { reader throws(WireError) in try reader.string() },
            number: try reader.varint())
        if version > 1 {
            for _ in 0..<(try reader.count("held limits", limit: LimitRequest.countMax)) {
                record.heldSlots.append(Slot(key: try reader.string(), number: try reader.varint()))
            }
            for _ in 0..<(try reader.count("remaining limits", limit: LimitRequest.countMax)) {
                record.remainingLimits.append(
                    LimitRequest(key: try reader.string(), demand: try LimitDemand(from: &reader)))
            }
        }
        try reader.finish()
        return record
    }
}
