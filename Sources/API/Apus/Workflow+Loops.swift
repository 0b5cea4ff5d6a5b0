/// The outcome of a loop iteration: repeat, or finish with a result.
public enum LoopStep<Result: Sendable>: Sendable {
    case again
    case done(Result)
}

extension LoopStep where Result == NoOutput {
    /// Finishes the loop without a result.
    public static var done: LoopStep { .done(NoOutput()) }
}

// A replay skips finished iterations, and so loses their changes to captured variables. `@Sendable` makes the
// compiler reject such a capture.
extension Workflow {
    /// The body of a loop without state.
    public typealias LoopBody<Result> = @Sendable (inout Workflow<Definition>) async throws -> Result
    /// The body of a loop that records a state after each iteration.
    public typealias StatefulLoopBody<LoopState, Result> =
        @Sendable (inout Workflow<Definition>, inout LoopState) async throws -> Result

    /// Repeats the body until it throws.
    ///
    /// Each iteration is a separate scope. Old iterations are pruned from the history, and replay resumes in
    /// the current iteration.
    /// - Parameters:
    ///   - name: The name of the loop in the history.
    ///   - rollback: Whether a failure also reverses the finished iterations. With `false`, each finished
    ///     iteration is final. Without it, the run stalls before an iteration's first step, turn, call or
    ///     message, or when it throws, while an earlier iteration has a pending rollback.
    ///   - body: The code of one iteration.
    public mutating func loop(
        _ name: String, rollback: Bool? = nil, _ body: LoopBody<Void>
    ) async throws -> Never {
        try await LoopRunner.runForever(name, in: self, rules: LoopRules(rollback: rollback), body)
    }

    /// Repeats the body until it returns `.done`, and records `state` after each iteration.
    @discardableResult
    public mutating func loop<LoopState: Codable & Sendable, Result: Codable & Sendable>(
        _ name: String, state: LoopState, rollback: Bool? = nil,
        _ body: StatefulLoopBody<LoopState, LoopStep<Result>>
    ) async throws -> Result {
        try await LoopRunner.run(name, in: self, state: state, rules: LoopRules(rollback: rollback), body)
    }

    /// Repeats a body that has no result, and records `state` after each iteration.
    // Without this overload, the compiler cannot infer a result type from a body that contains a mistake, and
    // asks for a bug report instead of naming the mistake.
    @_disfavoredOverload
    @discardableResult
    public mutating func loop<LoopState: Codable & Sendable>(
        _ name: String, state: LoopState, rollback: Bool? = nil,
        _ body: StatefulLoopBody<LoopState, LoopStep<NoOutput>>
    ) async throws -> NoOutput {
        try await LoopRunner.run(name, in: self, state: state, rules: LoopRules(rollback: rollback), body)
    }

    /// Repeats the body until it returns `.done`.
    ///
    /// ```swift
    /// let label = try await workflow.loop("until-printed") { loop in
    ///     guard let label = try await loop.step("ask", { try await printer.label() }) else {
    ///         try await loop.sleep("pause", for: .seconds(10))
    ///         return .again
    ///     }
    ///     return .done(label)
    /// }
    /// ```
    @discardableResult
    public mutating func loop<Result: Codable & Sendable>(
        _ name: String, rollback: Bool? = nil, _ body: LoopBody<LoopStep<Result>>
    ) async throws -> Result {
        let rules = LoopRules(rollback: rollback)
        return try await LoopRunner.run(name, in: self, state: NoInput(), rules: rules) { loop, _ in
            try await body(&loop)
        }
    }
}
