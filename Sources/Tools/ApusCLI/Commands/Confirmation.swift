import ApusProtocol
import ArgumentParser

/// The options of a destructive command, which has a preview, and asks before it changes many actors.
struct Confirmation: ParsableArguments {
    @Flag(help: "Show what the command would do, and change nothing.")
    var preview: Bool = false

    @Flag(
        help: """
            Do not ask for confirmation. Without it, the command asks if it has a filter and is interactive, \
            and otherwise acts at once.
            """)
    var yes: Bool = false

    func send(_ command: Steering.Command, to target: ManagementArguments) async throws {
        try await send(request: Steering(command), to: target)
    }

    func send(request: Steering, to target: ManagementArguments) async throws {
        let command = PlannedCommand(request, to: target, rule: .asksIfInteractive)
        try await command.run(isPreview: preview, isConfirmed: yes)
    }
}
