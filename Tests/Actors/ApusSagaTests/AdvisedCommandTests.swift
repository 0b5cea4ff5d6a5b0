import Apus
import ApusBase
import ApusProtocol
import TestTiers
import Testing

@testable import WorkflowTrials

/// Stops each generated program in each outage, and gives every command to its own copy of the busy actor.
@Suite("Every advised command on a busy actor")
struct AdvisedCommandTests {
    private struct Outage {
        var charging: PaymentService.Health = .up
        var shipping: PaymentService.Health = .up
        var refunding: PaymentService.Health = .up
    }

    private static let outages: [Outage] = [
        Outage(), Outage(charging: .busy), Outage(charging: .rejecting), Outage(shipping: .busy),
        Outage(shipping: .rejecting), Outage(shipping: .rejecting, refunding: .busy),
        Outage(shipping: .rejecting, refunding: .rejecting),
    ]
    private static let scripts: [Payer.Script] = GeneratedCommandTests.scripts
    /// The quick tier has each program once, and each outage at least once.
    private static let cases: [Int] = Array(
        stride(from: 0, to: scripts.count * outages.count, by: TestTier.choose(quick: 8, system: 1)))

    /// The commands that the manual and the error messages name.
    private static let manualCommands: [String] = [
        "runs cancel", "runs cancel --rollback", "runs restart", "runs restart --rollback", "runs recover",
        "runs rewind --to charge", "runs rewind --to charge --rollback", "queues skip",
        "queues redeliver --queue orders:failed", "actors delete",
    ]

    /// Returns an actor that has suffered an outage, which has just ended.
    private func makeBilling(_ number: Int) throws -> Billing {
        let outage: Outage = Self.outages[number % Self.outages.count]
        let billing = try Billing(Self.scripts[number / Self.outages.count]) { state in
            state.charging = outage.charging
            state.shipping = outage.shipping
            state.refunding = outage.refunding
        }
        try billing.node.run(for: .minutes(6))
        billing.repair()
        billing.node.confirmsPlans = false
        billing.node.followCommandsWithSlowTurns()
        return billing
    }

    @Test("W300: a command is refused and changes nothing, or the ledger balances", arguments: cases)
    func commandIsRefusedOrBalances(number: Int) throws {
        let manual: [[String]] = Self.manualCommands.map { $0.split(separator: " ").map(String.init) }
        let advisedCount: Int = try makeBilling(number).advisedCommands().count
        for index in 0..<(manual.count + advisedCount) {
            let billing: Billing = try makeBilling(number)
            let words: [String] = try (manual + billing.advisedCommands())[index]
            let earlier: [String] = try billing.observe()
            do {
                try billing.follow(words)
            } catch let error as ActorError {
                #expect(try billing.observe() == earlier, "\(words)")
                try expectCompleteChoices(in: error, number)
                continue
            }
            try billing.node.run(for: .hours(4))
            try expectBalance(of: billing, after: words)
        }
    }

    /// Each command that a refusal lists needs no further option.
    private func expectCompleteChoices(in refusal: ActorError, _ number: Int) throws {
        let lines: [Substring] = refusal.message.split(separator: "\n").filter { $0.hasPrefix("  apus ") }
        #expect(lines.isEmpty != refusal.is(.acceptanceRequired), "\(refusal)")
        for line in lines where !line.contains("runs show") {
            let words: [String] = line.replacing("'", with: "").split(separator: " ").map(String.init)
            #expect(throws: Never.self, "\(line)") { try makeBilling(number).follow(Array(words[1...])) }
        }
    }

    private func expectBalance(of billing: Billing, after words: [String]) throws {
        let owed: [Payload] = try billing.node.exists(Billing.payer) ? billing.owed : []
        let owedKeys: Set<String> = Set(owed.compactMap { $0["idempotencyKey"]?.string })
        for (order, charges) in Dictionary(grouping: billing.service.state.charges, by: \.order) {
            let open: [PaymentService.Charge] = charges.filter { !$0.isRefunded }
            let comment: Comment = "\(order) after \(words): \(charges)"
            #expect(open.count <= 1 && charges.count(where: \.isDelivered) <= 1, comment)
            #expect(open.allSatisfy { $0.isDelivered || owedKeys.contains($0.key) }, comment)
        }
    }
}

extension Billing {
    /// Returns everything that a refused command must leave as it is.
    fileprivate func observe() throws -> [String] {
        guard case .document(let history) = try node.perform(.history, on: Self.payer) else { return [] }
        let lists: [Payload] = try owed + deadLetters() + [read(ListMessages(queue: "orders"))]
        return [history.text, "\(service.state.charges)"] + lists.map(\.text)
    }

    /// Returns the arguments of the remedies for all of the actor's problems, except those that only read.
    fileprivate func advisedCommands() throws -> [[String]] {
        let address: ActorAddress = try #require(ActorAddress(path: Self.payer))
        var example = ProblemExample(address, status: RunStatus(rawValue: try #require(try status)))
        example.advice = try PayloadCoding.decode(ReadAdvice.Output.self, from: read(ReadAdvice()).bytes)
        let problems: [Payload] = try node.describe(Self.payer)["problems"]?.elements ?? []
        let reasons: [ProblemReason] = problems.compactMap {
            $0["reason"]?.string.flatMap(ProblemReason.init)
        }
        var remedies: [Remedy] = reasons.flatMap { example.remedies(for: $0) }
        for rollback in try owed {
            example.subject = .rollback(
                rollback["id"]?.integer ?? 0, operation: rollback["operation"]?.string ?? "",
                canRetry: rollback["canRetry"]?.boolean == true)
            remedies += example.remedies(for: .owedRollback)
        }
        if let letter = try deadLetters().first?["id"]?.integer {
            example.subject = .deadLetter(letter, queue: "orders:failed")
            remedies += example.remedies(for: .deadLetters)
        }
        return remedies.map(\.arguments).filter { !["show", "owed"].contains($0[1]) }
    }

    /// Sends the request for which `apus` has these arguments.
    fileprivate func follow(_ words: [String]) throws {
        func values(of option: String) -> [String] {
            zip(words, words.dropFirst()).filter { $0.0 == option }.map(\.1)
        }
        func value(of option: String) -> String? { values(of: option).first }
        let flags: [String: Steering.Options] = [
            "--rollback": .rollback, "--no-rollback": .noRollback, "--abandon": .abandon,
            "redeliver": .redeliverMessages, "discard": .discardMessages,
        ]
        var options = Steering.Options(words.dropFirst(2).compactMap { flags[$0] })
        let queue: String = value(of: "--queue") ?? "orders"
        let message: UInt64? = value(of: "--message").flatMap { UInt64($0) }
        let command: ActorCommand
        switch "\(words[0]) \(words[1])" {
        case "actors delete":
            try node.perform(.delete(CommandCondition(options: options)), on: Self.payer)
            return
        case "runs cancel":
            command = .cancel(rollback: options.isEmpty ? nil : options == .rollback)
            options = []
        case "runs recover": command = .recover
        case "runs retry": command = .retry
        case "runs restart": command = .restart(input: nil)
        case "runs rewind": command = .rewind(to: value(of: "--to") ?? "", isPreview: false)
        case "runs fail": command = .failStep(value(of: "--step"))
        case "runs complete":
            try refundByHand { "\($0["operation"]?.string ?? "")/#0" == value(of: "--step") }
            command = .completeStep(value(of: "--step"), result: nil)
        case "runs resolve":
            try refundByHand { $0["id"]?.text == value(of: "--id") }
            command = .resolveRollback(value(of: "--id").flatMap { UInt64($0) })
        case "queues skip": command = .skipMessage(message, queue: queue)
        case "queues cancel": command = .cancelMessage(message ?? 0, queue: queue)
        case "queues redeliver":
            let body: Payload? = words.contains("--body") ? Payload(#""lamp""#) : nil
            command = .redeliver(queue: queue, message: message, to: nil, body: body)
        default: throw Unretryable("the test does not know the advice \(words)")
        }
        let steering = Steering(performing: command, options: options)
        try send(request: steering.with(options: [], repeating: values(of: "--repeat"), reason: "advised"))
    }

    private func refundByHand(where matches: (Payload) -> Bool) throws {
        for rollback in try owed.filter(matches) {
            service.mark(rollback["idempotencyKey"]?.string, \.isRefunded)
        }
    }
}
