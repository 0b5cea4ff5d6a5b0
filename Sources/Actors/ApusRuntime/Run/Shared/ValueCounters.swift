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

        mutating func prune(by history: WorkflowCore) {
            guard counters.count > pruneThreshold else { return }
            counters = counters.filter { history.isValid($0.key) }
            pruneThreshold = 2 * counters.count + 64
        }

        /// Reaches an uncounted operation, and returns whether every value has kept its position.
        mutating func align(_ scope: Node, with recorded: GeneratedValues?, in history: WorkflowCore) -> Bool
        {
            guard recorded != nil || counters[scope] != nil else { return true }
            var counter: ValueCounter = counters[scope] ?? ValueCounter()
            let isAligned: Bool = counter.reachUncountedOperation(recordedWith: recorded)
            counters[scope] = counter
            guard isAligned else { return false }
            guard counter.hasOmittedValues || counter.hasAddedValues else { return true }
            // A call that is omitted in one place and added in another may have moved.
            let enclosing: [ValueCounter] = sequence(first: scope, next: history.parent).compactMap {
                counters[$0]
            }
            return !enclosing.contains(where: \.hasOmittedValues)
                || !enclosing.contains(where: \.hasAddedValues)
        }
    }

    /// The values with which those of the code are compared at an operation.
    enum Comparison {
        case skipped
        /// The values of a recorded operation, which the code must repeat exactly.
        case counted(GeneratedValues)
        /// The values of an operation from before `RunRecord.firstCountedEntry`, or nil if it has none.
        case uncounted(GeneratedValues?)
    }

    private let table: Mutex<Table> = Mutex(Table())
    private let hasCounters: Atomic<Bool> = Atomic(false)

    /// Whether no scope has generated a value, which spares most runs the lock.
    var isEmpty: Bool { !hasCounters.load(ordering: .relaxed) }

    func next(_ form: ValueCounter.Form, in scope: Node, after digest: InputDigest) -> UInt64 {
        hasCounters.store(true, ordering: .relaxed)
        return table.withLock { $0.counters[scope, default: ValueCounter()].next(form, after: digest) }
    }

    func counter(of scope: Node) -> ValueCounter { table.withLock { $0.counters[scope] ?? ValueCounter() } }

    /// Ends the values before the operation that a scope has reached.
    /// - Returns: The scope's counter from before this call, and whether every value has kept its position.
    func reachOperation(
        _ comparison: Comparison, in scope: Node, of history: WorkflowCore
    ) -> (counter: ValueCounter, isAligned: Bool) {
        if case .uncounted(.some) = comparison { hasCounters.store(true, ordering: .relaxed) }
        return table.withLock { table in
            let counter: ValueCounter = table.counters[scope] ?? ValueCounter()
            switch comparison {
            case .skipped:
                table.prune(by: history)
                _ = table.counters[scope]?.reachOperation()
                return (counter, true)
            case .counted(let recorded):
                guard table.counters[scope] != nil || recorded.count > 0 else { return (counter, true) }
                hasCounters.store(true, ordering: .relaxed)
                let isEqual: Bool = table.counters[scope, default: counter].reachOperation(
                    expecting: recorded)
                return (counter, isEqual)
            case .uncounted(let recorded):
                return (counter, table.align(scope, with: recorded, in: history))
            }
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
