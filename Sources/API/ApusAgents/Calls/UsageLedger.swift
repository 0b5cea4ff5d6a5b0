import Apus
import ApusModels

/// Counts model attempts in the actor's database and enforces budgets.
///
/// Usage is tracked in a tree of scopes: the actor, its answers, and their sub-agents. An attempt is charged
/// to its scope and all ancestors. An estimate is charged before the request is sent, so the attempt counts
/// even if the node crashes.
///
/// A grant reserves budget for another actor. It is a leaf scope whose whole budget counts against its
/// ancestors until it is settled with the actual usage.
struct UsageLedger {
    static let rootScope = "actor"
    /// While a tool runs, the usage scope of the `generate` call that invoked it.
    @TaskLocal static var toolScope: String?
    /// The number of rows kept in the attempt log. Deleting older rows does not affect the totals.
    private static let loggedAttemptsMax = 10_000

    enum Admission: Codable, Sendable {
        case admitted(attempt: Int)
        case denied(error: BudgetExceeded)
    }

    enum Reservation: Codable, Sendable {
        case granted(budget: Budget)
        case denied(error: BudgetExceeded)
    }

    private struct Limits: Decodable {
        var parent: String?
        var stepsMax: Int?
        var tokensMax: Int?
    }

    private struct OpenAttempt: Decodable {
        var scope: String
        var inputTokens: Int
    }

    let db: Database

    // MARK: Scopes

    /// Returns the scope name of an exchange. The number is zero-padded so that a new scope sorts last:
    /// inserting into the middle of an index page would move later entries and enlarge the journal record.
    static func scope(ofExchange number: Int) -> String {
        "exchange-\(String(repeating: "0", count: max(0, 7 - String(number).count)))\(number)"
    }

    static func usageQuery(_ scope: String) -> SQL {
        "SELECT * FROM agent_usage WHERE scope = \(scope)"
    }

    func usage(of scope: String) throws -> Usage {
        try db.first(Usage.self, Self.usageQuery(scope)) ?? Usage()
    }

    /// Creates a scope, or changes its budget.
    func open(_ scope: String, parent: String?, budget: Budget) throws {
        try db.execute(
            """
            INSERT INTO agent_usage (scope, parent, steps_max, tokens_max)
            VALUES (\(scope), \(parent), \(budget.steps), \(budget.tokens))
            ON CONFLICT (scope) DO UPDATE SET steps_max = excluded.steps_max, tokens_max = excluded.tokens_max
            """)
    }

    /// Deletes a scope and returns its usage. The totals of its ancestors are unchanged.
    func close(_ scope: String) throws -> Usage {
        let usage = try usage(of: scope)
        try db.execute("DELETE FROM agent_usage WHERE scope = \(scope)")
        return usage
    }

    /// Returns the scope that a call is charged to: the enclosing `generate`, the running answer or the
    /// actor.
    func enclosingScope(_ toolScope: String?) throws -> String {
        try AgentSchema.usage.create(in: db)
        if let toolScope, try !lineage(of: toolScope).isEmpty { return toolScope }
        guard try AgentSchema.chat.exists(in: db),
            let exchange = try Transcript(db: db).unfinishedExchanges().first,
            exchange.status == .running
        else { return Self.rootScope }
        return Self.scope(ofExchange: exchange.number)
    }

    /// The budget of a scope; `nil` if the scope does not exist.
    func budget(of scope: String) throws -> Budget? { try lineage(of: scope).first?.budget }

    // MARK: Grants

    private static func scope(ofGrant id: String) -> String { "grant-\(id)" }

    /// Returns the budget of a grant, or `nil` if the grant does not exist or is already settled.
    func grantBudget(_ id: String) throws -> Budget? { try budget(of: Self.scope(ofGrant: id)) }

    /// Reserves up to `limit` from the budgets of `scope` and its ancestors. The unused budget is divided
    /// among `shares` parallel grants.
    func reserve(_ limit: Budget, shares: Int, as id: String, in scope: String) throws -> Reservation {
        func share(of total: Int?, used: Int, committed: Int) -> Int? {
            total.map { min($0 - min($0, committed), max(1, ($0 - min($0, used)) / shares)) }
        }
        var granted = limit
        let reserved = try reservations()
        var callers = 0
        for (name, budget) in try lineage(of: scope) {
            // Hold back one model call for each enclosing tool loop, which must still send this tool's result
            // to its model.
            if name != Self.rootScope { callers += 1 }
            var used = try usage(of: name)
            used.steps += callers
            let committed = used.including(reserved[name])
            let available = Budget(
                steps: share(of: budget.steps, used: used.steps, committed: committed.steps),
                tokens: share(of: budget.tokens, used: used.totalTokens, committed: committed.totalTokens))
            guard available.steps != 0, available.tokens != 0 else {
                return .denied(error: BudgetExceeded(budget: budget, usage: committed))
            }
            granted = granted.limited(by: available)
        }
        try open(Self.scope(ofGrant: id), parent: scope, budget: granted)
        return .granted(budget: granted)
    }

    /// Releases a grant and charges the actual usage instead. Does nothing if the grant is already settled.
    func settle(grant id: String, _ usage: Usage) throws {
        guard try grantBudget(id) != nil else { return }
        try charge(usage, to: Self.scope(ofGrant: id))
        try release(grant: id)
    }

    /// Releases a grant's reserved budget without charging any usage.
    func release(grant id: String) throws { _ = try close(Self.scope(ofGrant: id)) }

    /// Returns the IDs of the unsettled budget grants that were reserved during any chat answer.
    func answerGrantIDs() throws -> [String] {
        try db.query(String.self, "SELECT substr(scope, 7) FROM agent_usage WHERE scope GLOB 'grant-*'")
            .filter { id in
                try lineage(of: Self.scope(ofGrant: id)).contains { $0.name.hasPrefix("exchange-") }
            }
    }

    /// Returns the IDs of the unsettled budget grants of one answer.
    func answerGrantIDs(ofExchange number: Int) throws -> [String] {
        let answer: String = Self.scope(ofExchange: number)
        return try answerGrantIDs().filter { id in
            try lineage(of: Self.scope(ofGrant: id)).contains { $0.name == answer }
        }
    }

    /// Adds usage to a scope and its ancestors. If the scope no longer exists, adds it only to the actor's
    /// total.
    func charge(_ usage: Usage, to scope: String) throws {
        try add(usage, to: try lineage(of: scope).map(\.name) + [Self.rootScope])
    }

    /// Returns, for each scope, the budgets of the unsettled grants among its descendants.
    private func reservations() throws -> [String: [Budget]] {
        var reserved: [String: [Budget]] = [:]
        for grant in try db.query(String.self, "SELECT scope FROM agent_usage WHERE scope GLOB 'grant-*'") {
            let scopes = try lineage(of: grant)
            for ancestor in scopes.dropFirst() {
                reserved[ancestor.name, default: []].append(scopes[0].budget)
            }
        }
        return reserved
    }

    // MARK: Attempts

    /// Counts an attempt that is about to be sent, unless a budget is exhausted.
    ///
    /// If `runsTools` is true, tools are disabled for the last step that the budgets allow, so that the model
    /// must answer. A budget of one step is exempt, because its tools could otherwise never run.
    func admit(
        _ request: inout ModelRequest, in scope: String, isRetry: Bool, runsTools: Bool
    ) throws -> Admission {
        let scopes = try lineage(of: scope)
        let reserved = try reservations()
        var callers = 0
        for (name, budget) in scopes {
            // Hold back one model call for each enclosing tool loop, which must still send this tool's result
            // to its model.
            if name != scope, name != Self.rootScope { callers += 1 }
            guard budget != .unlimited else { continue }
            let usage = try usage(of: name).including(reserved[name])
            let steps = usage.steps + callers + (isRetry ? 0 : 1)
            let stepsMax = budget.steps ?? .max
            let tokensMax = budget.tokens ?? .max
            let exceedsSteps = !isRetry && steps > stepsMax
            if usage.totalTokens >= tokensMax || exceedsSteps {
                return .denied(error: BudgetExceeded(budget: budget, usage: usage))
            }
            if runsTools, steps >= stepsMax, stepsMax > 1, !request.tools.isEmpty,
                request.toolChoice == .automatic
            {
                request.toolChoice = .disabled
            }
        }
        var charge = Usage()
        charge.steps = isRetry ? 0 : 1
        charge.attempts = 1
        charge.inputTokens = request.estimatedInputTokens
        try add(charge, to: scopes.map(\.name))
        let id = try db.execute(
            """
            INSERT INTO agent_attempts (scope, outcome, input_tokens)
            VALUES (\(scope), 'unknown', \(charge.inputTokens))
            """
        ).lastRowID
        try db.execute("DELETE FROM agent_attempts WHERE id <= \(Int(id) - Self.loggedAttemptsMax)")
        return .admitted(attempt: Int(id))
    }

    /// Records an attempt's outcome, and replaces its estimated usage with the actual usage.
    func settle<Value>(_ attempt: Int, _ outcome: AttemptOutcome<Value>) throws {
        switch outcome.result {
        case .success: try settle(attempt, as: .completed, outcome.cost)
        case .failure(let reason):
            let result: Result =
                if reason.isInterruption {
                    .interrupted
                } else if reason.code == .unreachable {
                    .unsent
                } else if reason.isRejection {
                    .rejected
                } else {
                    .failed
                }
            try settle(attempt, as: result, outcome.cost, error: reason.message.text)
        }
    }

    /// The final values of `agent_attempts.outcome`. The column is `unknown` until the attempt is settled.
    enum Result: String, Codable { case completed, failed, rejected, unsent, interrupted, stopped }

    /// Records an attempt's outcome and corrects its estimated usage, unless it is already settled.
    /// - Returns: Whether this call settled the attempt.
    @discardableResult
    func settle(_ attempt: Int, as result: Result, _ cost: AttemptCost, error: String? = nil) throws -> Bool {
        let query: SQL =
            "SELECT scope, input_tokens FROM agent_attempts WHERE id = \(attempt) AND outcome = 'unknown'"
        guard let open = try db.first(OpenAttempt.self, query) else { return false }
        let reported = cost.reported?.clamped ?? TokenUsage()
        var tokens = reported
        if result != .unsent, result != .rejected {
            if tokens.inputTokens == 0 { tokens.inputTokens = open.inputTokens }
            // Estimate from the bytes received, because providers report output tokens only at the end of a
            // response.
            if !cost.isFinal || tokens.outputTokens == 0 {
                tokens.outputTokens = max(tokens.outputTokens, estimatedTokens(bytes: cost.outputBytes))
            }
        }
        try db.execute(
            """
            UPDATE agent_attempts SET outcome = \(result), input_tokens = \(tokens.inputTokens),
                output_tokens = \(tokens.outputTokens), cached_input_tokens = \(tokens.cachedInputTokens),
                is_estimated = \(tokens != reported), error = \(error)
            WHERE id = \(attempt)
            """)
        var correction = Usage()
        correction.attempts = result == .unsent ? -1 : 0
        correction.inputTokens = tokens.inputTokens - open.inputTokens
        correction.outputTokens = tokens.outputTokens
        correction.cachedInputTokens = tokens.cachedInputTokens
        correction.reasoningTokens = tokens.reasoningTokens
        correction.cacheWriteTokens = tokens.cacheWriteTokens
        try add(correction, to: try lineage(of: open.scope).map(\.name))
        return true
    }

    /// Returns a scope and its ancestors.
    private func lineage(of scope: String) throws -> [(name: String, budget: Budget)] {
        var lineage: [(name: String, budget: Budget)] = []
        var next: String? = scope
        while let name = next, !lineage.contains(where: { $0.name == name }),
            let limits = try db.first(
                Limits.self, "SELECT parent, steps_max, tokens_max FROM agent_usage WHERE scope = \(name)")
        {
            lineage.append((name, Budget(steps: limits.stepsMax, tokens: limits.tokensMax)))
            next = limits.parent
        }
        return lineage
    }

    private func add(_ usage: Usage, to scopes: [String]) throws {
        try db.execute(
            """
            UPDATE agent_usage SET steps = steps + \(usage.steps), attempts = attempts + \(usage.attempts),
                input_tokens = input_tokens + \(usage.inputTokens),
                output_tokens = output_tokens + \(usage.outputTokens),
                cached_input_tokens = cached_input_tokens + \(usage.cachedInputTokens)
            WHERE scope IN (\(scopes))
            """)
        let optionalCounts = [
            ("reasoning_tokens", usage.reasoningTokens), ("cache_write_tokens", usage.cacheWriteTokens),
        ]
        for case (let name, let count?) in optionalCounts {
            try AgentSchema.usage.addColumn("\(name) INTEGER", in: db)
            let column = SQL(text: name)
            try db.execute(
                """
                UPDATE agent_usage SET \(column) = coalesce(\(column), 0) + \(count)
                WHERE scope IN (\(scopes))
                """
            )
        }
    }
}

extension Usage {
    /// Returns the usage that would result if all `grants` were fully spent.
    fileprivate func including(_ grants: [Budget]?) -> Usage {
        // Clamp each limit, so that a value such as `Int.max` cannot overflow the sum.
        func bounded(_ limit: Int?) -> Int { min(max(0, limit ?? 0), 1 << 40) }
        var usage = self
        for grant in grants ?? [] {
            usage.steps += bounded(grant.steps)
            usage.inputTokens += bounded(grant.tokens)
        }
        return usage
    }
}

extension TokenUsage {
    /// The counts, clamped so that they are never negative and cannot overflow a total.
    var clamped: TokenUsage {
        func bound(_ count: Int) -> Int { min(max(0, count), 1 << 32) }
        return TokenUsage(
            inputTokens: bound(inputTokens), outputTokens: bound(outputTokens),
            cachedInputTokens: bound(cachedInputTokens)
        ).withReasoningTokens(reasoningTokens.map(bound)).withCacheWriteTokens(cacheWriteTokens.map(bound))
    }
}

extension Database {
    /// Returns the total usage of this actor's model calls.
    public func modelUsage() throws -> Usage {
        guard try AgentSchema.usage.exists(in: self) else { return Usage() }
        return try UsageLedger(db: self).usage(of: UsageLedger.rootScope)
    }
}
