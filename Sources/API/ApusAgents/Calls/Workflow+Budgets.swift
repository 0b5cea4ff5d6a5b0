import Apus

/// A part of an agent's budget that is reserved for another actor.
public struct BudgetGrant: Hashable, Sendable, Codable {
    let id: String
    /// The budget to pass to the other actor.
    public let budget: Budget
}

extension Workflow {
    /// Reserves a part of the remaining budget for model calls that another actor makes.
    ///
    /// Until you call ``settleBudget(_:_:usage:)``, the whole grant counts against the enclosing budgets.
    ///
    /// ```swift
    /// let grant = try await workflow.reserveBudget("reserve", upTo: Budget(steps: 5))
    /// try await workflow.start("start", \Shop.researcher, key, input: grant.budget)
    /// let usage = try await workflow.awaitRun("wait", \Shop.researcher, key)
    /// try await workflow.settleBudget("settle", grant, usage: usage)
    /// ```
    /// - Throws: ``BudgetExceeded`` if nothing remains.
    public mutating func reserveBudget(_ name: String, upTo limit: Budget) async throws -> BudgetGrant {
        try await reserveBudget(name, upTo: limit, id: "\(uuid())", shares: 1)
    }

    /// Releases a grant, and adds the other actor's usage to the enclosing budgets.
    public mutating func settleBudget(_ name: String, _ grant: BudgetGrant, usage: Usage) async throws {
        try await turn(name) { try UsageLedger(db: $0.db).settle(grant: grant.id, usage) }
    }

    mutating func reserveBudget(
        _ name: String, upTo limit: Budget, id: String, shares: Int,
        granted: @escaping @Sendable (inout Turn<Definition>, _ scope: String) throws -> Void = { _, _ in },
        rollback: (@Sendable (inout Turn<Definition>) throws -> Void)? = nil
    ) async throws -> BudgetGrant {
        let toolScope = UsageLedger.toolScope
        let reserve: @Sendable (inout Turn<Definition>) throws -> UsageLedger.Reservation = { turn in
            let ledger = UsageLedger(db: turn.db)
            let scope = try ledger.enclosingScope(toolScope)
            let reservation = try ledger.reserve(limit, shares: shares, as: id, in: scope)
            if case .granted = reservation { try granted(&turn, scope) }
            return reservation
        }
        let reservation: UsageLedger.Reservation
        if let rollback {
            reservation = try await turn(name, reserve) { turn, _ in try rollback(&turn) }
        } else {
            reservation = try await turn(name, reserve)
        }
        switch reservation {
        case .granted(let budget): return BudgetGrant(id: id, budget: budget)
        case .denied(let error): throw error
        }
    }
}
