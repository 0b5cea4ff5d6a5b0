import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import TestTiers
import Testing

/// Performs a `SagaCase`, and compares the effects with the run's result and the owed rollbacks.
private struct SagaTrial {
    struct Advice {
        let actor: String
        /// The arguments of `apus`.
        let words: [String]
    }

    private static let ticksMax: Int = 12

    let saga: SagaCase
    private let shop: SagaShop
    /// The effects of each operation that an operator has reversed outside of the provider's ledger.
    private var reversedByHand: [String: Int] = [:]
    private(set) var violations: [String] = []

    init(_ saga: SagaCase, edition: Edition?) throws {
        self.saga = saga
        // The short history makes a loop prune its first iteration.
        shop = try SagaShop(
            Self.health(of: saga, at: 0), options: ActorOptions(retainedIterations: 1), edition: edition,
            child: SagaCase.childScript, saga.script)
    }

    private static func health(of saga: SagaCase, at tick: Int) -> [String: SagaProvider.Health] {
        var health: [String: SagaProvider.Health] = [
            "ship": saga.failure == .shipment ? .rejecting : .up,
            "refund": saga.hasRefundOutage ? .busy : .up,
        ]
        for (index, name) in SagaCase.names.enumerated() {
            let response: SagaProvider.Health = saga.failure == .operation(index) ? .rejecting : .up
            let sleeps: Bool = saga.operations[index] == .turn || saga.operations[index] == .call
            health[name] = sleeps || tick >= saga.responseTicks[index] ? response : .losesResponses
        }
        return health
    }

    private var hasEnded: Bool {
        ["completed", "failed", "cancelled", "stalled", nil].contains(try? shop.status())
    }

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
        for tick in 1...Self.ticksMax where !hasEnded {
            shop.provider.set(Self.health(of: saga, at: tick))
            try advance()
        }
        if hasEnded {
            try check("after the faults")
        } else if !saga.hasRefundOutage {
            violations.append("the run has not ended")
        }
    }

    /// Ends the faults, and expects every rollback that has code to succeed without an operator.
    mutating func heal(following advice: Advice? = nil) throws {
        shop.provider.set(Dictionary(uniqueKeysWithValues: SagaCase.names.map { ($0, .up) }))
        if let advice { try follow(advice) }
        try work()
        try advance()
        for _ in 1...Self.ticksMax where !hasEnded { try advance() }
        // The end of the run can interrupt a round of retries, whose successor follows within a minute.
        try shop.node.run(for: .minutes(2))
        if !hasEnded { violations.append("the run has not ended after the faults") }
        try check("at the end")
        let owed: [String] = try owedRollbacks().compactMap { $0["operation"]?.string }
        if owed.contains(where: { !$0.hasSuffix("(pruned)") }) { violations.append("\(owed) stay owed") }
    }

    // MARK: Advice

    private var existingActors: [String] { saga.actors.filter { (try? shop.status($0)) != nil } }

    /// Returns the commands that the node advises for the problems of each actor.
    func advice() throws -> [Advice] {
        try existingActors.flatMap { actor -> [Advice] in
            let description: Payload = try shop.node.describe(actor)
            let reasons: [String] = (description["problems"]?.elements ?? []).compactMap {
                $0["reason"]?.string
            }
            guard let address = ActorAddress(path: actor), !reasons.isEmpty else { return [] }
            let run: Payload = try #require(description["run"]?["status"])
            var example = ProblemExample(
                address, status: try PayloadCoding.decode(RunStatus.self, from: run.bytes))
            let output: Payload = try shop.document(.read(ReadAdvice()), of: actor)
            example.advice = try PayloadCoding.decode(ReadAdvice.Output.self, from: output.bytes)
            for child in example.advice?.awaitedChildren ?? []
            where try shop.node.json("run", "closedBy", of: child.address) == #""parent""# {
                example.advice?.excludeRecovery(awaiting: child)
            }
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
        case "cancel": command = .cancel(rollback: false)
        case "restart": command = .restart(input: nil)
        case "rewind": command = .rewind(step: value("--to"), isPreview: false)
        case "fail":
            // The operator gives up a rollback, and retries it later.
            try shop.send(.failStep(value("--step")), to: advice.actor)
            for actor in existingActors.reversed() where try !shop.owed(actor).isEmpty {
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
            try shop.send(command, options, to: advice.actor)
        } catch let error as ActorError {
            violations.append("the advice was rejected: \(error.message)")
        }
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

    private func owedRollbacks() throws -> [Payload] { try existingActors.flatMap(shop.owed) }

    /// Returns the operations that an owed rollback stands for.
    private static func operations(of owed: Payload) -> [(name: String, key: String?)] {
        let isPruned: Bool = owed["operation"]?.string?.hasSuffix("(pruned)") == true
        return (isPruned ? owed["input"]?.elements ?? [] : [owed]).map { operation in
            let path: String = operation[isPruned ? "path" : "operation"]?.string ?? ""
            return (String(path.split(separator: "/").last ?? ""), operation["idempotencyKey"]?.string)
        }
    }

    /// Every effect is in the result, reversed or owed, and the result has each of its effects once.
    private mutating func check(_ moment: String) throws {
        let open: [SagaProvider.Effect] = shop.provider.open
        let shipments: [String] = open.filter { $0.service == "ship" }.map(\.request.order)
        if shipments.count != (try shop.status() == "completed" ? 1 : 0) {
            violations.append("\(moment), the shipments are \(shipments)")
        }
        let owed: [(name: String, key: String?)] = try owedRollbacks().flatMap(Self.operations)
        let balance: Int = try (shop.paid() ?? 0) + ((try? shop.paid(SagaCase.ledger)) ?? 0)
        for (index, name) in SagaCase.names.enumerated() {
            let unlisted: Int = open.count { effect in
                effect.service == name && !owed.contains { $0.key == effect.key }
            }
            let count: Int = unlisted + balance / SagaCase.amount(at: index) % 10
            let used: Int = shipments.count { $0.contains(name) }
            let excused: Int =
                owed.count { $0.name == name && $0.key == nil } + reversedByHand[name, default: 0]
            guard count < used || count > used + excused else { continue }
            violations.append("\(moment), \(name) has \(count) effects, and the result uses \(used)")
        }
    }
}

/// `APUS_SAGA_CASES` sets the number of cases to sample. The value `all` runs every case.
@Suite("Every small saga, with every order of responses, failure and advised command")
struct EnumeratedSagaTests {
    /// A prime that does not divide the number of cases, so that its multiples visit each case once.
    private static let stride: Int = 104_729
    private static let setting: String? = ProcessInfo.processInfo.environment["APUS_SAGA_CASES"]

    private static func sample(_ count: Int) -> [(index: Int, saga: SagaCase)] {
        var cases: [(index: Int, saga: SagaCase)] = []
        for number in 0..<SagaCase.indexCount {
            if cases.count == count { break }
            let index: Int = number * stride % SagaCase.indexCount
            if let saga = SagaCase(index: index) { cases.append((index, saga)) }
        }
        return cases
    }

    /// Performs a case without a command, and then once for each advised command.
    private func violations(of saga: SagaCase, edition: Edition?) throws -> (found: [String], runCount: Int) {
        var plain = try SagaTrial(saga, edition: edition)
        try plain.suffer()
        let commands: [SagaTrial.Advice] = try plain.advice()
        try plain.heal()
        var found: [String] = plain.violations
        for advice in commands where found.isEmpty {
            var trial = try SagaTrial(saga, edition: edition)
            try trial.suffer()
            try trial.heal(following: advice)
            found += trial.violations.map { "with \(advice.words.joined(separator: " ")): \($0)" }
        }
        return (found, 1 + commands.count)
    }

    @Test("W280 W281 W282: every effect is in the result, reversed or owed, and none happens twice")
    func everyEffectIsAccountedFor() throws {
        let share: Int = TestTier.choose(quick: 12, system: 100)
        let cases = Self.sample(Self.setting == "all" ? .max : Self.setting.flatMap { Int($0) } ?? share)
        var runCount: Int = 0
        for (index, saga) in cases {
            let result = try violations(of: saga, edition: .v1)
            #expect(result.found.isEmpty, "case \(index): \(saga)")
            runCount += result.runCount
        }
        guard Self.setting != nil else { return }
        print("checked \(cases.count) of \(Self.sample(.max).count) cases in \(runCount) runs")
    }

    @Test("Without the edition, the enumeration finds an effect that is neither used, reversed nor owed")
    func oldRulesLoseEffects() throws {
        let races: [SagaCase] = Self.sample(400).map(\.saga).filter {
            $0.outer == .race || $0.outer == .deadline
        }
        #expect(
            try races.contains { saga in
                try violations(of: saga, edition: nil).found.contains { $0.contains("the result uses") }
            })
    }
}
