/// Decides what happens if a turn calls `destroy()`. A run sets the rule for its turns (W287).
package enum DestructionRule: Sendable {
    case allowed
    /// The turn is discarded with `DestructionPostponed`, so that its caller can repeat it later.
    case postponed
    /// The turn commits its other changes, and the actor remains.
    case omitted

    @TaskLocal static var current: DestructionRule = .allowed

    /// Applies this rule to the turn that `body` runs.
    package func apply<Value>(to body: () throws -> Value) rethrows -> Value {
        self == .allowed ? try body() : try Self.$current.withValue(self, operation: body)
    }
}

/// The error of a turn that would have destroyed its actor too early.
package struct DestructionPostponed: Error, CustomStringConvertible {
    package static let reason: String = "the turn destroys the actor, so it waits for the deferred rollbacks"

    package var description: String { Self.reason }
}

extension TurnEffects {
    /// Applies the current `DestructionRule` to a turn that has called `destroy()`.
    mutating func restrictDestruction() throws {
        switch DestructionRule.current {
        case .allowed: break
        case .postponed: throw DestructionPostponed()
        case .omitted:
            destroysActor = false
            omitsDestruction = true
        }
    }
}
