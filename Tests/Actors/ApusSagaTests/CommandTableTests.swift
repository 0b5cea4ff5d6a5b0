import Apus
import ApusProtocol
import Foundation
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("The tables of the effects of commands")
struct CommandTableTests {
    struct Row: Sendable, CustomTestStringConvertible {
        let testDescription: String
        /// Each command as an operator types it, and its documented effect.
        let cells: [(command: String, effect: String)]
    }

    private enum Mode: CaseIterable { case awake, hibernated, paused, stalled }

    private struct Scenario {
        let script: Payer.Script
        var charging: PaymentService.Health = .up
        var shipping: PaymentService.Health = .up
        var refunding: PaymentService.Health = .up
        var queue: String = "orders"
    }

    private static let modes: [Mode] = TestTier.choose(quick: [.hibernated], system: Mode.allCases)

    static func rows(ofTable title: String) throws -> [Row] {
        let page = URL(filePath: #filePath).appending(path: "../../../../docs/operating/managing-runs.md")
        let lines = try String(contentsOf: page.standardized, encoding: .utf8).split(separator: "\n")
        let table: [[String]] = lines.drop { !$0.hasPrefix("| \(title) |") }.prefix { $0.hasPrefix("|") }.map
        {
            $0.replacing("`", with: "").split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
        }
        let header: [String] = try #require(table.first)
        return table.dropFirst(2).map { row in
            let cells = zip(header, row).dropFirst().flatMap { commands, effect in
                commands.components(separatedBy: ", ").map { (command: $0, effect: effect) }
            }
            return Row(testDescription: row[0], cells: cells)
        }
    }

    private func start(_ scenario: Scenario, _ mode: Mode) throws -> Billing {
        let options = ActorOptions(idle: mode == .awake ? .days(9) : .seconds(30))
        let billing = try Billing(scenario.script, options: options, queue: scenario.queue) { state in
            state.charging = scenario.charging
            state.shipping = scenario.shipping
            state.refunding = scenario.refunding
        }
        try billing.node.run(for: .minutes(10))
        if scenario.refunding == .rejecting { try billing.failRejectedRefunds() }
        if mode == .paused || mode == .stalled { try billing.send(.pause(reason: "")) }
        if mode == .stalled, try billing.status == "paused" {
            billing.service.change { $0.isIncompatible = true }
            try billing.send(.resume)
            #expect(try billing.status == "stalled")
        }
        billing.repair()
        return billing
    }

    /// Previews and performs a command, and continues the run. Returns the preview, or nil if rejected.
    private func perform(_ line: String, on billing: Billing) throws -> String? {
        var options: Steering.Options = line.hasSuffix("--abandon") ? .abandon : []
        let rollsBack: Bool = line.hasSuffix("--rollback")
        let command: Steering.Command =
            switch line.prefix(while: \.isLetter) {
            case "cancel": .cancel(rollback: rollsBack)
            case "restart": .restart()
            case "rewind": .rewind(to: "open")
            default: .recover
            }
        if rollsBack, command != .cancel(rollback: true) { options.insert(.rollback) }
        if line.hasPrefix("restart") || line.hasPrefix("rewind") { options.insert(.redeliverMessages) }
        let detail: String? =
            command == .recover ? "" : try billing.sendIfAllowed(command, options.union(.preview))
        // The node of the test adds the names that the preview asks for.
        let preview: String? = detail?.components(separatedBy: "; needs --repeat ").first
        guard let response = try billing.sendIfAllowed(command, options) else { return nil }
        if command != .recover {
            #expect(preview?.drop { $0 != ";" } == response.drop { $0 != ";" }, "\(line)")
        }
        try billing.send(.resume)
        if try billing.status == "stalled" { try billing.send(.recover) }
        try billing.node.run(for: .hours(2))
        return preview
    }

    /// Returns the clauses of a preview that describe its plan, without the IDs, which differ between nodes.
    private func plan(in preview: String?) -> [String] {
        let clauses: [String] = preview?.components(separatedBy: "; ") ?? []
        return clauses.filter { $0.hasPrefix("these") || $0.contains("redelivered") }.map {
            $0.filter { !$0.isNumber }
        }
    }

    // MARK: Operations

    /// The charge's own rollback has not begun, because a later one is being retried.
    private static let attemptWithTwoRollbacks: Payer.Script = { workflow, service in
        _ = try await workflow.attempt("try", rollback: true) { scope in
            let key: String = try await scope.charge(service)
            try await scope.reversible("ship", input: NoInput()) { _, _ in
                try service.ship(key)
            } rollback: { _, _ in
                try service.refund(nil)
            }
        }
    }

    private func scenarios(ofOperation state: String) -> [Scenario] {
        switch state {
        case "Completed": [Scenario(script: Billing.saga, shipping: .busy)]
        case "In the current body of consume": [Scenario(script: Billing.consumer, shipping: .busy)]
        case "In an unfinished attempt(rollback: true)": [Scenario(script: Billing.attempt, shipping: .busy)]
        case "Its scope is rolling back":
            [
                Scenario(script: Self.attemptWithTwoRollbacks, shipping: .rejecting, refunding: .busy),
                Scenario(script: Billing.deadline, shipping: .busy, refunding: .busy),
            ]
        case "Its run is rolling back":
            [Scenario(script: Billing.saga, shipping: .rejecting, refunding: .busy)]
        case "Its rollback is owed":
            [
                Scenario(script: Billing.saga, shipping: .rejecting, refunding: .rejecting),
                Scenario(script: Billing.attempt, shipping: .rejecting, refunding: .rejecting),
                Scenario(script: Billing.deadline, shipping: .busy, refunding: .rejecting),
            ]
        case "Rolled back": [Scenario(script: Billing.saga, shipping: .rejecting)]
        default: []
        }
    }

    private func effectOnFirstCharge(_ billing: Billing) throws -> String {
        let charges: [PaymentService.Charge] = billing.service.state.charges
        let isOwed: Bool = try billing.owed.contains { $0["idempotencyKey"]?.string == charges[0].key }
        var words: [String] = (charges[0].isRefunded ? ["reversed"] : []) + (isOwed ? ["owed"] : [])
        if words.isEmpty { words = ["kept"] }
        return (words + charges.dropFirst().map { _ in "repeated" }).joined(separator: ", ")
    }

    @Test(
        "W154: each command has its documented effect on an operation",
        arguments: try rows(ofTable: "Operation"))
    func operationsFollowTable(row: Row) throws {
        let scenarios: [Scenario] = scenarios(ofOperation: row.testDescription)
        #expect(!scenarios.isEmpty)
        for (index, scenario) in scenarios.enumerated() {
            for (command, documented) in row.cells {
                var plans: Set<[String]> = []
                for mode in Self.modes {
                    let billing: Billing = try start(scenario, mode)
                    let preview: String? = try perform(command, on: billing)
                    let effect: String = preview == nil ? "rejected" : try effectOnFirstCharge(billing)
                    // The notes below the table describe this case.
                    let endsSuspendedRollback: Bool =
                        row.testDescription == "Its run is rolling back" && command == "cancel"
                        && [.paused, .stalled].contains(mode)
                    #expect(
                        effect == (endsSuspendedRollback ? "owed" : documented),
                        "\(command), \(mode), \(index)")
                    if !endsSuspendedRollback { plans.insert(plan(in: preview)) }
                }
                #expect(plans.count == 1, "\(command), \(index)")
            }
        }
    }

    // MARK: Messages

    private static func take(_ workflow: inout Workflow<Payer>) async throws {
        _ = try await workflow.next("order", from: \.orders)
        try await workflow.countDelivery()
    }

    private static let takingSaga: Payer.Script = { workflow, service in
        try await take(&workflow)
        try await workflow.buy(service)
    }

    private static let takingLoop: Payer.Script = { workflow, service in
        try await workflow.loop("orders", rollback: true) { (iteration) -> Void in
            try await takingSaga(&iteration, service)
        }
    }

    private static let finishedBranch: Payer.Script = { workflow, _ in
        _ = try await workflow.forEach("both", over: [true, false]) { branch, takes in
            if takes { try await take(&branch) } else { try await branch.idle() }
        }
    }

    private static func committing(isReversible: Bool) -> Payer.Script {
        { workflow, _ in
            let rollback: @Sendable (inout Turn<Payer>, String) throws -> Void = { _, _ in }
            try await workflow.next(
                "order", from: \.orders, commit: { turn, _ in turn.state.deliveries += 1 },
                rollback: isReversible ? rollback : nil)
            try await workflow.idle()
        }
    }

    private static let retryingConsumer: Payer.Script = { workflow, service in
        try await workflow.consume("orders", from: \.retried) { scope, _ in
            try await scope.countDelivery()
            try await scope.buy(service)
        }
    }

    private func scenario(ofMessage state: String) -> Scenario? {
        switch state {
        case "Held outside a loop": Scenario(script: Self.takingSaga, shipping: .busy)
        case "Held in a loop": Scenario(script: Self.takingLoop, shipping: .busy)
        case "Taken by a finished branch": Scenario(script: Self.finishedBranch)
        case "Taken by a run that has ended": Scenario(script: Self.takingSaga, shipping: .rejecting)
        case "Taken by a finished iteration with rollbacks": Scenario(script: Self.takingLoop)
        case "Taken by a finished iteration without rollbacks":
            Scenario { workflow, _ in
                try await workflow.loop("orders", rollback: true) { (scope) -> Void in
                    try await Self.take(&scope)
                }
            }
        case "Applied by next(commit:rollback:)": Scenario(script: Self.committing(isReversible: true))
        case "Applied by next(commit:)": Scenario(script: Self.committing(isReversible: false))
        case "In the current body of consume": Scenario(script: Billing.consumer, shipping: .busy)
        case "Handled by consume": Scenario(script: Billing.consumer)
        case "Waiting for another attempt":
            Scenario(script: Self.retryingConsumer, shipping: .rejecting, queue: "retried")
        case "A dead letter that owes a rollback":
            Scenario(script: Billing.consumer, shipping: .rejecting, refunding: .rejecting)
        default: nil
        }
    }

    @Test("W154: each command gives a message its documented fate", arguments: try rows(ofTable: "Message"))
    func messagesFollowTable(row: Row) throws {
        let scenario: Scenario = try #require(self.scenario(ofMessage: row.testDescription))
        for (command, documented) in row.cells {
            var plans: Set<[String]> = []
            for mode in Self.modes {
                let billing: Billing = try start(scenario, mode)
                let preview: String? = try perform(command, on: billing)
                let letters = try billing.read(ListMessages(queue: scenario.queue + ":failed"))["messages"]
                var fates = [String](repeating: "returns", count: try (billing.state("deliveries") ?? 1) - 1)
                fates += letters?.elements?.map { _ in "dead letter" } ?? []
                if fates.isEmpty { fates = ["consumed"] }
                #expect((preview == nil ? ["rejected"] : fates) == [documented], "\(command), \(mode)")
                plans.insert(plan(in: preview))
            }
            #expect(plans.count == 1, "\(command)")
        }
    }
}
