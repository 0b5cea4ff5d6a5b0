import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

/// A destructive command, which can show its plan and ask for confirmation before it is sent.
struct PlannedCommand {
    /// The behavior without `--yes`.
    enum Rule {
        /// An interactive command with a filter asks. Any other acts at once.
        case asksIfInteractive
        /// Like `asksIfInteractive`, but a command with a filter that does not ask prints its plan.
        case asksOrPrintsPlan
        /// The command also needs a confirmation for one actor, and in a script.
        case alwaysAsks
    }

    private let request: Steering
    private let target: ManagementArguments
    private let rule: Rule

    init(_ request: Steering, to target: ManagementArguments, rule: Rule) {
        self.request = request
        self.target = target
        self.rule = rule
    }

    private var isBulk: Bool { target.actors.actorKind == nil }
    private var isJSON: Bool { target.common.json }
    private var canAsk: Bool { isatty(STDIN_FILENO) != 0 }
    private var isInteractive: Bool { canAsk && isatty(STDOUT_FILENO) != 0 && !isJSON }

    func run(isPreview: Bool, isConfirmed: Bool) async throws {
        let asks: Bool = rule == .alwaysAsks || (isBulk && isInteractive)
        let printsPlan: Bool = rule == .asksOrPrintsPlan && isBulk
        if isPreview {
            var plans = BulkPreview(isJSON ? .json : .text)
            _ = try await plan(with: &plans)
            if plans.rejectedCount > 0 { throw ExitCode(1) }
        } else if !isConfirmed, asks {
            try await sendIfConfirmed()
        } else if !isConfirmed, printsPlan {
            var plans = BulkPreview(.standardError)
            try await target.send(request, previewed: plan(with: &plans))
        } else {
            try await target.send(request)
        }
    }

    private func sendIfConfirmed() async throws {
        let textFormat: BulkPreview.Format = isInteractive ? .abridgedText : .text
        var plans = BulkPreview(isJSON ? .json : textFormat)
        let listing: ManagementArguments.Listing = try await plan(with: &plans)
        guard canAsk else {
            Console.printError("nothing was changed; pass --yes to \(request.name) without confirmation")
            throw ExitCode(1)
        }
        if listing.targets.isEmpty { return }
        let question: String = "Continue? [y/N]"
        if isJSON {
            Console.printError(question)
        } else {
            Console.print(question)
        }
        let answer: String = readLine() ?? ""
        guard answer.drop(while: \.isWhitespace).lowercased().hasPrefix("y") else {
            Console.printError("nothing was changed")
            throw ExitCode(1)
        }
        try await target.send(request, previewed: listing)
    }

    /// Lists the selected actors, and prints the plan of each.
    private func plan(with plans: inout BulkPreview) async throws -> ManagementArguments.Listing {
        let steering: Steering = target.attribution.sign(request.asPreview)
        var listing = ManagementArguments.Listing()
        try await target.common.perform { node in
            listing = try await target.list(for: steering, at: node)
            if isBulk {
                try await plans.show(steering, for: listing.targets, target.actors.selection.filter, at: node)
            }
        }
        if !isBulk { try await target.send(steering, previewed: listing) }
        return listing
    }
}
