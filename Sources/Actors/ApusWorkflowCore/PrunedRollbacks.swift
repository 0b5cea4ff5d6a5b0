import ApusBase

/// The operations whose pending rollbacks a loop has pruned (W282).
///
/// The list is an entry below the loop, with a pending rollback of its own. That rollback follows the rules
/// of any other, except that it becomes owed instead of running.
package struct PrunedRollbacks: Hashable, Sendable {
    /// The facts with which an operator finds an operation's effect.
    package struct Operation: Hashable, Sendable, Codable {
        package let path: String
        package let idempotencyKey: String?
        /// The actor that received a call or a message.
        package let to: String?

        package init(path: String, idempotencyKey: String?, to: String?) {
            self.path = path.prefix(bytes: HistoryPath.nameBytesMax)
            self.idempotencyKey = idempotencyKey
            self.to = to
        }
    }

    /// The limit also ends the rewriting of the entry, so that an endless loop pays nothing for it.
    package static let listedMax: Int = 100
    package static let component: PathComponent = .name("(pruned)")

    /// The oldest operations.
    package private(set) var operations: [Operation] = []
    /// Whether further operations were pruned after `operations`.
    package private(set) var hasMore: Bool = false

    package init() {}

    package mutating func append(_ operation: Operation) {
        if operations.count < Self.listedMax {
            operations.append(operation)
        } else {
            hasMore = true
        }
    }

    package mutating func append(contentsOf other: PrunedRollbacks) {
        for operation in other.operations { append(operation) }
        if other.hasMore { hasMore = true }
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(operations.count)
        for operation in operations {
            writer.string(operation.path)
            writer.optional(operation.idempotencyKey) { $0.string($1) }
            writer.optional(operation.to) { $0.string($1) }
        }
        writer.bool(hasMore)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        for _ in 0..<(try reader.count("pruned rollbacks", limit: Self.listedMax)) {
            let path: String = try reader.string()
            let key: String? = try reader.optional { reader throws(WireError) in try reader.string() }
            let target: String? = try reader.optional { reader throws(WireError) in try reader.string() }
            operations.append(Operation(path: path, idempotencyKey: key, to: target))
        }
        hasMore = try reader.bool()
    }
}

extension WorkflowCore {
    fileprivate func prunedList(of loop: Node) -> Node? {
        items[Int(loop.index)].children[PrunedRollbacks.component].map(node)
    }

    /// Returns the pruned rollbacks of a loop, unless a checkpoint has made their operations final.
    package func prunedRollbacks(of loop: Node) -> PrunedRollbacks? {
        guard let list = prunedList(of: loop), rollback(of: list) != nil,
            case .pruned(let pruned)? = recordedOperation(at: list)
        else { return nil }
        return pruned
    }
}

extension RunCore {
    /// Records the pruned rollbacks of a loop.
    /// - Returns: The entries to store.
    package mutating func recordPruned(_ pruned: PrunedRollbacks, of loop: Node) -> [HistoryEntry] {
        // The loop's own time keeps `workflow.now` the same in a replay, which skips these entries.
        let time: UInt64 = history.entry(at: loop)?.recordedAt ?? 0
        let list: Node = history.prunedList(of: loop) ?? history.enter(PrunedRollbacks.component, of: loop)
        let entry: HistoryEntry = history.record(.pruned(pruned), at: list, time: time)
        guard history.rollback(of: list) == nil else { return [entry] }
        let rollback: Node = history.addRollback(to: list)
        return [entry, history.record(.unstartedRollback, at: rollback, time: time)]
    }
}
