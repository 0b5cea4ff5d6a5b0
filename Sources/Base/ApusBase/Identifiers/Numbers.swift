/// A node of the cluster, numbered by the control plane when it first joins. Zero is never assigned.
package struct NodeID: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// A number that increases each time a node's process starts. Earlier incarnations of the node are fenced off
/// (R5, R8, R15).
package struct Incarnation: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// Identifies a partition, which is a range of the hash ring. Each partition has its own owner, replicas and
/// log.
package struct PartitionID: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }
    package init(_ value: Int) { rawValue = UInt32(value) }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// The ownership generation of a partition. Only one node may append to the partition's log in each epoch.
package struct Epoch: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// The position of a record in its partition's log. Positions start at 1, and 0 denotes an empty log.
package struct LogPosition: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
    package static let zero = LogPosition(rawValue: 0)
    package var next: LogPosition { LogPosition(rawValue: rawValue + 1) }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// Identifies an actor within its partition by the log position of the record that created it. An actor that
/// is destroyed and recreated with the same key gets a new ID.
package struct ActorID: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}
