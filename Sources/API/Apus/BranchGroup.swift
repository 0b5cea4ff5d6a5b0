import ApusWorkflowCore

/// Runs the branches of one join, race or `forEach`, and decodes their results.
struct BranchGroup<Definition: DurableActor>: Sendable {
    typealias Body<Item, Value> = @Sendable (inout Workflow<Definition>, Item) async throws -> Value

    private let instance: TypedInstance<Definition>
    private let reader: RecordReader
    private let rule: Fork.Rule
    private let limit: Int?

    init(_ name: String, in workflow: borrowing Workflow<Definition>, _ rule: Fork.Rule, limit: Int? = nil) {
        instance = workflow.instance
        reader = workflow.recordReader(for: name)
        self.rule = rule
        self.limit = limit
    }

    private var path: HistoryPath { HistoryPath(reader.path.components + [.name(reader.name)]) }

    func forkBranch<Value>(_ branch: Branch<Definition, Value>) -> ForkRequest.Branch {
        ForkRequest.Branch(name: branch.name, role: branch.role) { scope in
            var workflow = Workflow(
                instance: instance, driver: reader.driver, scope: scope, branch: scope,
                path: HistoryPath(path.components + [.name(branch.name)]))
            return try RecordedValue(encoding: try await branch.body(&workflow))
        }
    }

    /// Runs the branches, and throws `BranchesFailed` unless enough succeed to satisfy `rule`.
    ///
    /// If `order` is not empty, the result of branch `i` is returned at index `order[i]`.
    func run(
        _ branches: [ForkRequest.Branch], items: FanOutItems? = nil, order: [Int] = []
    ) async throws -> [BranchResult] {
        var results = try await reader.driver.fork(
            ForkRequest(
                name: reader.name, scope: reader.scope, rule: rule, limit: limit, branches: branches,
                items: items))
        for (index, result) in zip(order, results) { results[index] = result }
        var lastDescription: String?
        var values: [ErrorValue] = []
        let failures = zip(branches, results).compactMap { branch, result -> BranchesFailed.Branch? in
            guard case .failed(let failure) = result else { return nil }
            lastDescription = failure.errorDescription
            if let value = failure.value { values.append(value) }
            return .init(name: branch.name, type: failure.type, message: failure.message)
        }
        let isLost = rule == .first ? failures.count == branches.count : !failures.isEmpty
        guard !isLost else {
            throw BranchesFailed(
                operation: path.description, branches: failures, causeDescription: lastDescription,
                values: values)
        }
        return results
    }

    func value<Value: Decodable & Sendable>(of result: BranchResult?, as type: Value.Type) throws -> Value {
        guard case .completed(let value)? = result else {
            // Unreachable: `run` throws if a required branch did not complete.
            preconditionFailure("a join or race succeeded without a branch result")
        }
        return try reader.value(of: value, as: type)
    }

    /// Runs one branch for each item. On replay, matches items to recorded branches by identity, so the order
    /// of `items` may change.
    func runByIdentity<Item: Sendable, Value: Codable & Sendable>(
        _ items: [Item], _ body: @escaping Body<Item, Value>
    ) async throws -> [Value] {
        guard let replay = try await reader.driver.recordedItems(of: reader.name, in: reader.scope) else {
            return try await runByPosition(items, recording: identities(of: items), body)
        }
        let identities = ItemIdentity.json(of: items, matching: replay.items)
        let hasSets: (Int) -> Bool = { ItemIdentity.containsSet(items[$0]) }
        if let order = replay.items.order(of: identities, hasSets: hasSets) {
            return try await runByPosition(items, order: order, body)
        }
        guard let order = replay.order(ofChanged: identities, hasSets: hasSets) else {
            throw reader.stallOnMismatch(
                """
                the items differ from those in the history, and a branch could continue with the wrong item; \
                compute the items in a step or a turn
                """)
        }
        return try await runByPosition(
            items, order: order, recording: self.identities(of: order.map { items[$0] }), body)
    }

    private func identities<Item>(of items: [Item]) -> FanOutItems? {
        guard var identities = ItemIdentity.identities(items) else { return nil }
        if !RandomEncodings.fit(identities.randomEncodings) {
            identities.randomEncodings = []
            reader.driver.warn(
                """
                the encrypted items of "\(reader.name)" are too large to record, so a replay can stall; give \
                them an unencrypted `id`, or use a paged `forEach`
                """)
        }
        return identities
    }

    /// Runs one branch for each item. Branches are named with consecutive numbers, starting at `firstNumber`.
    ///
    /// Branch `i` processes `items[order[i]]`, or `items[i]` if `order` is nil.
    func runByPosition<Item: Sendable, Value: Codable & Sendable>(
        _ items: [Item], order: [Int]? = nil, recording identities: FanOutItems? = nil, firstNumber: Int = 0,
        _ body: @escaping Body<Item, Value>
    ) async throws -> [Value] {
        let order = order ?? Array(items.indices)
        let requests = order.enumerated().map { place, index in
            forkBranch(
                Branch(String(firstNumber + place)) { branch in try await body(&branch, items[index]) })
        }
        return try await run(requests, items: identities, order: order).map {
            try value(of: $0, as: Value.self)
        }
    }
}
