import ApusBase
import ApusProtocol
import ArgumentParser

/// The commands for owed rollbacks.
extension RunsCommand {
    struct Owed: NodeCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "List owed rollbacks, with their operations' inputs, results and idempotency keys.",
            discussion: "Name one actor or one kind, or pass a filter. The default is all actors.")

        @OptionGroup var common: CommonOptions
        @OptionGroup(title: "Filter") var selection: FilterOptions

        @Argument(help: ArgumentHelp("The kind of the actors.", valueName: "kind"))
        var actorKind: String?

        @Argument(help: "The parts of one actor's key.")
        var key: [String] = []

        private var namesOneActor: Bool { !key.isEmpty || actorKind?.contains("/") == true }

        func validate() throws {
            if namesOneActor, try selection.filter != ActorFilter() {
                throw ValidationError("specify either one actor or a filter, not both")
            }
        }

        func run(on node: NodeConnection) async throws {
            var summary = OwedSummary()
            for address in try await addresses(at: node) {
                var after: UInt64? = 0
                while let last = after {
                    let (page, bytes) = try await node.read(ListOwedRollbacks(after: last), of: address)
                    after = page.more ? page.rollbacks.last?.id : nil
                    guard common.json else {
                        for rollback in page.rollbacks {
                            summary.add(rollback)
                            Console.print(rollback.lines(of: address))
                        }
                        continue
                    }
                    for rollback in Payload(bytes)["rollbacks"]?.elements ?? [] {
                        Console.print(
                            json: Payload.object(address.members + ["rollback": rollback.verbatim]).bytes)
                    }
                }
            }
            if !common.json { Console.print(summary.text) }
        }

        private func addresses(at node: NodeConnection) async throws -> [ActorAddress] {
            if let actorKind, namesOneActor {
                return [try AddressArguments.parse(["--", actorKind] + key).address]
            }
            var filter: ActorFilter = try selection.filter
            // A filter has only one reason. With another reason, the actors that owe nothing print nothing.
            filter.attention = filter.attention ?? AttentionReason.owedRollback.rawValue
            if let actorKind { filter.kinds.insert(actorKind) }
            var addresses: [ActorAddress] = []
            try await node.forEachActor(filter, defaultStatuses: []) { address, _ in addresses.append(address)
            }
            return addresses
        }
    }

    struct Resolve: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Clear owed rollbacks without running any code.",
            discussion: """
                The operation then counts as reversed, and a run that waits for the rollback continues. The \
                rollback's code, including `rollbackCommit:`, does not run, so correct the actor's state \
                yourself, or use `apus runs complete --step OPERATION/#0` instead. --reason is required.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var confirmation: Confirmation

        @Option(help: "The rollback's ID, as shown by `apus runs owed`.")
        var id: UInt64?

        @Flag(help: "Resolve all rollbacks that are owed or being retried.")
        var all: Bool = false

        func validate() throws {
            guard all == (id == nil) else {
                throw ValidationError("pass either --id with the ID of an owed rollback, or --all")
            }
            guard confirmation.preview || !target.attribution.reason.isEmpty else {
                throw ValidationError(
                    "pass --reason with how the operation was reversed, or why it need not be")
            }
            if id != nil { try target.requireOneActor(for: "--id") }
        }

        func run() async throws {
            try await confirmation.send(.resolveRollback(id), to: target)
        }
    }
}

extension ListOwedRollbacks.Rollback {
    /// Returns the command that records a reversal by hand, or finishes a recorded reversal.
    private func settlement(at address: ActorAddress) -> Remedy {
        if isReversedByHand { return ProblemExample.resumption(at: address) }
        // The error of a deferred rollback advises `resolve`, which also stops its retries.
        let canComplete: Bool = canRetry == true && isDeferred != true
        return ProblemExample.settlement(ofRollback: id, of: operation, canRetry: canComplete, at: address)
    }

    func lines(of address: ActorAddress) -> [String] {
        // Print the whole error, because its end can contain the remedy.
        let errorParts: [String] = [error.type, error.message, error.description].compactMap { $0 }
        // The input of a loop's pruned rollbacks lists the keys that a reversal by hand needs.
        let inputColumns: Int = operation.hasSuffix("/(pruned)") ? .max : 200
        let facts: KeyValuePairs<String, String?> = [
            "error": errorParts.joined(separator: ": "), "failed": Phrases.time(failedAt), "to": to,
            "input": input.map { Phrases.preview($0, inputColumns) },
            "result": result.map { Phrases.preview($0, 200) },
            "step key": idempotencyKey,
            "retry": canRetry == true
                ? "possible until a restart or a rewind discards the operation"
                : "impossible, because a replay cannot reach the operation",
            "resend": hasExpiredKey && canRetry == true
                ? ProblemExample.decisions(onRollbackOf: operation, at: address).last?.command : nil,
            "by hand": settlement(at: address).purpose, "settle": settlement(at: address).command,
        ]
        let details: [String] = facts.compactMap { title, value in
            value.map { ActorText.line(title, Phrases.oneLine($0), .automatic) }
        }
        return ["\(address)  ID \(id)  \(Phrases.oneLine(operation))"] + details
    }
}
