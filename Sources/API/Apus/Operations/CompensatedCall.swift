import ApusProtocol

/// A call or a request to another actor, and the turn that reverses it.
struct CompensatedCall<Definition: DurableActor, Output: Codable & Sendable>: Sendable {
    let name: String
    let call: OutgoingCall
    let rollback: @Sendable (inout Turn<Definition>, Output) throws -> Void

    func perform(in workflow: borrowing Workflow<Definition>) async throws -> Output {
        var call = call
        call.rollback = workflow.erasure.turnCompensation(rollback, of: name)
        call.rollback?.argumentType = self.call.inputType
        // The result is never nil, because the call has no timeout.
        let output = try await workflow.driver.call(name, in: workflow.scope, call, within: nil) ?? []
        return try workflow.recordReader(for: name).read(Output.self, from: output)
    }

    func perform(in workflow: inout Workflow<Definition>, within timeout: Duration) async throws -> Output? {
        let calling = Branch<Definition, TimedCall<Output>>("call") { branch in
            do {
                return .answered(try await perform(in: branch))
            } catch let error as ActorError {
                return .rejected(error)
            }
        }
        let timer = Branch<Definition, TimedCall<Output>>("timer") { branch in
            try await branch.sleep("timeout", for: timeout)
            return .timedOut
        }
        switch try await workflow.race(name, calling, timer) {
        case .answered(let output): return output
        case .rejected(let error): throw error
        case .timedOut: return nil
        }
    }
}

/// The recorded outcome of a compensated call with a timeout. Only a successful branch ends a race.
private enum TimedCall<Output: Codable & Sendable>: Codable, Sendable {
    case answered(Output)
    case rejected(ActorError)
    case timedOut
}
