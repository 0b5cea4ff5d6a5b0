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
            Console.print(count == 1 ? "saved 1 run to \(file)" : "saved \(count) runs to \(file)")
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

        @Option(
            help: ArgumentHelp(
                "The path of the new program, such as .build/release/Shop.", valueName: "program"),
            completion: .file())
        var with: String

        func run(on node: NodeConnection) async throws {
            let folder = FileManager.default.temporaryDirectory
            let file = folder.appendingPathComponent("apus-runs-\(UUID().uuidString)").path
            defer { try? FileManager.default.removeItem(atPath: file) }
            let count = try await runs.save(to: file, node, statuses: [])
            guard count > 0 else { return Console.print("no actors match") }
            let program = Process()
            let output = Pipe()
            program.standardOutput = output
            program.executableURL = URL(fileURLWithPath: with)
            program.arguments = ["--verify", file]
            do {
                try program.run()
            } catch {
                throw OperatorFailure.ended("cannot start \(with): \(error.localizedDescription)")
            }
            let printed = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
            program.waitUntilExit()
            Console.print(printed.trimmingCharacters(in: .newlines))
            guard program.terminationStatus == 0 else { throw ExitCode(1) }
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
        let file: FileHandle
        do {
            try Data().write(to: URL(filePath: path))
            file = try FileHandle(forWritingTo: URL(filePath: path))
        } catch { throw OperatorFailure.ended("cannot write \(path): \(error.localizedDescription)") }
        defer { try? file.close() }
        var count = 0
        try await node.forEachActor(selection.filter, defaultStatuses: statuses) { address, _ in
            let run = try await node.fetchHistory(address, .savedRun, onceWithin: nil)
            try file.write(contentsOf: run + [UInt8(ascii: "\n")])
            count += 1
        }
        return count
    }
}
