import ApusBase
import ApusProtocol
import ApusTransport
import ArgumentParser

extension RunsCommand {
    struct Await: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Wait for runs to end and print their results.",
            discussion: """
                The command keeps waiting across node restarts and failovers. It exits with status 1 \
                if a run fails or is cancelled, or if the timeout expires.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var actors: ActorSelection

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp(
                "Create the actor first if necessary, with this input: JSON, @FILE, or - for standard input.",
                valueName: "json"),
            transform: JSONArgument.parse)
        var input: Payload?

        @Option(
            help: ArgumentHelp(
                "Stop waiting after this long, such as 90s, 15m or 1h.", valueName: "duration"),
            transform: Age.parse)
        var timeout: Age?

        func validate() throws {
            guard input == nil || actors.actorKind != nil else {
                throw ValidationError("--input requires a single actor; specify it as KIND KEY")
            }
        }

        func run(on node: NodeConnection) async throws {
            let deadline = ContinuousClock.now + .seconds(timeout?.seconds ?? Double(UInt32.max))
            var node = node
            node.deadline = deadline
            do {
                guard let address = try actors.singleAddress else { return try await awaitAll(node) }
                try await awaitOne(address, node)
            } catch let failure as OperatorFailure where failure.isTransient && .now >= deadline {
                if case .unreachable(_, .timedOut) = failure {
                    throw OperatorFailure.ended("timed out")
                }
                throw OperatorFailure.ended("timed out: \(failure)")
            }
        }

        private func awaitOne(_ address: ActorAddress, _ node: NodeConnection) async throws {
            let document = try await node.perform(
                input.map { .getOrCreate(input: $0) } ?? .describe, on: address)
            guard try node.decode(ActorDocument.self, from: document).run != nil else {
                throw OperatorFailure.ended("\(address) has no run")
            }
            let output = try await output(of: address, node)
            Console.print("\(common.json ? .object(["output": output]) : output)")
        }

        private func awaitAll(_ node: NodeConnection) async throws {
            var completed = 0
            var others = 0
            try await node.forEachActor(actors.selection.filter, defaultStatuses: []) { address, run in
                guard run != nil else { return }
                do throws(OperatorFailure) {
                    let output = try await output(of: address, node)
                    completed += 1
                    print(address, "\(output)", or: ["output": output])
                } catch {
                    guard case .refused(let end) = error, Self.terminalErrorCodes.contains(end.code) else {
                        throw error
                    }
                    others += 1
                    print(address, Phrases.oneLine(end.message), or: ["error": .string(end.message)])
                }
            }
            let summary = "\(completed) completed, \(others) did not complete"
            if common.json {
                Console.printError(summary)
            } else {
                Console.print(summary)
            }
            try node.omittedKinds.requireCompleteSelection()
            if others > 0 { throw ExitCode(1) }
        }

        private static let terminalErrorCodes = ["run_failed", "run_cancelled", "destroyed"]

        private func print(_ address: ActorAddress, _ text: String, or members: [String: JSONValue]) {
            guard common.json else { return Console.print("\(address)  \(text)") }
            var members = members
            members["kind"] = .string(address.kind.name)
            members["key"] = .array(address.key.parts.map(JSONValue.string))
            Console.print("\(JSONValue.object(members))")
        }

        private func output(
            of address: ActorAddress, _ node: NodeConnection
        ) async throws(OperatorFailure) -> JSONValue {
            let answer = try await node.perform(.awaitRun, on: address)
            return try node.decode(JSONValue.self, from: answer)["output"] ?? .null
        }
    }
}
