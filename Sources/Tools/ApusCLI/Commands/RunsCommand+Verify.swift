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
            if try program.supportsSavedRuns() {
                try await program.perform(savedRuns: file)
                await program.compareEditions(asksNodes: true)
                try program.report(json: common.json)
            } else {
                try checkWithEarlierRelease(file, count: count)
            }
        }

        /// Runs a program that prints its own verdict.
        private func checkWithEarlierRelease(_ file: String, count: Int) throws {
            let with: String = options.with
            guard !options.rollback, options.accept.isEmpty, options.deployed == nil else {
                throw OperatorFailure.ended("\(with) does not support these options here; use `apus verify`")
            }
            let output = URL(filePath: file + ".output")
            try Data().write(to: output)
            let status = try ProgramCheck.execute(
                with, ["--verify", file], output: FileHandle(forWritingTo: output))
            let printed = String(decoding: try Data(contentsOf: output), as: UTF8.self)
            let verdict: String = printed.trimmingCharacters(in: .newlines)
            Console.print(["output": verdict], asJSON: common.json, or: [verdict])
            guard status == 0 else { throw ExitCode(1) }
            guard printed.contains("\(count) checked") else {
                throw OperatorFailure.ended(
                    "\(with) did not report a result; check that it is an Apus program")
            }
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
