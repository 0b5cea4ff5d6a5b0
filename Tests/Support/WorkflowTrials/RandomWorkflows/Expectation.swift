/// The expected outcome of a program, computed by a reference model without records or replay.
///
/// An operation that is interrupted by the end of a race or join may or may not take effect, so counts are
/// ranges.
package struct Expectation {
    package typealias Count = ClosedRange<Int>

    /// The workflow's return value, or nil if the workflow fails.
    package private(set) var result: Int?
    /// The expected number of times that each step's side effect succeeds, keyed by the step's path.
    package private(set) var effects: [String: Count] = [:]
    package private(set) var compensations: [String: Count] = [:]
    /// The compensation order. Valid only for a program without branches.
    package private(set) var compensationOrder: [String] = []
    package private(set) var turns: Count = 0...0
    package private(set) var calls: Count = 0...0
    package private(set) var sends: Count = 0...0
    /// The number of messages consumed.
    package private(set) var receives: Count = 0...0

    /// The expected history entry of a leaf operation.
    package struct Entry {
        var path: String
        var kind: String
        var status: String
        /// Whether the operation is certain to finish. If it is not, its entry may be missing or unfinished.
        var isCertain: Bool
    }
    /// The expected entries, in program order.
    package private(set) var entries: [Entry] = []
    /// The paths of steps with a compensation, and the paths of child runs.
    package private(set) var compensablePaths: Set<String> = [], children: Set<String> = []

    private struct PendingCompensation {
        var path: String
        var isCertain: Bool
    }
    /// The steps to compensate if the run failed now.
    private var pendingCompensations: [PendingCompensation] = []

    package init(_ program: [Operation]) {
        result = perform(program, at: "", isCertain: true, from: 0)
        if result == nil { compensate(under: "/") }
    }

    /// Evaluates a scope, and returns nil if it fails. `isCertain` is false if a race or join may interrupt
    /// the scope. `branch` is the index in `pendingCompensations` of the current branch's first step.
    private mutating func perform(
        _ operations: [Operation], at place: String, isCertain: Bool, from branch: Int
    ) -> Int? {
        var sum = 0
        for (index, operation) in operations.enumerated() {
            if operation == .child {
                let begin = "\(place)/begin-\(operation.name(index))"
                entries.append(Entry(path: begin, kind: "call", status: "completed", isCertain: isCertain))
            }
            let place = "\(place)/\(operation.name(index))"
            if let (kind, status) = Self.entry(of: operation) {
                entries.append(Entry(path: place, kind: kind, status: status, isCertain: isCertain))
            }
            guard let value = perform(operation, at: place, isCertain: isCertain, from: branch) else {
                return nil
            }
            sum = combine(sum, value)
        }
        return sum
    }

    private mutating func perform(
        _ operation: Operation, at place: String, isCertain: Bool, from branch: Int
    ) -> Int? {
        switch operation {
        case .step(nil, isUndone: true, _):
            noteCompensation(of: place, isCertain: isCertain)
            return nil
        case .step(nil, _, _), .turn(throws: true): return nil
        case .step(_, let isUndone, let commits):
            Self.increment(&effects[place, default: 0...0], isCertain)
            if commits { Self.increment(&turns, isCertain) }
            guard isUndone else { break }
            pendingCompensations.append(PendingCompensation(path: place, isCertain: isCertain))
            compensablePaths.insert(place)
            // A cancelled branch is compensated when its race or join ends.
            if !isCertain { compensations[place] = 0...1 }
        case .turn: Self.increment(&turns, isCertain)
        case .child:
            Self.increment(&effects[place, default: 0...0], isCertain)
            children.insert(place)
        case .call: Self.increment(&calls, isCertain)
        case .send: Self.increment(&sends, isCertain)
        case .next: Self.increment(&receives, isCertain)
        case .sleep, .expire, .version: break
        case .checkpoint:
            if isCertain {
                pendingCompensations.removeSubrange(branch...)
            } else {
                for index in pendingCompensations.indices[branch...] {
                    pendingCompensations[index].isCertain = false
                }
            }
        case .loop(let times, let body):
            var sum = 0
            for iteration in 0..<times {
                guard
                    let value = perform(
                        body, at: "\(place)/\(iteration)", isCertain: isCertain, from: branch)
                else { return nil }
                sum = combine(sum, value)
            }
            return sum
        case .join(let failFast, let branches):
            let failing = branches.map(Self.fails)
            var results: [Int?] = []
            for (number, body) in branches.enumerated() {
                let others = failing.indices.contains { $0 != number && failing[$0] }
                results.append(
                    perform(
                        body, at: "\(place)/\(number)", isCertain: isCertain && !(failFast && others),
                        from: pendingCompensations.count))
                if failing[number] { compensate(under: "\(place)/\(number)/") }
            }
            return results.reduce(0) { sum, value in value.flatMap { value in sum.map { combine($0, value) } }
            }
        case .race(let winner, let loser):
            let value = perform(
                winner, at: "\(place)/0", isCertain: isCertain, from: pendingCompensations.count)
            _ = perform(loser, at: "\(place)/1", isCertain: false, from: pendingCompensations.count)
            return value
        case .attempt(let isUndone, let body):
            if let value = perform(body, at: place, isCertain: isCertain, from: branch) { return value }
            if isUndone { compensate(under: place + "/") }
            return Self.failedAttemptResult
        }
        return value(at: place)
    }

    private static func entry(of operation: Operation) -> (kind: String, status: String)? {
        switch operation {
        case .step(let failures, _, _): ("step", failures == nil ? "failed" : "completed")
        case .turn(let throwing): ("turn", throwing ? "failed" : "completed")
        case .sleep: ("sleep", "completed")
        case .next: ("next", "completed")
        case .expire: ("next", "timedOut")
        case .call, .child: ("call", "completed")
        case .send: ("send", "completed")
        case .version: ("version", "completed")
        case .checkpoint: ("checkpoint", "completed")
        case .loop, .join, .race, .attempt: nil
        }
    }

    /// The arbitrary value that an `attempt` returns when its body fails.
    static let failedAttemptResult = 13

    private static func fails(_ operations: [Operation]) -> Bool { Expectation(operations).result == nil }

    private static func increment(_ count: inout Count, _ isCertain: Bool) {
        count = count.lowerBound + (isCertain ? 1 : 0)...count.upperBound + 1
    }

    private mutating func noteCompensation(of path: String, isCertain: Bool) {
        compensations[path] = (isCertain ? 1 : 0)...1
        compensationOrder.append(path)
    }

    private mutating func compensate(under scope: String) {
        for step in pendingCompensations.reversed() where step.path.hasPrefix(scope) {
            noteCompensation(of: step.path, isCertain: step.isCertain)
        }
        pendingCompensations.removeAll { $0.path.hasPrefix(scope) }
    }
}
