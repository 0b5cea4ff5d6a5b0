import ApusBase
import ApusProtocol
import ArgumentParser

/// The options of a management command that never asks for confirmation.
struct UnconfirmedCommand: ParsableArguments {
    @Flag(help: "Show what the command would do, and change nothing.")
    var preview: Bool = false

    // Scripts can pass this flag to every bulk command.
    @Flag(help: "Has no effect. Without it, the command acts at once.")
    var yes: Bool = false

    func send(
        _ command: Steering.Command, options: Steering.Options = [], to target: ManagementArguments
    ) async throws {
        try await send(request: Steering(command, options: options), to: target)
    }

    func send(request steering: Steering, to target: ManagementArguments) async throws {
        if !preview {
            try await target.send(steering)
        } else if steering.actorCommand.supportedOptions.contains(.preview) {
            try await target.send(steering.asPreview)
        } else {
            try await listTargets(of: steering, target)
        }
    }

    /// Previews a command for which a node has no plan. The command itself is never sent.
    private func listTargets(of steering: Steering, _ arguments: ManagementArguments) async throws {
        var targets: [ActorSelection.Target] = []
        try await arguments.common.perform { node in
            targets = try await arguments.list(for: steering, at: node).targets
        }
        for target in targets {
            let status: String = target.status.map { "; its run is \($0)" } ?? ""
            let detail: String =
                "would receive the \(steering.name) command" + status
            if arguments.common.json {
                Console.print(json: Payload.object(target.address.members + ["detail": detail]).bytes)
            } else {
                Console.print("\(target.address)  \(detail)")
            }
        }
        guard try arguments.actors.singleAddress == nil else { return }
        let summary: String = "\(targets.count) selected; nothing was changed"
        if arguments.common.json {
            Console.printError(summary)
        } else {
            Console.print(summary)
        }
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
