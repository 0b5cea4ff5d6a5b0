import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

/// The options that all management commands share: the node, the target actors and the operator name for the
/// audit log.
struct ManagementArguments: ParsableArguments {
    /// The actors that a command has selected, and the reasons why matching actors may be missing.
    struct Listing {
        var targets: [ActorSelection.Target] = []
        var omissions: OmittedKinds = OmittedKinds()
        /// The options that each actor's plan has asked for, and that the operator has confirmed.
        var needs: [ActorAddress: Acceptance] = [:]
        var messageChoice: Steering.Options = []

        func confirmed(_ steering: Steering, for address: ActorAddress) -> Steering {
            needs[address].map { steering.accepting($0, messages: messageChoice) } ?? steering
        }
    }

    @OptionGroup var common: CommonOptions
    @OptionGroup var actors: ActorSelection
    @OptionGroup var attribution: Attribution

    /// Returns the operator name to record with a command, which defaults to `$USER`.
    static func operatorName(_ named: String?) -> String {
        named ?? ProcessInfo.processInfo.environment["USER"] ?? ""
    }

    func list(for steering: Steering, at node: NodeConnection) async throws -> Listing {
        let statuses: [String] = steering.listedStatuses(with: try actors.selection.filter)
        let targets: [ActorSelection.Target] = try await actors.targets(at: node, defaultStatuses: statuses)
        return Listing(targets: targets, omissions: node.omittedKinds)
    }

    /// Sends the command to each selected actor in turn, and prints the results. If `previewed` is given, the
    /// command applies only to those runs.
    func send(_ command: Steering, previewed: Listing? = nil) async throws {
        var steering: Steering = attribution.sign(command)
        if let address = try actors.singleAddress {
            steering.condition.runID = previewed?.targets.first?.run
            try await common.send(previewed?.confirmed(steering, for: address) ?? steering, to: address)
            return
        }
        var counts = (changed: 0, same: 0, skipped: 0, refused: 0)
        let filter = try actors.selection.filter
        var listing: Listing = previewed ?? Listing()
        try await common.perform { node in
            if previewed == nil { listing = try await list(for: steering, at: node) }
            for target in listing.targets {
                let confirmed: Steering = listing.confirmed(steering, for: target.address)
                try await sendCommand(
                    target.address, confirmed.limited(to: filter, run: target.run), node, &counts)
            }
        }
        let summary =
            "\(counts.changed) changed, \(counts.same) unchanged, \(counts.refused) rejected"
            + (counts.skipped > 0 ? ", \(counts.skipped) skipped" : "")
        if common.json { Console.printError(summary) } else { Console.print(summary) }
        try await OperatorCommand.perform { try listing.omissions.requireCompleteSelection() }
        if counts.refused > 0 { throw ExitCode(1) }
    }

    private func sendCommand(
        _ address: ActorAddress, _ steering: Steering, _ node: NodeConnection,
        _ counts: inout (changed: Int, same: Int, skipped: Int, refused: Int)
    ) async throws {
        let resultText: String
        do throws(OperatorFailure) {
            let outcome: SteeringOutcome = try node.decode(from: await node.sendCommand(address, steering))
            if outcome.changed {
                counts.changed += 1
            } else if outcome.isSkipped {
                counts.skipped += 1
            } else {
                counts.same += 1
            }
            resultText = outcome.detail
        } catch .refused(let error) where error.is(.actorNotFound) {
            counts.skipped += 1
            resultText = "skipped: the actor no longer exists"
        } catch {
            guard case .refused(let cause) = error else { throw error }
            counts.refused += 1
            let refusal = OperatorFailure.refused(cause.addingToChoices(common.connectionArguments))
            resultText = "rejected: \(refusal)"
        }
        guard common.json else {
            let lines: [String] = resultText.split(separator: "\n").map { Phrases.oneLine(String($0)) }
            Console.print("\(address)  " + lines.joined(separator: "\n    "))
            return
        }
        Console.print(json: Payload.object(address.members + ["detail": resultText]).bytes)
    }
}

/// The author and the reason of a command, which the run's history records.
struct Attribution: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The name to record if the node requires no token (default: $USER).", valueName: "name"))
    var by: String?

    @Option(help: "The reason to record with the command.")
    var reason: String = ""

    func sign(_ command: Steering) -> Steering {
        var signed: Steering = command
        signed.by = ManagementArguments.operatorName(by)
        signed.givenReason = reason
        return signed
    }
}

extension CommonOptions {
    /// Sends a command to one actor, and prints its outcome. Fails if it finds nothing to settle or correct.
    @discardableResult
    func send(_ steering: Steering, to address: ActorAddress) async throws -> SteeringOutcome? {
        var applies: Bool = true
        var received: SteeringOutcome?
        try await perform { node in
            let document = try await node.sendCommand(address, steering)
            let outcome: SteeringOutcome = try node.decode(from: document)
            applies = outcome.changed || outcome.plan != nil
            received = outcome
            if json {
                Console.print(json: document)
            } else if steering.isPreview {
                Console.print(Phrases.plan(outcome.detail, of: address))
            } else {
                Console.print("\(address)  \(Phrases.oneLine(outcome.detail))")
            }
        }
        switch steering.actorCommand {
        case .failStep, .completeStep, .skipMessage, .redeliver(_, _, _, body: .some):
            if !applies { throw ExitCode(1) }
        default: break
        }
        return received
    }
}

extension NodeConnection {
    /// Sends a command with an idempotency key, so that it takes effect once even if it is retried.
    package func sendCommand(
        _ address: ActorAddress, _ steering: Steering
    ) async throws(OperatorFailure) -> [UInt8] {
        try await perform(.steer(steering), on: address, key: UUID().uuidString)
    }
}
