import Apus
import ApusModels

extension Workflow {
    /// Calls a model once, with finite retries, and records the response.
    ///
    /// Use this method to write your own agent loop. It does not run the tools that the response calls. Each
    /// attempt is counted in the actor's database, and against the budget of an enclosing answer.
    ///
    /// ```swift
    /// let response = try await workflow.callModel("plan", model: model, ModelRequest(messages: messages))
    /// ```
    /// - Throws: ``ModelCallFailed`` or ``BudgetExceeded``.
    public mutating func callModel(
        _ name: String, model: any ChatModel, _ request: ModelRequest, options: ModelOptions = ModelOptions()
    ) async throws -> ModelResponse {
        try await callModel(name, model, request, options, scope: UsageLedger.toolScope) { $0 }
    }

    /// Calls a model once and decodes its response. A response that does not match the type is retried.
    /// - Throws: ``ModelCallFailed`` or ``BudgetExceeded``.
    public mutating func callModel<Output: Codable & Sendable>(
        _ name: String, model: any ChatModel, _ request: ModelRequest, output: Output.Type,
        options: ModelOptions = ModelOptions()
    ) async throws -> Output {
        let schema = TypedSchema(output)
        try await checkSchema(schema.problem, unlessRecorded: name)
        var request = request
        request.outputSchema = schema.json
        return try await callModel(name, model, request, options, scope: UsageLedger.toolScope) {
            try $0.output(schema)
        }
    }

    /// Throws `problem`, if any, as `InvalidTools`, unless the operation `name` is already in the history.
    func checkSchema(_ problem: String?, unlessRecorded name: String) async throws {
        guard let problem, try await remainingOperations()[name] == nil else { return }
        throw InvalidTools(description: problem)
    }

    mutating func callModel<Value: Codable & Sendable>(
        _ name: String, _ model: any ChatModel, _ request: ModelRequest, _ options: ModelOptions,
        scope: String?, runsTools: Bool = false, listedTools: [String] = [],
        accept: @escaping @Sendable (ModelResponse) throws -> Value
    ) async throws -> Value {
        let result: CallResult<Value> = try await loop(name, state: RetryState()) { loop, retries in
            let attempt = ModelAttempt(listedTools: listedTools)
            let isRetry = retries.attemptCount > 0
            let request = request.revised(after: retries)
            try await loop.reserveModelCall(options, before: "count")
            let admission: UsageLedger.Admission = try await loop.turn("count") { turn in
                let scope = try UsageLedger(db: turn.db).enclosingScope(scope)
                return try attempt.admit(
                    request, in: scope, isRetry: isRetry, runsTools: runsTools, db: turn.db)
            }
            switch admission {
            case .denied(let error): return .done(.denied(error: error))
            case .admitted(let id):
                switch try await loop.send(
                    attempt, id: id, to: model, options, after: retries,
                    accept: { response, _ in try accept(response) }, commit: { _, _ in })
                {
                case .success(let value): return .done(.success(value: value))
                case .failure(let reason)
                where reason.isReasoningRejected
                    && request.messages.contains { $0.withoutProviderData != $0 }:
                    retries.countRedirection()
                    retries.omitReasoning()
                    return .again
                case .failure(let reason):
                    do {
                        try await loop.backOff(after: reason, &retries, options)
                    } catch let error as ModelCallFailed {
                        return .done(.failed(error: error))
                    }
                    return .again
                }
            }
        }
        try await ScopeEffects.markRepeatable(name, in: self)
        switch result {
        case .success(let value): return value
        case .failed(let error): throw error
        case .denied(let error): throw error
        }
    }
}

extension ModelRequest {
    fileprivate func revised(after retries: RetryState) -> ModelRequest {
        var request = self
        request.tools.removeAll { retries.omittedTools.contains($0.name) }
        if !retries.sendsReasoning {
            request.messages = messages.map(\.withoutProviderData).filter { !$0.parts.isEmpty }
        }
        if let correction = retries.correction {
            request.messages.append(
                .user("Your previous response was discarded, because \(correction). Try again."))
        }
        return request
    }
}

private enum CallResult<Value: Codable & Sendable>: Codable, Sendable {
    case success(value: Value)
    case failed(error: ModelCallFailed)
    case denied(error: BudgetExceeded)
}
