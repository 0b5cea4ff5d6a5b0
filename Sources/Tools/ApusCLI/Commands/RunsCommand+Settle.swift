import ApusBase
import ApusProtocol
import ArgumentParser

/// The commands that give a retrying step its outcome.
extension RunsCommand {
    struct Fail: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Fail a retrying step or an operation in doubt, without further attempts.",
            discussion: """
                The workflow receives a StepFailure, so rollbacks, redeliveries and dead letters follow as \
                usual. An attempt may have taken effect, so use --preview to see whether the step is rolled \
                back. A retrying rollback becomes owed.
                """)

        @OptionGroup var target: StepArguments

        func run() async throws { try await target.send(.failStep(target.step)) }
    }

    struct Complete: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            abstract: "Record that you have performed a step or a rollback by hand, and run its commit.",
            discussion: """
                The step's body does not run again, but its commit and any later rollback do. A result of \
                the wrong type is rejected before anything changes. A paused run stays paused. The \
                command also settles an operation in doubt, and the failed step of a failed run. For a \
                retrying or owed rollback, pass --step OPERATION/#0: only its `rollbackCommit:` then runs, \
                or the whole rollback of a turn, so do not also correct the actor's state.
                """)

        @OptionGroup var target: StepArguments

        @Option(
            parsing: .unconditional,
            help: ArgumentHelp("The result, unless the step returns nothing.", valueName: "json"),
            transform: JSONArgument.parse)
        var result: Payload?

        @OptionGroup var repeated: RepeatedOperations

        func run() async throws {
            try await target.send(.completeStep(target.step, result: result), repeating: repeated.names)
        }
    }
}

/// Selects one step of one run.
struct StepArguments: ParsableArguments {
    @OptionGroup var common: CommonOptions
    @OptionGroup var actor: AddressArguments
    @OptionGroup var attribution: Attribution

    @Option(help: "The step's name or path, or a rollback's path. Omit it if only one step is retrying.")
    var step: String?

    @Flag(help: "Show what the command would do, and change nothing.")
    var preview: Bool = false

    func send(_ settlement: ActorCommand, repeating names: [String] = []) async throws {
        var command = Steering(performing: settlement, options: preview ? .preview : [])
        command.repeats = names
        try await common.send(attribution.sign(command), to: actor.address)
    }
}
