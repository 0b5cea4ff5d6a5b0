import Foundation

let operatorToken: String = "baseline-operator-token"

/// A program that wrote an archive, on today's API.
protocol ReleasedProgram {
    /// The settings with which the program's node started.
    static var environment: [String: String] { get }

    static func serve() async throws

    /// Drives the stored work on `node` to its end, and calls `expect` for each result.
    static func check() async throws
}

extension ReleasedProgram {
    static var node: String { CommandLine.arguments[2] }

    static func expect(_ holds: Bool, _ what: String) {
        guard !holds else { return }
        print("WRONG \(what)")
        Command.hasFailed = true
    }
}

/// `BASELINE_RELEASE=VERSION StoredData serve OPTIONS` or `BASELINE_RELEASE=VERSION StoredData check URL`
@main struct Command {
    nonisolated(unsafe) static var hasFailed: Bool = false

    static func main() async throws {
        let program: any ReleasedProgram.Type = selectedProgram()
        guard CommandLine.arguments.dropFirst().first == "check" else {
            for (name, value) in program.environment { setenv(name, value, 1) }
            return try await program.serve()
        }
        do { try await program.check() } catch { program.expect(false, "\(error)") }
        if !hasFailed { print("ok: everything that was stored then is served") }
        // A worker can still hold a job.
        fflush(nil)
        _exit(hasFailed ? 1 : 0)
    }

    private static func selectedProgram() -> any ReleasedProgram.Type {
        switch ProcessInfo.processInfo.environment["BASELINE_RELEASE"] {
        case "0.1.0": Release0_1.Program.self
        case "0.2.0": Release0_2.Program.self
        case "0.3.0": Release0_3.Program.self
        case "0.4.0": Release0_4.Program.self
        case "0.5.0": Release0_5.Program.self
        case "0.6.0": Release0_6.Program.self
        case "0.7.0": Release0_7.Program.self
        case "0.8.0": Release0_8.Program.self
        case "0.9.0": Release0_9.Program.self
        case "0.10.0": Release0_10.Program.self
        case "0.11.0": Program.self
        case "cluster": ClusterMember.self
        default: fatalError("set BASELINE_RELEASE to a version in releases.json, or to `cluster`")
        }
    }
}
