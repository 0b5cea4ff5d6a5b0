/// Checks whether a history is linearizable: whether each operation can take effect at one instant between
/// its call and its return, such that a sequential model produces the observed outputs.
///
/// Uses the backtracking search of Wing and Gong (1993) with the memoization of Lowe (2017), as Porcupine
/// does. Each pair of linearized operations and resulting state is explored only once.
package enum LinearizabilityChecker {
    /// Checks a history. Returns `undecided` if `stepsMax` search steps, over all actors, are not enough.
    package static func check<Model: SequentialModel>(
        _ history: [Operation<Model>], stepsMax: Int = 1_000_000
    ) -> Verdict {
        // Linearizability is local (Herlihy and Wing 1990), so each actor is checked separately.
        let parts = Dictionary(grouping: history, by: \.actor)
        var stepsLeft = stepsMax
        var isUndecided = false
        for actor in parts.keys.sorted() {
            var placement = LinearizationSearch(parts[actor] ?? [])
            switch placement.run(&stepsLeft) {
            case .linearizable: break
            case .violation(let explanation): return .violation(explanation)
            case .undecided: isUndecided = true
            }
        }
        return isUndecided ? .undecided : .linearizable
    }
}

/// The search for an order of one actor's operations.
private struct LinearizationSearch<Model: SequentialModel> {
    private struct Visit: Hashable {
        let linearizedSet: BitSet
        let state: Model.State
    }

    private let operations: [Operation<Model>]
    private var timeline: Timeline
    private var state = Model.initial
    private var linearizedSet: BitSet
    /// The operations linearized so far, each paired with the state that preceded it.
    private var order: [(operation: Int, before: Model.State)] = []
    private var visits: Set<Visit> = []
    /// The number of completed operations that are not linearized yet.
    private var remainingCount: Int
    /// The timeline index of the latest return event at which the search had to backtrack. `furthestOrder` is
    /// the longest valid order of operations that reached this event.
    private var furthestReturn = Timeline.head
    private var furthestOrder: [Int] = []

    init(_ operations: [Operation<Model>]) {
        self.operations = operations
        timeline = Timeline(operations)
        linearizedSet = BitSet(count: operations.count)
        remainingCount = operations.count { $0.end != .max }
    }

    mutating func run(_ stepsLeft: inout Int) -> Verdict {
        var place = timeline.index(after: Timeline.head)
        // Operations with unknown outcomes need not be linearized: they may never have happened.
        while remainingCount > 0 {
            // The scan cannot run off the end, because each remaining operation still has its return event in
            // the list.
            let event = timeline.events[place]
            if event.isReturn {
                recordBlockingReturn(at: place)
                guard let last = backtrack() else { return .violation(explanation()) }
                place = timeline.index(after: timeline.index(ofCall: last))
                continue
            }
            guard stepsLeft > 0 else { return .undecided }
            stepsLeft -= 1
            let isPlaced = tryLinearizing(event.operation)
            place = timeline.index(after: isPlaced ? Timeline.head : place)
        }
        return .linearizable
    }

    /// Appends the operation to the order. Returns false if the model's output differs from the observed
    /// output, or if the resulting state need not be explored.
    private mutating func tryLinearizing(_ number: Int) -> Bool {
        var next = state
        let answer = Model.apply(operations[number].input, to: &next)
        if let observed = operations[number].output {
            if observed != answer { return false }
        } else if next == state {
            // Skip an operation that has neither an observed output nor an effect.
            return false
        }
        linearizedSet.insert(number)
        guard visits.insert(Visit(linearizedSet: linearizedSet, state: next)).inserted else {
            linearizedSet.remove(number)
            return false
        }
        order.append((number, state))
        state = next
        timeline.remove(number)
        if operations[number].end != .max { remainingCount -= 1 }
        return true
    }

    private mutating func backtrack() -> Int? {
        guard let (number, before) = order.popLast() else { return nil }
        linearizedSet.remove(number)
        state = before
        timeline.restore(number)
        if operations[number].end != .max { remainingCount += 1 }
        return number
    }

    /// Records the return event at which the search must backtrack, if it is the latest so far. A violation
    /// report ignores the events after it.
    private mutating func recordBlockingReturn(at place: Int) {
        guard place > furthestReturn || place == furthestReturn && order.count > furthestOrder.count else {
            return
        }
        furthestReturn = place
        furthestOrder = order.map(\.operation)
    }

    private func explanation() -> Explanation {
        var state = Model.initial
        var prefix: [String] = []
        for number in furthestOrder {
            let answer = Model.apply(operations[number].input, to: &state)
            let operation = operations[number]
            prefix.append(operation.output == nil ? "\(operation), if it was \(answer)" : "\(operation)")
        }
        let blocked = timeline.events[furthestReturn].operation
        let isPlaced = Set(furthestOrder)
        let candidates = operations.indices.filter {
            timeline.index(ofCall: $0) < furthestReturn && !isPlaced.contains($0)
        }
        return Explanation(
            actor: operations[blocked].actor, prefix: prefix, state: "\(state)",
            blockedOperation: "\(operations[blocked])",
            candidates: candidates.map {
                var next = state
                return "\(operations[$0]); the object says \(Model.apply(operations[$0].input, to: &next))"
            })
    }
}
