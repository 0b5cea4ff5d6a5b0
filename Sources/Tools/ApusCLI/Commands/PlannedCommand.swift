import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

/// A command that can show its plan, and ask for confirmation before it is sent.
///
/// An answer on a terminal also accepts the repeated or lost work that the plan has shown. `--yes` does not.
struct PlannedCommand {
    private let request: Steering
    private let target: ManagementArguments

    init(_ request: Steering, to target: ManagementArguments) {
        self.request = request
        self.target = target
    }

    private var isBulk: Bool { target.actors.actorKind == nil }
    private var isJSON: Bool { target.common.json }
    private var canAsk: Bool { isatty(STDIN_FILENO) != 0 }
    private var isInteractive: Bool { canAsk && isatty(STDOUT_FILENO) != 0 && !isJSON }
    private var hasPlan: Bool { request.actorCommand.supportedOptions.contains(.preview) }

    private var needsConfirmation: Bool {
        if case .rewind = request.actorCommand { return true }
        return isBulk
    }

    func run(isPreview: Bool, isConfirmed: Bool) async throws {
        if isPreview {
            var plans = BulkPreview(isJSON ? .json : .text)
            _ = try await plan(with: &plans)
            if plans.rejectedCount > 0 { throw ExitCode(1) }
        } else if isConfirmed {
            try await target.send(request)
        } else if needsConfirmation {
            try await sendIfConfirmed()
        } else if isInteractive, request.mayNeedAcceptance, try await lacksAcceptance() {
            try await sendIfConfirmed()
        } else {
            try await target.send(request)
        }
    }

    private func lacksAcceptance() async throws -> Bool {
        guard let address = try target.actors.singleAddress else { return false }
        var outcome: SteeringOutcome?
        try await target.common.perform { node in
            outcome = try node.decode(from: await node.sendCommand(address, request.asPreview))
        }
        return outcome?.plan?.needs != nil
    }

    private func sendIfConfirmed() async throws {
        let textFormat: BulkPreview.Format = isInteractive ? .abridgedText : .text
        var plans = BulkPreview(isJSON ? .json : textFormat)
        var listing: ManagementArguments.Listing = try await plan(with: &plans)
        guard canAsk else {
            Console.printError("nothing was changed; pass --yes to confirm the command")
            throw ExitCode(1)
        }
        if listing.targets.isEmpty { return }
        if listing.needs.values.contains(where: \.messages) {
            let choices: [Character: Steering.Options] = ["r": .redeliverMessages, "d": .discardMessages]
            listing.messageChoice = try ask(
                "Continue, and redeliver or discard the used messages? [r/d/N]", choices)
        } else {
            _ = try ask("Continue? [y/N]", ["y": true])
        }
        try await target.send(request, previewed: listing)
    }

    /// Returns the choice for the first letter of the answer, and exits if there is none.
    private func ask<Choice>(_ question: String, _ choices: [Character: Choice]) throws -> Choice {
        if isJSON {
            Console.printError(question)
        } else {
            Console.print(question)
        }
        let letter: Character? = (readLine() ?? "").lowercased().first { !$0.isWhitespace }
        guard let letter, let choice = choices[letter] else {
            Console.printError("nothing was changed")
            throw ExitCode(1)
        }
        return choice
    }

    /// Lists the selected actors, and prints the plan of each.
    private func plan(with plans: inout BulkPreview) async throws -> ManagementArguments.Listing {
        guard hasPlan else { return try await listTargets() }
        let steering: Steering = target.attribution.sign(request.asPreview)
        var listing = ManagementArguments.Listing()
        try await target.common.perform { node in
            listing = try await target.list(for: steering, at: node)
            if isBulk {
                try await plans.show(steering, for: listing.targets, target.actors.selection.filter, at: node)
                listing.needs = plans.needs
            }
        }
        if let address = try target.actors.singleAddress {
            var single: Steering = steering
            single.condition.runID = listing.targets.first?.run
            listing.needs[address] = try await target.common.send(single, to: address)?.plan?.needs
        }
        return listing
    }

    /// Previews a command for which a node has no plan. The command itself is never sent.
    private func listTargets() async throws -> ManagementArguments.Listing {
        var listing = ManagementArguments.Listing()
        try await target.common.perform { node in listing = try await target.list(for: request, at: node) }
        for selected in listing.targets {
            let status: String = selected.status.map { "; its run is \($0)" } ?? ""
            let detail: String = "would receive the \(request.name) command" + status
            if isJSON {
                Console.print(json: Payload.object(selected.address.members + ["detail": detail]).bytes)
            } else {
                Console.print("\(selected.address)  \(detail)")
            }
        }
        guard isBulk else { return listing }
        let summary: String = "\(listing.targets.count) selected; nothing was changed"
        if isJSON {
            Console.printError(summary)
        } else {
            Console.print(summary)
        }
        return listing
    }
}

extension Steering {
    fileprivate var mayNeedAcceptance: Bool {
        actorCommand.acceptsRepeats || actorCommand == .cancel(rollback: nil)
    }
}
