import ApusBase

/// Identifies the node and cluster that own a data directory (R11, R12, R15).
package struct StoreIdentity: Hashable, Sendable {
    /// Determines how incarnation numbers are assigned.
    package enum Role: Hashable, Sendable {
        /// A single node, which increments its incarnation each time it opens the directory.
        case alone
        /// A cluster member. Its incarnation is 0 until the control plane issues one.
        case member
    }

    package var role: Role
    package var cluster: ClusterID
    package var node: NodeID
    package var store: StoreID
    /// The number of times that the node has started. It is synced to disk before use.
    package var incarnation: Incarnation
    package var ring: HashRing
    /// The data directory's format version, or nil if the version is below 3. A release cannot open a
    /// directory whose version is newer than it supports.
    package var markedVersion: FormatVersion?

    package init(
        _ role: Role = .alone, cluster: ClusterID, node: NodeID, store: StoreID, incarnation: Incarnation,
        ring: HashRing
    ) {
        self.role = role
        self.cluster = cluster
        self.node = node
        self.store = store
        self.incarnation = incarnation
        self.ring = ring
    }
}

/// The end of a partition's log.
package struct LogEnd: Hashable, Sendable {
    package var epoch: Epoch
    package var position: LogPosition
    /// The hash of the last record.
    package var hash: UInt64
    /// The timestamp of the last record, in microseconds since 1970.
    package var time: UInt64

    package init(epoch: Epoch, position: LogPosition, hash: UInt64, time: UInt64) {
        self.epoch = epoch
        self.position = position
        self.hash = hash
        self.time = time
    }

    /// The end of a log without records.
    package static let empty = LogEnd(epoch: Epoch(rawValue: 0), position: .zero, hash: 0, time: 0)
}

/// An encoded, hashed record, ready for the journal.
package struct SealedRecord: Sendable {
    package var partition: PartitionID
    package var position: LogPosition
    /// The record's hash, which the next record stores as `previousHash`.
    package var hash: UInt64
    /// The result of `JournalRecord.encoded()`.
    package var bytes: [UInt8]

    package init(partition: PartitionID, position: LogPosition, hash: UInt64, bytes: [UInt8]) {
        self.partition = partition
        self.position = position
        self.hash = hash
        self.bytes = bytes
    }
}

/// The position up to which a partition's log is durable, committed or applied, depending on the context.
package struct DurableMark: Hashable, Sendable {
    package var partition: PartitionID
    package var position: LogPosition

    package init(partition: PartitionID, position: LogPosition) {
        self.partition = partition
        self.position = position
    }
}

/// The result of one group commit.
package struct GroupCommit: Hashable, Sendable {
    /// The new end of each partition's log that the commit appended to or truncated.
    package var marks: [DurableMark]
    /// The number of the last batch from `append(_:batch:)` whose writes are all durable, or zero if there is
    /// none.
    package var batch: UInt64
}

/// An actor's row in the state store.
package struct StoredActor: Hashable, Sendable {
    package var id: ActorID
    package var address: ActorAddress
    /// The creation time, in microseconds since 1970.
    package var createdAt: UInt64
    package var state: [UInt8]?
    package var run: [UInt8]?
    package var input: [UInt8]?
    /// The next wake time, in microseconds since 1970. Nil means never, and 0 means immediately.
    package var wakeAt: UInt64?
    /// The number and total size of the stored incremental edits that `state` includes.
    package private(set) var stateEdits = StateEdits()

    package init(
        id: ActorID, address: ActorAddress, createdAt: UInt64, state: [UInt8]?, run: [UInt8]?,
        input: [UInt8]?,
        wakeAt: UInt64?
    ) {
        self.id = id
        self.address = address
        self.createdAt = createdAt
        self.state = state
        self.run = run
        // Treat an empty input as absent, because records can clear a field but cannot remove it.
        self.input = input?.isEmpty == true ? nil : input
        self.wakeAt = wakeAt
    }

    /// The minimum state size for incremental edits. Smaller states are rewritten in full on each change.
    package static let editedStateBytesMin = 4096

    package var mayHaveStateEdits: Bool { state.map { $0.count >= Self.editedStateBytesMin } ?? false }

    /// Applies the edits made since the state was last stored in full.
    /// - Parameter edits: the actor's items in the `stateEdit` space, in order.
    package mutating func apply(_ edits: [StoredItem]) throws(WireError) {
        for edit in edits {
            state = try ValueEdit(stored: edit.body).applied(to: state ?? [])
            stateEdits.count += 1
            stateEdits.byteCount += edit.body.count
        }
    }
}

/// The number and total size of the incremental edits stored for an actor's state.
package struct StateEdits: Hashable, Sendable {
    package var count = 0
    package var byteCount = 0

    package init() {}
}

/// A key-value entry in one of an actor's `ItemSpace`s, such as a queued message or a history entry.
package struct StoredItem: Hashable, Sendable {
    package var id: [UInt8]
    package var body: [UInt8]

    package init(id: [UInt8], body: [UInt8]) {
        self.id = id
        self.body = body
    }
}

/// Consecutive items of one space. A batch ends with the item at which it reaches `bytesMax`.
package struct ItemBatch: Sendable {
    package static let bytesMax: Int = 1 << 20

    package let items: [StoredItem]
    /// The identifier at which the next batch starts, or nil if no item follows.
    package let nextID: [UInt8]?

    /// - Parameter isFull: Whether a limit has ended the batch, so that more items may follow.
    package init(_ items: [StoredItem], isFull: Bool) {
        self.items = items
        nextID = isFull ? items.last.map { $0.id + [0] } : nil
    }
}

/// The number and the total size of some items.
package struct ItemTotals: Equatable, Sendable {
    package var count: Int
    package var byteCount: Int

    package init(count: Int = 0, byteCount: Int = 0) {
        self.count = count
        self.byteCount = byteCount
    }
}
