import ApusProtocol
import ArgumentParser
import Foundation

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
}

/// The arguments that select unfinished runs.
struct OpenRuns: ParsableArguments {
    @OptionGroup(title: "Filter") var selection: FilterOptions

    static let unfinishedStatuses =
        ActorFilter.going + ["rollingBack", "paused", "stalled", "quarantined", "parked"]

    /// Saves the selected runs to a file, one per line, and returns how many were saved.
    func save(to path: String, _ node: NodeConnection) async throws -> Int {
        let file = try OutputFile(path: path)
        var count = 0
        try await node.forEachActor(selection.filter, defaultStatuses: Self.unfinishedStatuses) {
            address, _ in
            let run = try await node.fetchHistory(address, .savedRun, onceWithin: nil)
            try file.append(run + [UInt8(ascii: "\n")])
            count += 1
        }
        try node.omittedKinds.requireCompleteSelection()
        try file.finish()
        return count
    }
}
