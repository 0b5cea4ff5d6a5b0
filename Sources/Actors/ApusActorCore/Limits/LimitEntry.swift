import ApusBase
import ApusProtocol

/// A workflow step that holds or waits for a slot of a limit. It is stored in the partition that manages the
/// limit's key.
package struct LimitEntry: Hashable, Sendable {
    /// Identifies a request by the source partition and sequence number of its `acquire` message.
    package struct ID: Hashable, Sendable {
        package var source: PartitionID
        package var number: UInt64

        package init(source: PartitionID, number: UInt64) {
            self.source = source
            self.number = number
        }

        /// The suffix of the step's item identifier: both values in big-endian order.
        var bytes: [UInt8] {
            TurnOperation.itemID(UInt64(source.rawValue)).suffix(4) + TurnOperation.itemID(number)
        }
    }

    package var id: ID
    package var actor: ActorID
    package var address: ActorAddress
    package var step: String
    package var cost: UInt64
    /// When the step was queued or, for a holder, when it was granted its slot, in microseconds since 1970.
    package var enteredAt: UInt64
    /// A number that increases with each arrival at this limit, used to restore the queue order.
    package internal(set) var sequence: UInt64 = 0
    package internal(set) var isHolder = false

    /// The limit that the step declared, or nil if the step arrived before format version 4.
    package var demand: LimitDemand?
    /// The position of this step's group in the round-robin order. Only the first waiting step of a group
    /// stores it. If nil, `sequence` is used.
    var groupPosition: UInt64?

    /// The `Lease.secret` of a remote step.
    package var secret: String?
    /// The worker that has started a remote step.
    var worker: String?

    var group: LimitDemand.Group { demand?.group ?? LimitDemand.Group() }
    /// The reply that grants or confirms a holder's slot.
    package var grantReply: [UInt8] {
        guard let secret else { return LimitMessage.grantReply }
        return LimitMessage.jobReply(secret: secret, isStarted: worker != nil)
    }
    var isReserving: Bool { demand?.isReserving == true }

    package init(_ id: ID, actor: ActorID, address: ActorAddress, step: String, cost: UInt64, since: UInt64) {
        self.id = id
        self.actor = actor
        self.address = address
        self.step = step
        self.cost = cost
        self.enteredAt = since
    }

    /// Returns the step's cost for each of `rates`. The cost is 1 for a rate that this step did not declare.
    func costs(for rates: [LimitRule.Rate]) -> [UInt64] {
        guard let demand else {
            // Before format version 4, a step had a cost for only one rate.
            return rates.indices.map { $0 == 0 ? cost : LimitDemand.defaultCost }
        }
        return demand.rule.indices(matching: rates).map { declaredIndex in
            guard let declaredIndex else { return LimitDemand.defaultCost }
            return demand.costs[declaredIndex]
        }
    }

    /// The encoding versions, by the feature that each adds.
    private enum Version {
        static let oneCost: UInt8 = 1
        static let demands: UInt8 = 2
        static let jobs: UInt8 = 3
    }

    /// The oldest encoding that can represent the entry, so that older nodes can read it during an upgrade.
    private var encodingVersion: UInt8 {
        guard demand != nil else { return Version.oneCost }
        return secret == nil ? Version.demands : Version.jobs
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: encodingVersion, capacity: 64)
        writer.bool(isHolder)
        writer.varint(sequence)
        writer.varint(UInt64(id.source.rawValue))
        writer.varint(id.number)
        writer.varint(actor.rawValue)
        writer.address(address)
        writer.string(step)
        writer.varint(cost)
        writer.varint(enteredAt)
        // The encoding version tells the decoder which of these parts follow.
        if let demand {
            demand.write(to: &writer)
            writer.optional(groupPosition) { $0.varint($1) }
            if let secret {
                writer.string(secret)
                writer.optional(worker) { $0.string($1) }
            }
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> LimitEntry {
        var reader = ByteReader(bytes)
        let version = try reader.expect(version: Version.jobs, of: "limit entry")
        let isHolder = try reader.bool()
        let sequence = try reader.varint().validatedCounter("a limit's sequence")
        let source = PartitionID(try reader.count("a partition", limit: Int(UInt32.max)))
        var entry = LimitEntry(
            ID(source: source, number: try reader.varint()), actor: ActorID(rawValue: try reader.varint()),
            address: try reader.address(), step: try reader.string(), cost: try LimitRule.readCount(&reader),
            since: try reader.varint().validatedCounter("a time"))
        entry.isHolder = isHolder
        entry.sequence = sequence
        if version >= Version.demands {
            entry.demand = try LimitDemand(from: &reader)
            entry.groupPosition = try reader.optional { reader throws(WireError) in
                try reader.varint().validatedCounter("a limit's sequence")
            }
        }
        if version >= Version.jobs {
            entry.secret = try reader.string()
            entry.worker = try reader.optional { reader throws(WireError) in try reader.string() }
        }
        try reader.finish()
        return entry
    }
}
