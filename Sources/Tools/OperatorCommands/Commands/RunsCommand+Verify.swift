import ArgumentParser
import ClientProtocol
import Foundation
import Identifiers

/// Looks before a deploy whether runs would go on with the new program.
extension RunsCommand {
    struct Save: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Puts runs that have not ended into a file, a line for each.",
            discussion: "A program of yours reads it with --verify, and a test with ApusNode.misfits.")

        @OptionGroup var common: CommonOptions
        @OptionGroup var runs: OpenRuns

        @Argument(help: "The file to write.")
        var file: String

        func run() async throws {
            try await common.perform { node in
                let count = try await runs.save(to: file, node)
                Console.print(count == 1 ? "1 run is in \(file)" : "\(count) runs are in \(file)")
            }
        }
    }

    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Lets a new program go over the histories of runs, and names those that would stall.",
            discussion: """
                The program does nothing else: no step, no message, no turn. The exit code is 1 if a run \
                does not fit.
                """)

        @OptionGroup var common: CommonOptions
        @OptionGroup var runs: OpenRuns

        @Option(help: ArgumentHelp("The new program, such as .build/release/Shop.", valueName: "program"))
        var with: String

        func run() async throws {
            let folder = FileManager.default.temporaryDirectory
            let file = folder.appendingPathComponent("apus-runs-\(UUID().uuidString)").path
            defer { try? FileManager.default.removeItem(atPath: file) }
            var count = 0
            try await common.perform { node in count = try await runs.save(to: file, node) }
            guard count > 0 else { return Console.print("there is no such run that has not ended") }
            let program = Process()
            let output = Pipe()
            program.standardOutput = output
            program.executableURL = URL(fileURLWithPath: with)
            program.arguments = ["--verify", file]
            do { try program.run() } catch {
                Console.complain("apus: \(with) cannot be started: \(error.localizedDescription)")
                throw ExitCode(1)
            }
            let said = String(decoding: output.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
            program.waitUntilExit()
            Console.print(said.trimmingCharacters(in: .newlines))
            guard program.terminationStatus == 0 else { throw ExitCode(1) }
            guard said.contains("\(count) checked") else {
                Console.complain("apus: \(with) has not said that it checked them; is it a program of Apus?")
                throw ExitCode(1)
            }
        }
    }
}

/// Names runs that have not ended.
struct OpenRuns: ParsableArguments {
    @Option(help: "Only actors of this kind.")
    var kind: String?

    @Option(help: ArgumentHelp("Only runs at this status, such as sleeping. May be given several times."))
    var status: [String] = []

    static let open = ActorFilter.going + ["rollingBack", "paused", "stalled", "quarantined", "parked"]

    func validate() throws { try ActorSelection.check(status) }

    /// - Returns: how many there are.
    func save(to path: String, _ node: NodeConnection) async throws -> Int {
        let file: FileHandle
        do {
            try Data().write(to: URL(filePath: path))
            file = try FileHandle(forWritingTo: URL(filePath: path))
        } catch { throw OperatorFailure.ended("\(path) cannot be written: \(error.localizedDescription)") }
        defer { try? file.close() }
        var count = 0
        try await node.forEachActor(kind: kind, statuses: status.isEmpty ? Self.open : status) { address, _ in
            let run = try await node.get("/actors/\(address)/history?form=stored")
            try file.write(contentsOf: run + [UInt8(ascii: "\n")])
            count += 1
        }
        return count
    }
}
