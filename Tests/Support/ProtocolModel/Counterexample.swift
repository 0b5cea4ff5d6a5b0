/// A sequence of steps from the initial state to an invariant violation.
package struct Counterexample: Sendable {
    package let model: Model
    package let steps: [Step]
    package let violation: Violation
}

extension Counterexample {
    /// Shrinks a random walk by removing unnecessary steps, first in groups and then individually.
    func shortened() -> Counterexample {
        var steps = steps
        var violation = violation
        for length in [8, 4, 3, 2, 1] {
            for place in steps.indices.reversed() where place + length <= steps.count {
                var fewer = steps
                fewer.removeSubrange(place..<place + length)
                if let found = model.replay(fewer) { (steps, violation) = (fewer, found) }
            }
        }
        return Counterexample(model: model, steps: steps, violation: violation)
    }
}

extension Counterexample: CustomStringConvertible {
    package var description: String {
        var world = model.initial
        var lines: [String] = []
        for (number, step) in steps.enumerated() {
            lines.append("\(number + 1). \(step.traceLine(in: world))")
            world = model.apply(step, to: world)
        }
        lines.append("Then \(violation).")
        for node in model.nodes {
            let replica = world[node]
            lines.append(
                "n\(node): \(replica.role), epoch \(replica.epoch), log \(replica.log), "
                    + "disk \(replica.disk.log) of store \(replica.disk.store)")
        }
        let control = world.control
        let owner = control.owner == ControlPlane.noNode ? "none" : "n\(control.owner)"
        lines.append("control plane: epoch \(control.epoch), owner \(owner), ISR \(control.isr)")
        lines.append("acknowledged: \(world.acknowledgedLog)")
        return lines.joined(separator: "\n")
    }
}

extension Model {
    /// Replays the steps and returns the first violation. Returns nil if there is none or a step is not
    /// enabled.
    package func replay(_ steps: [Step]) -> Violation? {
        var world = initial
        var possible: [Step] = []
        for step in steps {
            self.collectSteps(in: world, into: &possible)
            guard possible.contains(step) else { return nil }
            world = apply(step, to: world)
            if let violation = violation(in: world) { return violation }
        }
        return nil
    }
}
