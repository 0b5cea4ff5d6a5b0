import ApusProtocol
import ArgumentParser

/// The options of a command that has a preview, and needs a confirmation before it changes many actors.
struct Confirmation: ParsableArguments {
    @Flag(help: "Show what the command would do, and change nothing.")
    var preview: Bool = false

    @Flag(help: "Confirm a filter or a rewind without a question. It accepts no repeated or lost work.")
    var yes: Bool = false

    func send(_ command: Steering.Command, to target: ManagementArguments) async throws {
        try await send(request: Steering(command), to: target)
    }

    func send(request: Steering, to target: ManagementArguments) async throws {
        try await PlannedCommand(request, to: target).run(isPreview: preview, isConfirmed: yes)
    }
}

/// The operations that a command may repeat.
struct RepeatedOperations: ParsableArguments {
    @Option(
        name: .customLong("repeat"),
        help: ArgumentHelp(
            "Accept that this operation runs again, although it may have taken effect. '*' accepts all.",
            valueName: "name"))
    var names: [String] = []
}
