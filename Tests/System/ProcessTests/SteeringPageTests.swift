import Foundation
import TestSupport
import Testing

@Suite("The commands of docs/operating/managing-runs.md print what the page shows", .timeLimit(.minutes(5)))
struct SteeringPageTests {
    @Test("The page's commands work in order")
    func pagesCommandsWorkInOrder() async throws {
        var page = URL(filePath: #filePath)
        for _ in 0..<4 { page.deleteLastPathComponent() }
        let transcript = Transcript(
            try String(contentsOf: page.appending(path: "docs/operating/managing-runs.md"), encoding: .utf8))
        for name in ["pause", "resume", "cancel", "recover", "rewind", "restart", "await", "stuck"] {
            #expect(transcript.commands.contains { $0.text.contains("apus runs \(name)") }, "\(name)")
        }
        let terminal = try Terminal()
        defer { terminal.close() }
        for command in transcript.commands {
            let expected = Transcript.removingTimes(command.output)
            var printed = try await terminal.execute(command.text)
            // Repeat read-only commands until they match, because the page shows their output after
            // background work ends.
            if command.isReadOnly {
                try await eventually {
                    printed = try await terminal.execute(command.text)
                    return Transcript.removingTimes(printed) == expected
                }
            }
            try #require(Transcript.removingTimes(printed) == expected, "$ \(command.text)\n\(printed)")
        }
    }

    @Test("apus verify checks a running node and a backup, and groups equal problems")
    func verifyChecksNodeAndBackup() async throws {
        let terminal = try Terminal()
        defer { terminal.close() }
        _ = try await terminal.execute("mock-services --listen 127.0.0.1:7500 &")
        _ = try await terminal.execute("shop-node &")
        _ = try await terminal.execute("curl -s -X PUT 'localhost:7420/actors/order/[1-5]'")
        try await eventually {
            try await terminal.execute("apus actors list").ranges(of: "waiting").count == 5
        }
        let verify = "apus verify --with $(which shop-node)"
        let report = try await terminal.execute("RELEASE=2 \(verify)")
        #expect(report.contains(#"and 2 more: at "check""#) && report.hasSuffix("5 checked: 5 incompatible"))
        let selected = try await terminal.execute("RELEASE=2 \(verify) --kind order --key 2 --status waiting")
        #expect(selected.contains("order/2") && selected.hasSuffix("1 checked: 1 incompatible"))
        #expect(try await terminal.execute("\(verify) --status failed").hasSuffix("no actors match"))
        _ = try await terminal.execute("apus backup create --to backups")
        _ = try await terminal.execute("kill %2; wait %2")
        #expect(
            try await terminal.execute("RELEASE=3 \(verify) --from backups").hasSuffix(
                "5 checked: all compatible"))
        #expect(try await terminal.execute("apus verify --with /bin/true").contains("reported no result"))
    }

    @Test("A variable sets a flag, and a seed can be another name of the node itself")
    func variablesAndOwnSeedAreAccepted() async throws {
        let terminal = try Terminal()
        defer { terminal.close() }
        _ = try await terminal.execute(
            "APUS_NO_INSPECTOR=true APUS_NO_POLLING=false APUS_IDLE_SECONDS=5 "
                + "shop-node --mesh 127.0.0.1:7500 &"
        )
        let initialize: String = "apus cluster init --wait 60 --partitions 4 --seed localhost:7420"
        #expect(try await terminal.execute(initialize).contains("--replication-factor 1"))
        _ = try await terminal.execute("\(initialize) --replication-factor 1")
        let status: String = "curl -s -o /dev/null -w '%{http_code}\\n' localhost:7420"
        #expect(try await eventually { try await terminal.execute("\(status)/actors") == "200" })
        #expect(try await terminal.execute(status) == "404")
    }

    @Test("watch and await authenticate, and await survives a node restart")
    func watchAndAwaitAuthenticate() async throws {
        let terminal = try Terminal()
        defer { terminal.close() }
        let serve = "shop-node --listen 127.0.0.1:7420 --operator-token-file token &"
        let runs = "APUS_ACCESS_TOKEN_FILE=token apus runs"
        _ = try await terminal.execute("echo a-token-that-is-long-enough-for-an-operator > token")
        _ = try await terminal.execute("mock-services --listen 127.0.0.1:7500 &")
        _ = try await terminal.execute(serve)
        let early = try await terminal.execute("\(runs) await order o --input null --timeout 1s")
        #expect(early == "apus: timed out")
        let watching = try terminal.start("\(runs) watch order o")
        let waiting = try terminal.start("\(runs) await --kind order")
        _ = try await watching.line(containing: "packed")
        _ = try await terminal.execute("\(runs) await order o --timeout 2s")
        _ = try await terminal.execute("kill %2; wait %2")
        _ = try await terminal.execute(serve)
        let queue = "localhost:7420/actors/order/o/queues/packed?access_token=$(cat token)"
        _ = try await terminal.execute(
            #"curl -s \#(queue) -d '{"body":"a box"}'"#
        )
        #expect(try await watching.waitForExit() == .exited(0), "\(watching.output.text)")
        #expect(try await waiting.waitForExit() == .exited(0))
        #expect(
            waiting.output.text
                == "order/o  \"1000 cents, shipped in a box\"\n1 completed, 0 did not complete"
        )
    }
}

/// The commands and expected outputs in a documentation page.
private struct Transcript {
    struct Command {
        var text: String
        var output = ""
        var isReadOnly: Bool { text.contains(/runs show|actors list|runs stuck|_calls\?/) }
    }

    var commands: [Command] = []

    init(_ page: String) {
        for block in page.components(separatedBy: "```console\n").dropFirst() {
            for line in block.split(separator: "\n").prefix(while: { $0 != "```" }) {
                if line.hasPrefix("$ ") {
                    commands.append(Command(text: String(line.dropFirst(2))))
                } else {
                    commands[commands.count - 1].output += line + "\n"
                }
            }
        }
    }

    /// Removes times and the details that depend on them: column widths and hibernation state.
    static func removingTimes(_ text: String) -> [Substring] {
        text.replacing(/(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d(\.\d+)?/, with: "TIME")
            .replacing(/\d+m \d\ds|[\d.]+ m?s\b/, with: "SPAN").replacing(/in memory.*/, with: "").split(
                whereSeparator: \.isWhitespace)
    }
}

/// Runs the page's shell commands in a temporary folder. Ports 7420 and 7500 in the commands are replaced
/// with free ports.
private final class Terminal {
    private let folder = NSTemporaryDirectory() + "apus-terminal-\(UUID().uuidString.prefix(8))"
    private let ports: (node: Int, services: Int)
    private var jobs: [ChildProcess] = []
    private var startedProcesses: [ChildProcess] = []

    init() throws {
        ports = (try FreePorts.take(), try FreePorts.take())
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }

    func close() {
        for process in startedProcesses { process.send(SIGKILL) }
        try? FileManager.default.removeItem(atPath: folder)
    }

    func start(_ command: String) throws -> ChildProcess {
        let programs = URL(filePath: try Programs.path("apus")).deletingLastPathComponent().path
        let line = command.replacing(":7420", with: ":\(ports.node)").replacing(
            ":7500", with: ":\(ports.services)")
        // Use `exec` for a single program, so that signals reach it.
        let process = try ChildProcess(
            "/bin/bash", ["-c", "cd \"$FOLDER\" && \(line.contains("|") ? "" : "exec env ")\(line)"],
            environment: [
                "FOLDER": folder, "PATH": programs + ":/usr/bin:/bin", "USER": "ada", "APUS_LOG": "critical",
                "APUS_NODE": "127.0.0.1:\(ports.node)", "APUS_LISTEN": "127.0.0.1:\(ports.node)",
                "APUS_OUTSIDE_URL": "http://127.0.0.1:\(ports.services)",
            ])
        startedProcesses.append(process)
        return process
    }

    /// Runs a command and returns its output. For a background job, returns its `listening` line.
    func execute(_ command: String) async throws -> String {
        var printed = ""
        if let job = command.wholeMatch(of: /kill %(\d); wait %\d/).flatMap({ Int($0.1) }) {
            let process = jobs.remove(at: job - 1)
            process.send(SIGTERM)
            try await process.waitForExit()
            printed = String(process.output.text.drop { $0 != "\n" })
        } else if command.hasSuffix(" &") {
            jobs.append(try start(String(command.dropLast(2))))
            printed = try await jobs[jobs.count - 1].line(containing: "listening on")
        } else {
            let process = try start(command)
            try await process.waitForExit(within: .seconds(60))
            printed = process.output.text
        }
        return printed.replacing(":\(ports.node)", with: ":7420").replacing(
            ":\(ports.services)", with: ":7500")
    }
}
