/// The result of a breadth-first search.
package struct SearchReport: Sendable {
    /// The number of distinct states found.
    package var stateCount = 0
    /// The number of transitions explored.
    package var transitionCount = 0
    /// The length of the longest path explored.
    package var depth = 0
    /// Whether all reachable states were visited.
    package var isExhausted = false
    /// A shortest counterexample, if one was found.
    package var counterexample: Counterexample?
}

extension Model {
    /// Explores up to about `statesMax` states in breadth-first order.
    package func search(statesMax: Int) -> SearchReport {
        var report = SearchReport()
        var seen = FingerprintSet()
        // The predecessor of each state and the step from it, in discovery order.
        var links: [(parent: Int32, step: Step)] = [(-1, .decideAddition)]
        var level = [initial]
        var next: [World] = []
        var first = 0
        var steps: [Step] = []
        _ = seen.insert(initial.fingerprint)
        while !level.isEmpty {
            report.depth += 1
            for (place, world) in level.enumerated() {
                self.collectSteps(in: world, into: &steps)
                for step in steps {
                    report.transitionCount += 1
                    let successor = apply(step, to: world)
                    guard seen.insert(successor.fingerprint) else { continue }
                    links.append((Int32(first + place), step))
                    if let violation = violation(in: successor) {
                        report.stateCount = links.count
                        report.counterexample = Counterexample(
                            model: self, steps: path(to: links.count - 1, links), violation: violation)
                        return report
                    }
                    next.append(successor)
                }
                if links.count >= statesMax {
                    report.stateCount = links.count
                    return report
                }
            }
            first += level.count
            swap(&level, &next)
            next.removeAll(keepingCapacity: true)
        }
        report.stateCount = links.count
        report.isExhausted = true
        return report
    }

    private func path(to state: Int, _ links: [(parent: Int32, step: Step)]) -> [Step] {
        var steps: [Step] = []
        var state = state
        while state > 0 {
            steps.append(links[state].step)
            state = Int(links[state].parent)
        }
        return steps.reversed()
    }
}
