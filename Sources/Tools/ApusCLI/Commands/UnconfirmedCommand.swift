import ApusBase
import ApusProtocol
import ArgumentParser

/// The options of a harmless management command, which needs no confirmation.
struct UnconfirmedCommand: ParsableArguments {
    @Flag(help: "Show what the command would do, and change nothing.")
    var preview: Bool = false

    // Scripts can pass this flag to every bulk command.
    @Flag(help: "Has no effect, because the command needs no confirmation.")
    var yes: Bool = false

    func send(_ command: Steering.Command, to target: ManagementArguments) async throws {
        try await send(request: Steering(command), to: target)
    }

    func send(request: Steering, to target: ManagementArguments) async throws {
        try await PlannedCommand(request, to: target).run(isPreview: preview, isConfirmed: true)
    }
}

/// The option of a command that executes a failed asynchronous action again.
struct RepeatFlag: ParsableArguments {
    @Flag(
        name: .customLong("repeat"),
        help: "Also execute an action that failed after a change. All its turns and calls run again.")
    var repeatsChanges: Bool = false

    var options: Steering.Options { repeatsChanges ? .repeatChanges : [] }
}
