import ApusWorkflowCore

/// A named branch of a join or a race.
///
/// Each branch receives its own workflow value and runs concurrently with the others. Its name must be unique
/// within the join or race.
public struct Branch<Definition: DurableActor, Value: Codable & Sendable>: Sendable {
    let name: String
    let body: @Sendable (inout Workflow<Definition>) async throws -> Value

    /// Creates a named branch that runs `body`.
    public init(
        _ name: String, _ body: @escaping @Sendable (inout Workflow<Definition>) async throws -> Value
    ) {
        self.name = name
        self.body = body
    }
}

extension Branch where Value == NoOutput {
    /// A branch without a result.
    // Disfavored so that a body's result is not discarded.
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
    /// Runs branches concurrently, waits for all of them, and returns their results in order.
    ///
    /// ```swift
    /// let (users, orders) = try await workflow.join("update-all",
    ///     Branch("users") { branch in try await branch.step("update") { try await migrate("users") } },
    ///     Branch("orders") { branch in try await branch.step("update") { try await migrate("orders") } })
    /// ```
    /// - Parameters:
    ///   - name: A name that is unique within its scope.
    ///   - limit: The maximum number of concurrent branches, or `nil` for no limit.
    ///   - failFast: Whether to cancel the other branches as soon as one fails.
    ///   - branches: The branches.
    /// - Throws: ``BranchesFailed`` if any branch fails.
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

    /// Runs the body concurrently for each item, and returns the results in the order of the items.
    /// - Parameters:
    ///   - name: A name that is unique within its scope.
    ///   - items: The items, which must be the same on every replay, in any order. Other items stall the run.
    ///     `Identifiable` items are compared by their IDs, and all others by their values.
    ///   - limit: The maximum number of concurrent branches, or `nil` for no limit.
    ///   - failFast: Whether to cancel the other branches as soon as one fails.
    ///   - body: The code of one branch.
    /// - Throws: ``BranchesFailed``, in which each branch is named by the index of its item.
    @discardableResult
    public mutating func forEach<Item: Sendable, Value: Codable & Sendable>(
        _ name: String, over items: [Item], limit: Int? = nil, failFast: Bool = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Item) async throws -> Value
    ) async throws -> [Value] {
        guard let recorded = try await driver.recordedItems(of: name, in: scope) else {
            let isRecordable = (1...BranchRecord.countMax).contains(items.count)
            return try await fanOut(
                name, over: items, recording: isRecordable ? ItemIdentity.record(items) : nil, limit: limit,
                failFast: failFast, body)
        }
        guard let order = recorded.order(of: ItemIdentity.json(of: items, usesIDs: recorded.usesIDs)) else {
            throw record(of: name).mismatch(
                """
                the items differ from those in the history; compute the items in a step or a turn, and \
                keep their properties until the run ends
                """)
        }
        return try await fanOut(name, over: items, order: order, limit: limit, failFast: failFast, body)
    }

    /// Runs one branch for each item. With the defaults, the items must have the same order on every replay.
    /// - Parameter order: the index of each branch's item.
    @discardableResult
    package mutating func fanOut<Item: Sendable, Value: Codable & Sendable>(
        _ name: String, over items: [Item], order: [Int]? = nil, recording identities: FanOutItems? = nil,
        limit: Int? = nil, failFast: Bool = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Item) async throws -> Value
    ) async throws -> [Value] {
        let order = order ?? Array(items.indices)
        let requests = order.enumerated().map { place, index in
            request(Branch(String(place)) { branch in try await body(&branch, items[index]) }, of: name)
        }
        return try await fork(
            name, .all(failFast: failFast), limit: limit, requests, items: identities, order: order
        ).map { try value(of: $0, as: Value.self, name) }
    }

    /// Runs the body concurrently for each item, and waits for all of them.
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

    /// Runs branches concurrently, and returns the first successful result.
    ///
    /// The other branches are cancelled and not awaited. Messages that they took but did not complete return
    /// to their queues.
    ///
    /// ```swift
    /// let outcome = try await workflow.race("bid-or-expire",
    ///     Branch("bid") { branch in .sold(try await branch.next("wait", from: \.bids).body.amount) },
    ///     Branch("expire") { branch in
    ///         try await branch.sleep("timeout", for: .hours(24))
    ///         return Outcome.expired
    ///     })
    /// ```
    /// - Throws: ``BranchesFailed`` if all branches fail.
    public mutating func race<Value: Codable & Sendable>(
        _ name: String, _ branches: Branch<Definition, Value>...
    ) async throws -> Value {
        try await race(name, branches, isStoppable: false)
    }

    func race<Value>(
        _ name: String, _ branches: [Branch<Definition, Value>], isStoppable: Bool
    ) async throws -> Value {
        let requests = branches.map { request($0, of: name) }
        let results = try await fork(name, .first, limit: nil, requests, isStoppable: isStoppable)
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

    /// Runs the branches, and throws `BranchesFailed` unless enough succeed to satisfy the rule.
    /// - Parameter order: the position of each branch's outcome in the result.
    private func fork(
        _ name: String, _ rule: Fork.Rule, limit: Int?, _ branches: [ForkRequest.Branch],
        isStoppable: Bool = false, items: FanOutItems? = nil, order: [Int]? = nil
    ) async throws -> [BranchResult] {
        var results = try await driver.fork(
            ForkRequest(
                name: name, scope: scope, rule: rule, limit: limit, branches: branches,
                isStoppable: isStoppable, items: items))
        for (index, result) in zip(order ?? [], results) { results[index] = result }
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
            // Unreachable: `fork` throws if a required branch did not complete.
            preconditionFailure("a join or race succeeded without a branch result")
        }
        return try record(of: fork).value(of: value, as: type)
    }
}
