import ApusBase

/// The result of a series of random walks.
package struct WalkReport: Sendable {
    package var walkCount = 0
    package var totalSteps = 0
    /// The seed of the walk that found the counterexample.
    package var seed: UInt64?
    package var counterexample: Counterexample?
}

extension Model {
    /// Runs `count` random walks of up to `stepsMax` steps, with consecutive seeds starting at `seed`.
    package func walk(count: Int, stepsMax: Int = 120, seed: UInt64) -> WalkReport {
        var report = WalkReport()
        var possible: [Step] = []
        var taken: [Step] = []
        for number in 0..<UInt64(count) {
            var random = SplitMix64(seed: seed &+ number)
            var world = initial
            taken.removeAll(keepingCapacity: true)
            report.walkCount += 1
            while taken.count < stepsMax {
                collectSteps(in: world, into: &possible)
                guard let step = possible.randomElement(using: &random) else { break }
                world = apply(step, to: world)
                taken.append(step)
                report.totalSteps += 1
                guard let violation = violation(in: world) else { continue }
                report.seed = seed &+ number
                let found = Counterexample(model: self, steps: taken, violation: violation)
                report.counterexample = found.shortened()
                return report
            }
        }
        return report
    }
}
