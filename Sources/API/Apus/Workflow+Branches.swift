import WorkflowCore

/// One of the parts of a join or a race: its name, unique among them, and its code.
///
/// The code gets a workflow of its own and is executed beside that of the other branches. What branches tell
/// each other goes through their results, or through the actor's state.
public struct Branch<Definition: DurableActor, Value: Codable & Sendable>: Sendable {
    let name: String
    let body: @Sendable (inout Workflow<Definition>) async throws -> Value

    public init(
        _ name: String, _ body: @escaping @Sendable (inout Workflow<Definition>) async throws -> Value
    ) {
        self.name = name
        self.body = body
    }
}

extension Branch where Value == NoOutput {
    /// A branch without a result.
    // Where the code has a result, that is what is meant.
    @_disfavoredOverload
    public init(
        _ name: String, _ body: @escaping @Sendable (inout Workflow<Definition>) async throws -> Void
    ) {
        self.name = name
        self.body = { workflow in
            try await body(&workflow)
            return NoOutput()
        }
    }
}

extension Workflow {
    /// Runs branches side by side until all have ended, and returns their results in their order (W41).
    ///
    /// ```swift
    /// let (users, orders) = try await workflow.join("update-all",
    ///     Branch("users") { branch in try await branch.step("update") { try await migrate("users") } },
    ///     Branch("orders") { branch in try await branch.step("update") { try await migrate("orders") } })
    /// ```
    /// - Parameters:
    ///   - name: unique in its scope; the operations of a branch are found below it and the branch's name.
    ///   - limit: how many branches run at once; the others begin as those end. nil for all.
    ///   - failFast: cancel the others as soon as a branch fails.
    /// - Throws: `BranchesFailed`, which names each branch that failed.
    @discardableResult
    public mutating func join<each Value: Codable & Sendable>(
        _ name: String, limit: Int? = nil, failFast: Bool = false,
        _ branches: repeat Branch<Definition, each Value>
    ) async throws -> (repeat each Value) {
        var requests: [ForkRequest.Branch] = []
        repeat requests.append(request(each branches, of: name))
        var results = try await fork(name, .all(failFast: failFast), limit: limit, requests).makeIterator()
        return (repeat try value(of: results.next(), as: (each Value).self, name))
    }

    /// Runs the body for each item, side by side, and returns the results in the order of the items (W41).
    /// The items must be the same on each replay.
    ///
    /// - Parameters:
    ///   - limit: how many run at once; nil for all.
    ///   - failFast: cancel the others as soon as one fails.
    /// - Throws: `BranchesFailed`; a branch is named by its item's place, from 0.
    @discardableResult
    public mutating func forEach<Item: Sendable, Value: Codable & Sendable>(
        _ name: String, over items: [Item], limit: Int? = nil, failFast: Bool = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Item) async throws -> Value
    ) async throws -> [Value] {
        let requests = items.enumerated().map { place, item in
            request(Branch(String(place)) { branch in try await body(&branch, item) }, of: name)
        }
        return try await fork(name, .all(failFast: failFast), limit: limit, requests)
            .map { try value(of: $0, as: Value.self, name) }
    }

    /// The same for a body that returns nothing.
    @_disfavoredOverload
    public mutating func forEach<Item: Sendable>(
        _ name: String, over items: [Item], limit: Int? = nil, failFast: Bool = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Item) async throws -> Void
    ) async throws {
        _ = try await forEach(name, over: items, limit: limit, failFast: failFast) { branch, item in
            try await body(&branch, item)
            return NoOutput()
        }
    }

    /// Runs branches side by side; the first that completes wins, and its result is returned (W42). The
    /// others are cancelled at once, without being waited for, and messages that they took and did not
    /// complete go back into their queues. A retry or a wait in a branch fails nothing.
    ///
    /// ```swift
    /// let outcome = try await workflow.race("bid-or-expire",
    ///     Branch("bid") { branch in .sold(try await branch.next("wait", from: \.bids).body.amount) },
    ///     Branch("expire") { branch in
    ///         try await branch.sleep("timeout", for: .hours(24))
    ///         return Outcome.expired
    ///     })
    /// ```
    /// - Throws: `BranchesFailed` if all branches fail.
    public mutating func race<Value: Codable & Sendable>(
        _ name: String, _ branches: Branch<Definition, Value>...
    ) async throws -> Value {
        let results = try await fork(name, .first, limit: nil, branches.map { request($0, of: name) })
        let winner = results.first { if case .completed = $0 { true } else { false } }
        return try value(of: winner, as: Value.self, name)
    }

    private func request<Value>(
        _ branch: Branch<Definition, Value>, of fork: String
    ) -> ForkRequest.Branch {
        let (instance, driver) = (instance, driver)
        let path = HistoryPath(path.components + [.name(fork), .name(branch.name)])
        return ForkRequest.Branch(name: branch.name) { scope in
            var workflow = Workflow(
                instance: instance, driver: driver, scope: scope, branch: scope, path: path)
            return try RecordedValue(encoding: try await branch.body(&workflow))
        }
    }

    /// - Returns: results among which are enough successes for the rule.
    private func fork(
        _ name: String, _ rule: Fork.Rule, limit: Int?, _ branches: [ForkRequest.Branch]
    ) async throws -> [BranchResult] {
        let results = try await driver.fork(
            ForkRequest(name: name, scope: scope, rule: rule, limit: limit, branches: branches))
        let failures = zip(branches, results).compactMap { branch, result -> BranchesFailed.Branch? in
            guard case .failed(let failure) = result else { return nil }
            return .init(name: branch.name, type: failure.type, message: failure.message)
        }
        let isLost = rule == .first ? failures.count == branches.count : !failures.isEmpty
        guard !isLost else {
            let operation = HistoryPath(path.components + [.name(name)]).description
            throw BranchesFailed(operation: operation, branches: failures)
        }
        return results
    }

    private func value<Value: Decodable & Sendable>(
        of result: BranchResult?, as type: Value.Type, _ fork: String
    ) throws -> Value {
        guard case .completed(let value)? = result else {
            // `fork` has thrown otherwise.
            preconditionFailure("a join or race succeeded without a branch result")
        }
        return try record(of: fork).value(of: value, as: type)
    }
}
