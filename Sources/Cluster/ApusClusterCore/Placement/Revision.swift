import ApusBase

/// A change counter for compare-and-set updates. Each partition entry, the settings and the voter list have
/// their own revision.
package struct Revision: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// The index of the Raft entry that last changed the map, or 0 before the cluster is initialized.
package struct MapVersion: RawRepresentable, Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package init(rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

extension Revision: WireValue {}
extension MapVersion: WireValue {}

extension ReplicaID: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(node: try NodeID(from: &reader), store: try StoreID(from: &reader))
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fields(node, store)
    }
}

extension NodeIncarnation: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        self.init(
            node: try NodeID(from: &reader), incarnation: try Incarnation(from: &reader),
            store: try StoreID(from: &reader))
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fields(node, incarnation, store)
    }
}

extension [ReplicaID] {
    /// Inserts a replica, keeping the list in ascending order.
    mutating func insertSorted(_ replica: ReplicaID) {
        insert(replica, at: firstIndex { $0 > replica } ?? endIndex)
    }

    package func includes(_ node: NodeID) -> Bool { contains { $0.node == node } }
}
