/// The result of a linearizability check.
package enum Verdict: Sendable {
    case linearizable
    /// No order of the operations explains the observed outputs.
    case violation(Explanation)
    /// The search reached its step limit.
    case undecided

    package var isLinearizable: Bool {
        if case .linearizable = self { true } else { false }
    }

    package var explanation: Explanation? {
        if case .violation(let explanation) = self { explanation } else { nil }
    }
}

/// Describes the first linearizability violation in an actor's history. The operations that returned before
/// `blockedOperation` have a valid order, but no valid order also includes `blockedOperation`.
package struct Explanation: Sendable {
    package let actor: String
    /// The longest valid order found, with each operation's output.
    package let prefix: [String]
    /// The model's state after the operations in `prefix`.
    package let state: String
    /// The operation that could not be linearized before its return.
    package let blockedOperation: String
    /// The operations that could follow `prefix`, each with the output that the model would produce.
    package let candidates: [String]
}

extension Explanation: CustomStringConvertible {
    static let printedOperationsMax = 12

    package var description: String {
        var lines = ["\(actor) is not linearizable. In order:"]
        if prefix.count > Self.printedOperationsMax {
            lines.append("  (\(prefix.count - Self.printedOperationsMax) operations)")
        }
        lines += prefix.suffix(Self.printedOperationsMax).map { "  \($0)" }
        lines.append("Then the state is \(state), and there is no place for")
        lines.append("  \(blockedOperation)")
        if !candidates.isEmpty {
            lines.append("Next could come:")
            lines += candidates.map { "  \($0)" }
        }
        return lines.joined(separator: "\n")
    }
}
