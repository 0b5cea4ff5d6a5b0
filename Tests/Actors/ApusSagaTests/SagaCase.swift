import Apus
import ApusBase
import ApusProtocol

/// One small saga: a scenario, and the kinds of its operations.
///
/// The program is `outer(inner(a, b), c)`, followed by a shipment that names the operations whose results it
/// has used.
struct SagaCase: Hashable, Sendable, CustomStringConvertible {
    typealias Scope = SagaScenario.Scope
    enum Operation: CaseIterable { case step, remoteStep, turn, call, child }

    static let names: [String] = ["a", "b", "c"]
    /// The interval at which `SagaProvider` makes its callers retry.
    static let tick: Duration = .minutes(20)
    static let ledger: String = "sale/ledger"

    let scenario: SagaScenario
    /// The operations `a`, `b` and `c`. The last two are optional.
    let operations: [Operation?]

    /// Creates a case, without the scenario's outage if no operation would notice it.
    /// - Parameter kinds: One kind for each operation of the scenario.
    init(_ scenario: SagaScenario, kinds: [Operation]) {
        var remaining: ArraySlice<Operation> = kinds[...]
        operations = scenario.shape.isPresent.map { $0 ? remaining.removeFirst() : nil }
        var scenario: SagaScenario = scenario
        if kinds.allSatisfy({ $0 == .turn || $0 == .call }) { scenario.hasRefundOutage = false }
        self.scenario = scenario
    }

    var description: String {
        let kinds: [String] = operations.map { $0.map { "\($0)" } ?? "-" }
        let shape: SagaScenario.Shape = scenario.shape
        let program: String = "\(shape.outer)(\(shape.inner)(\(kinds[0]), \(kinds[1])), \(kinds[2]))"
        let outage: String = scenario.hasRefundOutage ? ", refund outage" : ""
        return "\(program), responses at \(scenario.responseTicks), failure \(scenario.failure)\(outage)"
    }

    // MARK: The program

    /// Performs some operations, and returns the names of those whose results it has used.
    private typealias Part = @Sendable (inout Workflow<Sale>) async throws -> String

    var actors: [String] {
        let children: [String] = Self.names.indices.filter { operations[$0] == .child }.map { Self.names[$0] }
        return [SagaShop.sale] + children.map { "sale/child-\($0)" }
    }

    var script: Sale.Script {
        { [self] workflow, provider in
            let parts: [Part?] = Self.names.indices.map { part(at: $0, provider) }
            let nested: Part = Self.combine(scenario.shape.inner, named: "inner", parts[0], parts[1])
            let whole: Part = Self.combine(scenario.shape.outer, named: "outer", nested, parts[2])
            let used: String = try await whole(&workflow)
            try await workflow.use("ship", of: provider, for: used)
        }
    }

    static let childScript: Sale.Script = { workflow, provider in
        guard let name = try workflow.input else { return }
        try await workflow.use(name, of: provider, for: name, retry: .default)
    }

    /// The amount that the turn or the call at `index` adds to a balance, which has one digit for each.
    static func amount(at index: Int) -> Int { [1, 10, 100][index] }

    private func part(at index: Int, _ provider: SagaProvider) -> Part? {
        guard let operation = operations[index] else { return nil }
        let name: String = Self.names[index]
        return { [self] workflow in
            switch operation {
            case .step: try await workflow.use(name, of: provider, for: name, retry: .default)
            case .remoteStep:
                _ = try await workflow.reversible(name, on: Sale.task, input: .init(order: name)) {
                    try await provider.reverse($0, key: $1.idempotencyKey)
                }
            case .child:
                try await workflow.start(name, \Sales.sale, "child-\(name)", input: name, rollback: true)
                try await workflow.awaitRun("\(name) ends", \Sales.sale, "child-\(name)")
            case .turn, .call:
                let ticks: Int = scenario.responseTicks[index]
                if ticks > 0 { try await workflow.sleep("\(name) waits", for: Self.tick * ticks) }
                try await Self.book(index, as: operation, provider, in: &workflow)
            }
            return name
        }
    }

    private static func book(
        _ index: Int, as operation: Operation, _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws {
        let name: String = names[index]
        let amount: Int = amount(at: index)
        let isRejected: @Sendable () -> Bool = { provider.state.health[name] == .rejecting }
        guard operation == .call else {
            try await workflow.turn(name) { turn in
                if isRejected() { throw Unretryable("rejected") }
                turn.state.paid += amount
            } rollback: {
                $0.state.paid -= amount
            }
            return
        }
        // The ledger rejects an amount of zero.
        let sent: Int = isRejected() ? 0 : amount
        try await workflow.call(name, \Sales.sale, "ledger") {
            $0.add(sent)
        } rollback: { turn, _ in
            turn.call(\Sales.sale, "ledger") { $0.add(-amount) }
        }
    }

    private static func combine(_ scope: Scope, named name: String, _ first: Part?, _ second: Part?) -> Part {
        let parts: [Part] = [first, second].compactMap { $0 }
        return { workflow in
            switch scope {
            case .sequence:
                var used: String = ""
                for part in parts { used += try await part(&workflow) }
                return used
            case .join:
                return try await workflow.forEach(name, over: Array(parts.indices), failFast: true) {
                    try await parts[$1](&$0)
                }.joined()
            case .race:
                let branches = parts.indices.map { Branch<Sale, String>("\($0)", parts[$0]) }
                if branches.count == 1 { return try await workflow.race(name, branches[0]) }
                return try await workflow.race(name, branches[0], branches[1])
            case .loop:
                return try await workflow.loop(name, state: [String](), rollback: true) {
                    (loop, used) -> LoopStep<String> in
                    let next: String = try await parts[used.count](&loop)
                    used.append(next)
                    return used.count == parts.count ? .done(used.joined()) : .again
                }
            case .deadline:
                do {
                    return try await workflow.withDeadline(name, in: .minutes(70), parts[0])
                } catch let failure as StepFailure where failure.timedOut && parts.count == 2 {
                    guard failure.step.hasSuffix(name) else { throw failure }
                }
            case .attempt:
                do {
                    return try await workflow.attempt(name, rollback: true) { try await parts[0](&$0) }.get()
                } catch  where !(error is RunClosed) && parts.count == 2 {}
            }
            return try await parts[1](&workflow)
        }
    }
}
