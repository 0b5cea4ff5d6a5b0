import ApusProtocol
import ArgumentParser
import Foundation

/// The commands that repeat part or all of a run.
extension RunsCommand {
    struct Rewind: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Rewind runs to an earlier operation and continue from there.",
            discussion: """
                The operation and all later operations are executed again, with new idempotency keys. \
                Their earlier effects, on the actor's state and on external services, are not rolled \
                back: compensate them yourself where necessary. The command first shows what will be \
                repeated and asks for confirmation.
                """)

        @OptionGroup var target: ManagementArguments

        @Option(
            help: ArgumentHelp(
                "The operation's name, or its path as shown by `apus runs show`.", valueName: "operation"))
        var to: String

        @Flag(help: "Show what would be repeated without rewinding.")
        var preview = false

        @Flag(help: "Do not ask for confirmation.")
        var yes = false

        func validate() throws {
            guard !to.isEmpty else { throw ValidationError("--to must be the name of an operation") }
        }

        func run() async throws {
            var targets: [ActorSelection.Target] = []
            try await target.common.perform { node in
                targets = try await target.actors.targets(
                    at: node, defaultStatuses: Steering(.rewind(step: to)).usualStatuses)
            }
            if !yes || preview {
                try await target.sendCommand(.rewind(step: to, isPreview: true), previewed: targets)
            }
            guard !preview else { return }
            if !yes {
                guard isatty(STDIN_FILENO) != 0 else {
                    Console.printError("nothing was changed; pass --yes to rewind without confirmation")
                    throw ExitCode(1)
                }
                Console.print("Rewind? [y/N]")
                guard readLine()?.lowercased().hasPrefix("y") ?? false else { throw ExitCode(1) }
            }
            try await target.sendCommand(.rewind(step: to), previewed: targets)
        }
    }

    struct Restart: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Restart runs from the beginning. The old history is kept as the previous run.",
            discussion: """
                The actor keeps its state. Messages that the run received but did not complete \
                are redelivered. Only interrupted steps and an interrupted body of `consume` are rolled \
                back; to roll back the whole run, use `apus runs cancel --rollback`.
                """)

        @OptionGroup var target: ManagementArguments

        @Option(help: ArgumentHelp("A new input for the run, as JSON.", valueName: "json"))
        var input: String?

        func validate() throws { try RunsCommand.validateJSON(input: input) }

        func run() async throws {
            try await target.sendCommand(.restart(input: input.map { Payload($0) }))
        }
    }

    static func validateJSON(input: String?) throws {
        guard let input else { return }
        _ = try Payload.parse(option: input) { "the input is \($0)" }
    }
}
