import ApusWorkflowCore

/// A named branch of a join or a race.
///
/// Each branch receives its own workflow value and runs concurrently with the others. Its name must be unique
/// within the join or race.
public struct Branch<Definition: DurableActor, Value: Codable & Sendable>: Sendable {
    let name: String
    var role: BranchRole = .branch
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
    /// Creates a named branch that returns no result.
    // Disfavored so that a single-expression closure selects the overload that returns its value.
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
    /// `limit` caps the concurrent branches. With `failFast`, the first failure cancels the others.
    /// - Throws: ``BranchesFailed`` if any branch fails. The failed and cancelled branches are compensated
    ///   first, and the completed ones stay in effect.
    @discardableResult
    public mutating func join<each Value: Codable & Sendable>(
        _ name: String, limit: Int? = nil, failFast: Bool = false,
        _ branches: repeat Branch<Definition, each Value>
    ) async throws -> (repeat each Value) {
        let group = BranchGroup(name, in: self, .all(failFast: failFast), limit: limit)
        var requests: [ForkRequest.Branch] = []
        repeat requests.append(group.forkBranch(each branches))
        var results = try await group.run(requests).makeIterator()
        return (repeat try group.value(of: results.next(), as: (each Value).self))
    }

    /// Runs the body concurrently for each item, and returns the results in the order of the items.
    ///
    /// Compute `items` in a step or a turn: the run stalls if a replay cannot identify the item of a branch
    /// that has started. `limit` and `failFast` work as in `join`.
    /// - Throws: ``BranchesFailed``, in which each branch is named by the index of its item.
    @discardableResult
    public mutating func forEach<Item: Sendable, Value: Codable & Sendable>(
        _ name: String, over items: [Item], limit: Int? = nil, failFast: Bool = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Item) async throws -> Value
    ) async throws -> [Value] {
        try await BranchGroup(name, in: self, .all(failFast: failFast), limit: limit).runByIdentity(
            items, body)
    }

    /// Runs one branch for each item. The items must have the same order on every replay.
    @discardableResult
    package mutating func fanOut<Item: Sendable, Value: Codable & Sendable>(
        _ name: String, over items: [Item], limit: Int? = nil,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Item) async throws -> Value
    ) async throws -> [Value] {
        try await BranchGroup(name, in: self, .all(failFast: false), limit: limit).runByPosition(items, body)
    }

    /// Runs the body for any number of items, one page at a time, and returns the number of items.
    ///
    /// Finished pages are removed from the history, so their steps are not compensated. A compensation lists
    /// their rollbacks as owed.
    /// `pages` loads the page at a cursor, beginning with `first`, by a step, a turn or a call. `limit` and
    /// `failFast` work as in `join`, but at most 1,000 branches run at once.
    /// - Throws: ``BranchesFailed`` if a page cannot be loaded or an item fails. No later page starts.
    @discardableResult
    public mutating func forEach<Item, Cursor>(
        _ name: String, startingAt first: Cursor, limit: Int? = nil, failFast: Bool = false,
        pages:
            @escaping @Sendable (inout Workflow<Definition>, Cursor) async throws -> ItemPage<Item, Cursor>,
        each body: @escaping @Sendable (inout Workflow<Definition>, Item) async throws -> Void
    ) async throws -> Int {
        try await PagedFanOut(concurrencyLimit: limit, failFast: failFast, loadPage: pages, body: body).run(
            name, from: first, in: &self)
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
    /// The work of all other branches is compensated before the race returns.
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
        try await race(name, among: branches)
    }

    func race<Value>(_ name: String, among branches: [Branch<Definition, Value>]) async throws -> Value {
        let group = BranchGroup(name, in: self, .first)
        let results = try await group.run(branches.map { group.forkBranch($0) })
        let winner = results.first { if case .completed = $0 { true } else { false } }
        return try group.value(of: winner, as: Value.self)
    }
}
