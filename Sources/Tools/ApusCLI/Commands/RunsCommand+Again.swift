import ApusProtocol
import ArgumentParser

/// The commands that repeat part or all of a run.
extension RunsCommand {
    struct Rewind: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Rewind runs to an earlier operation and continue from there.",
            discussion: """
                The operation and all later operations are executed again, with new idempotency keys. \
                Pass --rollback to reverse their earlier effects first. The command shows its plan and \
                asks for confirmation.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var repetition: RepeatArguments

        @Flag(
            help: """
                Do not ask for confirmation. Without it, the command asks, or exits with status 1 if its \
                input is not a terminal.
                """)
        var yes: Bool = false

        @Option(
            help: ArgumentHelp(
                "The operation's name, or its path as shown by `apus runs show`.", valueName: "operation"))
        var to: String

        func validate() throws {
            guard !to.isEmpty else { throw ValidationError("--to must be the name of an operation") }
        }

        func run() async throws {
            let request = Steering(.rewind(to: to), options: repetition.options)
            let command = PlannedCommand(request, to: target, rule: .alwaysAsks)
            try await command.run(isPreview: repetition.preview, isConfirmed: yes)
        }
    }

    struct Restart: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Restart runs from the beginning. The old history is kept as the previous run.",
            discussion: """
                The actor keeps its state. With --rollback, the run's work is reversed first, and its \
                messages are delivered again. Without it, completed steps are repeated, and only the \
                messages that an unfinished run still holds return.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var repetition: RepeatArguments

        @Flag(
            help: """
                Do not ask for confirmation. Without it, the command asks if it has a filter and is \
                interactive; otherwise it acts at once, and prints a filter's plan on standard error.
                """)
        var yes: Bool = false

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("A new input: JSON, @FILE, or - for standard input.", valueName: "json"),
            transform: JSONArgument.parse)
        var input: Payload?

        func run() async throws {
            let request = Steering(.restart(input: input), options: repetition.options)
            let command = PlannedCommand(request, to: target, rule: .asksOrPrintsPlan)
            try await command.run(isPreview: repetition.preview, isConfirmed: yes)
        }
    }
}

struct RepeatArguments: ParsableArguments {
    @Flag(help: "Show what the command would do, and change nothing.")
    var preview: Bool = false

    @Flag(help: "First roll back the work that will be repeated, and deliver its messages again.")
    var rollback: Bool = false

    @Flag(help: "Repeat work even if its rollback is owed. Without --rollback, wait for no rollback.")
    var abandon: Bool = false

    var options: Steering.Options { [rollback ? .rollback : [], abandon ? .abandon : []] }
}
