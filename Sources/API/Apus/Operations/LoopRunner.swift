import ApusWorkflowCore

/// Runs the iterations of a loop, starting at the recorded one.
enum LoopRunner {
    static func runForever<Definition>(
        _ name: String, in workflow: borrowing Workflow<Definition>, rules: LoopRules,
        _ body: (inout Workflow<Definition>) async throws -> Void
    ) async throws -> Never {
        var place = try await workflow.driver.enterLoop(
            name, in: workflow.scope, state: TypedJSON([]), rules: rules)
        while true {
            var iteration = workflow.iteration(place.iteration, of: name, scope: place.scope)
            do {
                try await body(&iteration)
            } catch _ where place.isSkipped {
                // The error only ends the replay of the iteration.
            } catch {
                try await workflow.driver.failScope(place.scope, error)
                throw error
            }
            place = try await workflow.driver.nextIteration(
                of: place.loop, after: place.iteration, scope: place.scope, state: [], rules: rules)
        }
    }

    static func run<Definition, LoopState: Codable & Sendable, Result: Codable & Sendable>(
        _ name: String, in workflow: borrowing Workflow<Definition>, state: LoopState, rules: LoopRules,
        _ body: (inout Workflow<Definition>, inout LoopState) async throws -> LoopStep<Result>
    ) async throws -> Result {
        var coding = EvolvingValue<LoopState>()
        var place = try await workflow.driver.enterLoop(
            name, in: workflow.scope, state: TypedJSON(try coding.encode(state), as: LoopState.self),
            rules: rules)
        let record = workflow.recordReader(for: name)
        if let result = place.result { return try record.read(Result.self, from: result) }
        var state = try record.read(LoopState.self) { try coding.load(place.state) }
        record.check(place.state, as: LoopState.self, isLoopState: true)
        while true {
            var iteration = workflow.iteration(place.iteration, of: name, scope: place.scope)
            let step: LoopStep<Result>
            do {
                if place.isSkipped {
                    var discardedState: LoopState = state
                    _ = try? await body(&iteration, &discardedState)
                    step = .again
                } else {
                    step = try await body(&iteration, &state)
                }
            } catch {
                try await workflow.driver.failScope(place.scope, error)
                throw error
            }
            switch step {
            case .done(let result):
                try await workflow.driver.endLoop(
                    place.loop, iteration: place.iteration, scope: place.scope,
                    result: try PayloadCoding.encode(result), rules: rules)
                return result
            case .again:
                place.state = try coding.encode(state)
                let successor: UInt64 = place.iteration + 1
                place = try await workflow.driver.nextIteration(
                    of: place.loop, after: place.iteration, scope: place.scope, state: place.state,
                    rules: rules)
                // A replay skips the pruned iterations after one that owes a rollback.
                if let result = place.result { return try record.read(Result.self, from: result) }
                // Decode the state from its JSON, so that this execution and a replay see the same value.
                state = try record.read(LoopState.self) {
                    try place.iteration == successor ? coding.decode(place.state) : coding.load(place.state)
                }
            }
        }
    }
}
