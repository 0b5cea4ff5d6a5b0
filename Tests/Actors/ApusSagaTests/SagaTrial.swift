import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

/// Performs a `SagaCase`, and compares the effects with the run's result and the owed rollbacks.
struct SagaTrial {
    struct Advice {
        let actor: String
        /// The arguments of `apus`.
        let words: [String]
    }

    /// The state of the actors at one moment. Reading it is a large part of a case's cost.
    private struct Observation {
        var status: String?
        /// The sum of the balances of the saga's actor and the ledger.
        var balance: Int = 0
        var owed: [Payload] = []
    }

    private static let ticksMax: Int = 12
    /// Every response and deadline is due within this time, after which a run only repeats its rollbacks.
    private static let outageTicks: Int = 6
    /// The short history makes a loop prune its first iteration. An actor hibernates within each tick, but
    /// not between the attempts of a rollback that is retried every minute.
    private static let options: ActorOptions = ActorOptions(idle: .minutes(5), retainedIterations: 1)

    let saga: SagaCase
    private let shop: SagaShop
    /// The effects of each operation that an operator has reversed outside of the provider's ledger.
    private var reversedByHand: [String: Int] = [:]
    private(set) var violations: [String] = []

    init(_ saga: SagaCase) throws {
        self.saga = saga
        shop = try SagaShop(
            Self.health(of: saga, at: 0), options: Self.options,
            child: SagaCase.childScript, saga.script)
    }

    private static func health(of saga: SagaCase, at tick: Int) -> [String: SagaProvider.Health] {
        var health: [String: SagaProvider.Health] = [
            "ship": saga.scenario.failure == .shipment ? .rejecting : .up,
            "refund": saga.scenario.hasRefundOutage ? .busy : .up,
        ]
        for (index, name) in SagaCase.names.enumerated() {
            let response: SagaProvider.Health = saga.scenario.failure == .operation(index) ? .rejecting : .up
            let sleeps: Bool = saga.operations[index] == .turn || saga.operations[index] == .call
            health[name] = sleeps || tick >= saga.scenario.responseTicks[index] ? response : .losesResponses
        }
        return health
    }

    private static func isFinal(_ status: String?) -> Bool {
        ["completed", "failed", "cancelled", "stalled"].contains(status)
    }

    private func hasEnded() throws -> Bool { Self.isFinal(try shop.status()) }

    private func work() throws {
        guard saga.operations.contains(.remoteStep) else { return }
        // One job can make the run queue the next.
        for _ in 0..<saga.operations.count(where: { $0 == .remoteStep }) { try shop.work() }
    }

    private func advance() throws {
        try shop.node.run(for: SagaCase.tick)
        try work()
    }

    /// Runs the saga with its faults. During an outage, a run may wait for a rollback instead of ending.
    mutating func suffer() throws {
        try work()
        for tick in 1...(saga.scenario.hasRefundOutage ? Self.outageTicks : Self.ticksMax) {
            if try hasEnded() { break }
            shop.provider.set(Self.health(of: saga, at: tick))
            try advance()
        }
        let observation: Observation = try observe()
        if Self.isFinal(observation.status) {
            check(observation, "after the faults")
        } else if !saga.scenario.hasRefundOutage {
            violations.append("the run has not ended")
        }
    }

    /// Returns a function that brings the node and the provider back to this moment, by way of a crash.
    func snapshot() -> () -> Void {
        let restoreNode: () -> Void = shop.node.snapshot()
        let saved: SagaProvider.State = shop.provider.state
        return { [provider = shop.provider] in
            restoreNode()
            provider.change { $0 = saved }
        }
    }

    /// Ends the faults, and expects every rollback that has code to succeed without an operator.
    mutating func heal(following advice: Advice? = nil) throws {
        shop.provider.set(Dictionary(uniqueKeysWithValues: SagaCase.names.map { ($0, .up) }))
        if let advice { try follow(advice) }
        try work()
        try advance()
        for _ in 1...Self.ticksMax {
            if try hasEnded() { break }
            try advance()
        }
        // The end of the run can interrupt a round of retries, whose successor follows within a minute.
        try shop.node.run(for: .minutes(2))
        if advice?.words[1] == "fail" { try recoverParentAfterChild() }
        let observation: Observation = try observe()
        if !Self.isFinal(observation.status) { violations.append("the run has not ended after the faults") }
        check(observation, "at the end")
        let owed: [String] = observation.owed.compactMap { $0["operation"]?.string }
        if owed.contains(where: { !$0.hasSuffix("(pruned)") }) { violations.append("\(owed) stay owed") }
    }

    // MARK: Advice

    /// Returns the commands that the node advises for the problems of each actor.
    func advice() throws -> [Advice] {
        try saga.actors.flatMap { actor -> [Advice] in
            guard let description = try ifActorExists({ try shop.node.describe(actor) }) else { return [] }
            let reasons: [String] = (description["problems"]?.elements ?? []).compactMap {
                $0["reason"]?.string
            }
            guard let address = ActorAddress(path: actor), !reasons.isEmpty else { return [] }
            let run: Payload = try #require(description["run"]?["status"])
            var example = ProblemExample(
                address, status: try PayloadCoding.decode(RunStatus.self, from: run.bytes))
            try shop.addAdvice(to: &example)
            var remedies: [Remedy] = reasons.contains("failed") ? example.remedies(for: .failed) : []
            if example.status == .rollingBack { remedies += example.remedies(for: .rollingBack) }
            for owed in try shop.owed(actor) {
                example.subject = .rollback(
                    owed["id"]?.integer ?? 0, operation: owed["operation"]?.string ?? "",
                    canRetry: owed["canRetry"]?.boolean == true)
                remedies += example.remedies(for: .owedRollback)
            }
            let commands = Set(remedies.map(\.arguments)).filter { !["show", "delete"].contains($0[1]) }
            return commands.sorted { $0.lexicographicallyPrecedes($1) }.map {
                Advice(actor: actor, words: $0)
            }
        }
    }

    private mutating func follow(_ advice: Advice) throws {
        let words: [String] = advice.words
        func value(_ option: String) -> String { words.firstIndex(of: option).map { words[$0 + 1] } ?? "" }
        let options: Steering.Options = words.contains("--rollback") ? .rollback : []
        let command: ActorCommand
        switch words[1] {
        case "recover": command = .recover
        case "retry": command = .retry
        case "cancel": command = .cancel(rollback: nil)
        case "restart": command = .restart(input: nil)
        case "rewind": command = .rewind(to: value("--to"), isPreview: false)
        case "fail":
            // The operator gives up a rollback, and retries it later.
            try shop.send(.failStep(value("--step")), to: advice.actor)
            for actor in saga.actors.reversed() where try !owedRollbacks(of: actor).isEmpty {
                _ = try? shop.send(.recover, to: actor)
            }
            return
        case "complete":
            try reverseByHand(of: advice.actor) { "\($0["operation"]?.string ?? "")/#0" == value("--step") }
            command = .completeStep(value("--step"), result: nil)
        case "resolve":
            try reverseByHand(of: advice.actor) { $0["id"]?.integer == UInt64(value("--id")) }
            command = .resolveRollback(UInt64(value("--id")))
        default:
            violations.append("the test does not know the advice")
            return
        }
        do {
            if try shop.isRefused(command, options, by: advice.actor) {
                try shop.send(command, options, to: advice.actor)
            }
        } catch let error as ActorError {
            violations.append("the advice was rejected: \(error.message)")
        }
    }

    /// A parent that is busy with another rollback lists a child's failed rollback only later, when the
    /// operator may have settled it. The parent's error then tells the operator to recover the parent.
    private func recoverParentAfterChild() throws {
        let codes: [String] = try shop.owed().compactMap { $0["error"]?["code"]?.string }
        if codes.contains("rollback_owed") { try shop.send(.recover) }
    }

    private mutating func reverseByHand(of actor: String, where matches: (Payload) -> Bool) throws {
        for operation in try shop.owed(actor).filter(matches).flatMap(Self.operations) {
            if let key = operation.key {
                shop.provider.reverseByHand(key)
            } else {
                reversedByHand[operation.name, default: 0] += 1
            }
        }
    }

    // MARK: The invariant

    /// Returns nil for a child or a ledger that the saga has not created.
    private func ifActorExists<Value>(_ read: () throws -> Value) throws -> Value? {
        do {
            return try read()
        } catch let error as ActorError where error.is(.actorNotFound) {
            return nil
        }
    }

    private func owedRollbacks(of actor: String) throws -> [Payload] {
        try ifActorExists { try shop.owed(actor) } ?? []
    }

    private func observe() throws -> Observation {
        let description: [String: Payload] = try shop.node.describe(SagaShop.sale).allMembers()
        var observation = Observation(status: description["run"]?["status"]?.string)
        observation.balance = description["state"]?["paid"].flatMap { Int($0.text) } ?? 0
        if saga.operations.contains(.call) {
            observation.balance += try ifActorExists { try shop.paid(SagaCase.ledger) ?? 0 } ?? 0
        }
        observation.owed = try saga.actors.flatMap(owedRollbacks)
        return observation
    }

    /// Returns the operations that an owed rollback stands for.
    private static func operations(of owed: Payload) -> [(name: String, key: String?)] {
        let isPruned: Bool = owed["operation"]?.string?.hasSuffix("(pruned)") == true
        return (isPruned ? owed["input"]?.elements ?? [] : [owed]).map { operation in
            let path: String = operation[isPruned ? "path" : "operation"]?.string ?? ""
            return (String(path.split(separator: "/").last ?? ""), operation["idempotencyKey"]?.string)
        }
    }

    /// Every effect is in the result, reversed or owed, and the result has each of its effects once.
    private mutating func check(_ observation: Observation, _ moment: String) {
        let open: [SagaProvider.Effect] = shop.provider.open
        let shipments: [String] = open.filter { $0.service == "ship" }.map(\.request.order)
        if shipments.count != (observation.status == "completed" ? 1 : 0) {
            violations.append("\(moment), the shipments are \(shipments)")
        }
        let owed: [(name: String, key: String?)] = observation.owed.flatMap(Self.operations)
        for (index, name) in SagaCase.names.enumerated() {
            let unlisted: Int = open.count { effect in
                effect.service == name && !owed.contains { $0.key == effect.key }
            }
            let count: Int = unlisted + observation.balance / SagaCase.amount(at: index) % 10
            let used: Int = shipments.count { $0.contains(name) }
            let excused: Int =
                owed.count { $0.name == name && $0.key == nil } + reversedByHand[name, default: 0]
            guard count < used || count > used + excused else { continue }
            violations.append("\(moment), \(name) has \(count) effects, and the result uses \(used)")
        }
    }
}
