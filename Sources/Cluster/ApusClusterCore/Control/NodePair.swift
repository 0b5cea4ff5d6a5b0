import ApusBase

/// The two ends of a link between nodes, in ascending order.
package struct NodePair: Hashable, Comparable, Sendable {
    package let ends: [NodeID]

    package init(_ one: NodeID, _ other: NodeID) { ends = [one, other].sorted() }

    package static func < (a: Self, b: Self) -> Bool { a.ends.lexicographicallyPrecedes(b.ends) }
}
