import ArgumentParser
import ClientProtocol
import Foundation

/// What lets runs do something once more.
extension RunsCommand {
    struct Rewind: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Lets runs go back to an operation, and on from there.",
            discussion: """
                The operation is performed once more, with all that follows it. What it did before, inside and
                outside, stays as it is: undo it yourself where that matters. Services that the steps call get
                new idempotency keys. The command says first what has happened already, and asks.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: SteeringArguments

        @Option(
            help: ArgumentHelp(
                "The operation, by its path as `runs show` has it, or by its name.", valueName: "operation"))
        var to: String

        @Flag(help: "Only say what would happen once more.")
        var preview = false

        @Flag(help: "Do not ask.")
        var yes = false

        func validate() throws {
            guard !to.isEmpty else { throw ValidationError("--to must name an operation") }
        }

        func run() async throws {
            if !yes || preview {
                try await target.steer(.rewind(step: to, isPreview: true), common)
            }
            guard !preview else { return }
            if !yes { try Self.ask() }
            try await target.steer(.rewind(step: to), common)
        }

        private static func ask() throws {
            guard isatty(STDIN_FILENO) != 0 else {
                Console.complain("nothing is done: say --yes to go back without being asked")
                throw ExitCode(1)
            }
            Console.print("Go back? [y/N]")
            guard readLine()?.lowercased().hasPrefix("y") ?? false else { throw ExitCode(1) }
        }
    }

    struct Restart: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Lets runs begin anew. What they were is kept as the previous run.",
            discussion: """
                The actor's state stays as it is. Messages that the run has taken and not completed are taken
                again. Nothing is undone: `cancel --rollback` does that.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var target: SteeringArguments

        @Option(help: ArgumentHelp("Another input for the run, as JSON.", valueName: "json"))
        var input: String?

        func validate() throws { try RunsCommand.check(input: input) }

        func run() async throws {
            try await target.steer(.restart(input: input.map { Payload($0) }), common)
        }
    }
}

extension RunsCommand {
    static func check(input: String?) throws {
        guard let input else { return }
        do throws(JSONError) { _ = try JSONSlice.payload(checking: Array(input.utf8).span) } catch {
            throw ValidationError("the input is \(error)")
        }
    }
}
