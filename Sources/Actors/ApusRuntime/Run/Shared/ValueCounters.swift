import ApusWorkflowCore
import Synchronization

/// Numbers the generated values of each scope in the current execution. Workflow code calls `next`
/// synchronously from any thread.
struct ValueCounters: ~Copyable, Sendable {
    typealias Node = WorkflowCore.Node

    /// Not private, because Swift 6.3 then fails to link an incremental build.
    struct Table {
        var counters: [Node: ValueCounter] = [:]
        /// The number of counters above which those of pruned scopes are removed.
        var pruneThreshold: Int = 0
    }

    private let table: Mutex<Table> = Mutex(Table())
    private let hasCounters: Atomic<Bool> = Atomic(false)

    /// Whether no scope has generated a value, which spares most runs the lock.
    var isEmpty: Bool { !hasCounters.load(ordering: .relaxed) }

    func next(_ form: ValueCounter.Form, in scope: Node, after digest: InputDigest) -> UInt64 {
        hasCounters.store(true, ordering: .relaxed)
        return table.withLock { $0.counters[scope, default: ValueCounter()].next(form, after: digest) }
    }

    /// Returns the values before the operation that a scope has reached.
    func reachOperation(in scope: Node, of history: WorkflowCore) -> GeneratedValues {
        table.withLock { table in
            if table.counters.count > table.pruneThreshold {
                table.counters = table.counters.filter { history.isValid($0.key) }
                table.pruneThreshold = 2 * table.counters.count + 64
            }
            return table.counters[scope]?.reachOperation() ?? GeneratedValues()
        }
    }

    func counter(of scope: Node) -> ValueCounter { table.withLock { $0.counters[scope] ?? ValueCounter() } }

    /// Reaches a recorded operation, and returns whether every value has kept its position.
    func reachOperation(
        recordedWith recorded: GeneratedValues?, in scope: Node, of history: WorkflowCore
    ) -> Bool {
        if recorded != nil { hasCounters.store(true, ordering: .relaxed) }
        return table.withLock { table in
            guard recorded != nil || table.counters[scope] != nil else { return true }
            var counter: ValueCounter = table.counters[scope] ?? ValueCounter()
            let isAligned: Bool = counter.reachOperation(recordedWith: recorded)
            table.counters[scope] = counter
            guard isAligned else { return false }
            guard counter.hasOmittedValues || counter.hasAddedValues else { return true }
            // A call that is omitted in one place and added in another may have moved.
            let counters: [ValueCounter] = sequence(first: scope, next: history.parent).compactMap {
                table.counters[$0]
            }
            return !counters.contains(where: \.hasOmittedValues)
                || !counters.contains(where: \.hasAddedValues)
        }
    }

    /// See `ValueCounter.skip(to:)`.
    func skip(to recorded: GeneratedValues, in scope: Node) -> Bool {
        hasCounters.store(true, ordering: .relaxed)
        return table.withLock { $0.counters[scope, default: ValueCounter()].skip(to: recorded) }
    }

    /// See `ValueCounter.resume(after:scopeValues:)`.
    func resume(after recorded: GeneratedValues, in scope: Node, of history: WorkflowCore) {
        table.withLock { table in
            table.counters[scope]?.resume(after: recorded) { history.generatedValues(in: scope) }
        }
    }

    func removeAll() {
        guard !isEmpty else { return }
        table.withLock { $0 = Table() }
        hasCounters.store(false, ordering: .relaxed)
    }
}
