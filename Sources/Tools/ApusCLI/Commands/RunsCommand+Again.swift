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

        @Option(
            help: ArgumentHelp(
                "The operation's name, or its path as shown by `apus runs show`.", valueName: "operation"))
        var to: String

        func validate() throws {
            guard !to.isEmpty else { throw ValidationError("--to must be the name of an operation") }
        }

        func run() async throws {
            try await repetition.send(.rewind(to: to), to: target)
        }
    }

    struct Restart: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Restart runs from the beginning. The old history is kept as the previous run.",
            discussion: """
                The actor keeps its state. With --rollback, the run's work is reversed first. The command is \
                refused if it would repeat other work, or use a message again, unless you accept that.
                """)

        @OptionGroup var target: ManagementArguments
        @OptionGroup var repetition: RepeatArguments

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("A new input: JSON, @FILE, or - for standard input.", valueName: "json"),
            transform: JSONArgument.parse)
        var input: Payload?

        func run() async throws {
            try await repetition.send(.restart(input: input), to: target)
        }
    }
}

struct RepeatArguments: ParsableArguments {
    enum MessageChoice: String, CaseIterable, ExpressibleByArgument {
        case redeliver, discard

        var option: Steering.Options { self == .redeliver ? .redeliverMessages : .discardMessages }
    }

    @OptionGroup var confirmation: Confirmation
    @OptionGroup var repeated: RepeatedOperations

    @Flag(help: "First roll back the work that will be repeated.")
    var rollback: Bool = false

    @Flag(help: "Repeat work even if its rollback is owed. Without --rollback, wait for no rollback.")
    var abandon: Bool = false

    @Option(help: ArgumentHelp("What to do with the messages that the run has used.", valueName: "choice"))
    var messages: MessageChoice?

    func send(_ command: Steering.Command, to target: ManagementArguments) async throws {
        let options: Steering.Options = [
            rollback ? .rollback : [], abandon ? .abandon : [], messages?.option ?? [],
        ]
        let request: Steering = Steering(command).with(options: options, repeating: repeated.names)
        try await confirmation.send(request: request, to: target)
    }
}
