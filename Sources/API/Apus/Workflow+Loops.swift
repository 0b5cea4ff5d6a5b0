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
// compiler report such a capture, and `@preconcurrency` makes the report a warning. A capture in a nested
// closure remains an error, even if it only reads. That would reject valid programs, hence the trait.
extension Workflow {
    #if CheckedLoops
    /// The body of a loop without state.
    public typealias LoopBody<Result> = @Sendable (inout Workflow<Definition>) async throws -> Result
    /// The body of a loop that records a state after each iteration.
    public typealias StatefulLoopBody<LoopState, Result> =
        @Sendable (inout Workflow<Definition>, inout LoopState) async throws -> Result
    #else
    /// The body of a loop without state.
    public typealias LoopBody<Result> = (inout Workflow<Definition>) async throws -> Result
    /// The body of a loop that records a state after each iteration.
    public typealias StatefulLoopBody<LoopState, Result> = (inout Workflow<Definition>, inout LoopState)
        async throws -> Result
    #endif

    /// Repeats the body until it throws.
    ///
    /// Each iteration is a separate scope. Old iterations are pruned from the history, and replay resumes in
    /// the current iteration.
    @preconcurrency
    public mutating func loop(
        _ name: String, _ body: LoopBody<Void>
    ) async throws -> Never {
        try await LoopRunner.runForever(name, in: self, body)
    }

    /// Repeats the body until it returns `.done`, and records `state` after each iteration.
    @discardableResult
    @preconcurrency
    public mutating func loop<LoopState: Codable & Sendable, Result: Codable & Sendable>(
        _ name: String, state: LoopState, _ body: StatefulLoopBody<LoopState, LoopStep<Result>>
    ) async throws -> Result {
        try await LoopRunner.run(name, in: self, state: state, keepsIterations: true, body)
    }

    /// Repeats a body that has no result, and records `state` after each iteration.
    // Without this overload, the compiler cannot infer a result type from a body that contains a mistake, and
    // asks for a bug report instead of naming the mistake.
    @_disfavoredOverload
    @discardableResult
    @preconcurrency
    public mutating func loop<LoopState: Codable & Sendable>(
        _ name: String, state: LoopState, _ body: StatefulLoopBody<LoopState, LoopStep<NoOutput>>
    ) async throws -> NoOutput {
        try await LoopRunner.run(name, in: self, state: state, keepsIterations: true, body)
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
    @preconcurrency
    public mutating func loop<Result: Codable & Sendable>(
        _ name: String, _ body: LoopBody<LoopStep<Result>>
    ) async throws -> Result {
        try await LoopRunner.run(name, in: self, state: NoInput(), keepsIterations: true) { loop, _ in
            try await body(&loop)
        }
    }
}
