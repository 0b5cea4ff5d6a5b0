/// The generated values that precede the operations of a history. Operations without any are not listed.
///
/// An entry also stores the values of its enclosing scopes, because an unfinished join or loop has no entry.
package struct GeneratedValueTable: Sendable {
    package enum Point: Hashable, Sendable {
        /// The start of an operation.
        case start
        /// The end of an `attempt`, whose result can contain a value that no operation inside it follows.
        case end
    }

    private struct Place: Hashable, Sendable {
        let index: Int32
        let point: Point
    }

    private var values: [Place: GeneratedValues] = [:]
    /// The nodes that follow new values, which no entry stores yet.
    private var unstoredNodes: Set<Int32> = []

    package var isEmpty: Bool { values.isEmpty }

    package func values(at point: Point, of node: WorkflowCore.Node) -> GeneratedValues? {
        values[Place(index: node.index, point: point)]
    }

    /// Returns the sequence number of the oldest entry that would have stored the values at a point, or nil
    /// if the history has no such entry.
    package static func witness(
        at point: Point, of node: WorkflowCore.Node, in history: WorkflowCore
    ) -> UInt64? {
        guard point == .start else {
            return history.recordedOperation(at: node) == .attempt(nil) ? history.sequence(of: node) : nil
        }
        return oldestWitness(under: node.index, in: history.items)
    }

    private static func oldestWitness(under index: Int32, in items: [HistoryItem]) -> UInt64? {
        let item: HistoryItem = items[Int(index)]
        let inner: [UInt64] = item.children.values.compactMap { oldestWitness(under: $0, in: items) }
        // Items, notes and the mark of a skip are recorded without the values of their scopes.
        guard let entry = item.entry, ![.items, .processed].contains(entry.operation.kind), !entry.isSkipMark
        else { return inner.min() }
        return (inner + [entry.sequence]).min()
    }

    mutating func add(_ generated: GeneratedValues, at point: Point, of node: WorkflowCore.Node) {
        values[Place(index: node.index, point: point)] = generated
        if point == .start, generated.newCount > 0 { unstoredNodes.insert(node.index) }
    }

    /// Whether the operation or an enclosing one follows a value that no entry stores yet.
    func hasUnstoredValues(at node: WorkflowCore.Node, in items: [HistoryItem]) -> Bool {
        !unstoredNodes.isEmpty
            && Self.lineage(of: node.index, in: items).contains(where: unstoredNodes.contains)
    }

    /// Returns the marks for a node's entry, which the caller must store.
    mutating func takeMarks(of index: Int32, in items: [HistoryItem]) -> [GeneratedValues.Mark] {
        var marks: [GeneratedValues.Mark] = []
        if let last = values[Place(index: index, point: .end)] {
            marks.append(GeneratedValues.Mark(depth: items[Int(index)].depth + 1, last))
        }
        for member in Self.lineage(of: index, in: items) {
            guard let generated = values[Place(index: member, point: .start)] else { continue }
            marks.append(GeneratedValues.Mark(depth: items[Int(member)].depth, generated))
            unstoredNodes.remove(member)
        }
        return marks
    }

    mutating func restore(_ marks: [GeneratedValues.Mark], of index: Int32, in items: [HistoryItem]) {
        for mark in marks {
            let member: Int32? = Self.lineage(of: index, in: items).first {
                items[Int($0)].depth == mark.depth
            }
            values[Place(index: member ?? index, point: member == nil ? .end : .start)] = mark.values
        }
    }

    mutating func remove(_ index: Int32) {
        values[Place(index: index, point: .start)] = nil
        values[Place(index: index, point: .end)] = nil
        unstoredNodes.remove(index)
    }

    /// Returns a node and its ancestors, the innermost first.
    private static func lineage(of index: Int32, in items: [HistoryItem]) -> some Sequence<Int32> {
        sequence(first: index) { items[Int($0)].parent > 0 ? items[Int($0)].parent : nil }
    }
}

extension WorkflowCore {
    /// Returns the values that precede the operations of a scope and its end, in any order.
    package func generatedValues(in scope: Node) -> [GeneratedValues] {
        let starts: [GeneratedValues] = items[Int(scope.index)].children.values.compactMap { child in
            generatedValues.values(at: .start, of: node(child))
        }
        return starts + [generatedValues.values(at: .end, of: scope)].compactMap { $0 }
    }
}
