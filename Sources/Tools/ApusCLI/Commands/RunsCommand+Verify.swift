import ApusProtocol
import ArgumentParser
import Foundation

/// The commands that check, before a deployment, whether a new program can replay the unfinished runs.
extension RunsCommand {
    struct Save: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract: "Save unfinished runs to a file, one per line.",
            discussion: """
                Replay the file by passing it to your program's --verify option, or to \
                ApusNode.incompatibleRuns in a test.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var runs: OpenRuns

        @Argument(help: "The file to write.", completion: .file())
        var file: String

        func run(on node: NodeConnection) async throws {
            let count = try await runs.save(to: file, node)
            let report: JSONMembers = ["file": file, "runs": count]
            let line: String = count == 1 ? "saved 1 run to \(file)" : "saved \(count) runs to \(file)"
            Console.print(report, asJSON: common.json, or: [line])
        }
    }

    struct Verify: NodeCommand {
        static let configuration = CommandConfiguration(
            abstract:
                "Check the runs, states, messages and schedules of selected actors against a new program.",
            discussion: """
                The replay has no side effects: it runs no steps or turns and sends no messages. The \
                command exits with status 1 if any actor is incompatible. `apus verify` is faster for many \
                actors, and also checks their databases.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var runs: OpenRuns
        @OptionGroup var options: ProgramCheckOptions

        func run(on node: NodeConnection) async throws {
            let program = try ProgramCheck(options, node: node)
            defer { withExtendedLifetime(program) {} }
            let file: String = "\(program.scratch)/runs"
            let count = try await runs.save(to: file, node, statuses: [])
            guard count > 0 else {
                Console.print(program.check, asJSON: common.json, or: ["no actors match"])
                return
            }
            try await program.perform(savedRuns: file)
            try program.report(json: common.json)
        }
    }
}

/// The arguments that select unfinished runs.
struct OpenRuns: ParsableArguments {
    @OptionGroup(title: "Filter") var selection: FilterOptions

    static let unfinishedStatuses =
        ActorFilter.going + ["rollingBack", "paused", "stalled", "quarantined", "parked"]

    /// Saves the selected runs to a file, one per line, and returns how many were saved.
    func save(
        to path: String, _ node: NodeConnection, statuses: [String] = Self.unfinishedStatuses
    ) async throws -> Int {
        let file = try OutputFile(path: path)
        var count = 0
        try await node.forEachActor(selection.filter, defaultStatuses: statuses) { address, _ in
            let run = try await node.fetchHistory(address, .savedRun, onceWithin: nil)
            try file.append(run + [UInt8(ascii: "\n")])
            count += 1
        }
        try node.omittedKinds.requireCompleteSelection()
        try file.finish()
        return count
    }
}
