import ApusCLI
import ArgumentParser
import Foundation
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// Runs the real `apus` under faults. No fault needs privileges, and none depends on timing.
@Suite("Every command under faults", .timeLimit(.minutes(20)))
final class CommandFaultTests {
    private enum Fault {
        case fullDisk, fullOutput, closedOutput, closedPipe, closedErrors, termination

        /// A file could take the descriptor of a closed stream, so commands with files get that fault too.
        static func all(for row: CommandRow) -> [Fault] {
            let ofOutput: [Fault] = row.writesFiles ? [.fullDisk, .closedOutput] : [.fullOutput]
            return ofOutput + [.closedPipe, .closedErrors, .termination]
        }

        /// The shell commands that cause the fault. A file size limit fails writes as a full disk does.
        var setUp: String {
            switch self {
            case .fullDisk: "ulimit -f 0"
            case .fullOutput: "ulimit -f 0; exec > ../output"
            case .closedOutput: "exec >&-"
            case .closedPipe: "mkfifo ../pipe; exec 3<> ../pipe > ../pipe 3<&-"
            case .closedErrors: "exec > ../output 2>&-"
            case .termination: ":"
            }
        }
    }

    /// A command's process, and the folder with its `work` and `tmp` directories.
    private struct Run {
        let process: ChildProcess
        let folder: String

        func contents(_ name: String) -> Data {
            FileManager.default.contents(atPath: "\(folder)/\(name)") ?? Data()
        }
        func paths(in name: String) -> [String] {
            FileManager.default.subpaths(atPath: "\(folder)/\(name)") ?? []
        }
    }

    private static let earlier: Data = Data("an earlier file".utf8)
    private static let timeout: Duration = .seconds(180)

    private let site: String = NSTemporaryDirectory() + "apus-command-faults-\(UUID())"
    private var port: Int = 0

    init() throws {
        try FileManager.default.createDirectory(atPath: site, withIntermediateDirectories: true)
        try Data("0123456789abcdef0123456789abcdef".utf8).write(to: URL(filePath: site + "/token"))
        let dump: String = "CREATE TABLE passages (document, text, vector); PRAGMA user_version = 1;"
        try Data(dump.utf8).write(to: URL(filePath: site + "/dump.sql"))
    }

    deinit { try? FileManager.default.removeItem(atPath: site) }

    @Test("A402: the table has every command")
    func tableHasEveryCommand() {
        func names(below group: any ParsableCommand.Type) -> [String] {
            group.configuration.subcommands.flatMap { command -> [String] in
                let inner: [String] = names(below: command).map { "\(command._commandName) \($0)" }
                return inner.isEmpty ? [command._commandName] : inner
            }
        }
        let listed: [String] = (CommandRow.online + CommandRow.offline).map(\.name)
        #expect(Set(names(below: OperatorCommand.self)).subtracting(listed) == [])
    }

    @Test("A402: each run is complete or fails, and leaves earlier files intact")
    func eachRunIsCompleteOrFails() async throws {
        let node: ChildProcess = try await startAdoptedNode()
        defer { node.send(SIGKILL) }
        for row in CommandRow.online { try await check(row, usesNode: true) }
        try await checkSignalsLeaveNoData()
        try await stop(node)
        for row in CommandRow.offline { try await check(row, usesNode: false) }
    }

    @Test("With --json, each command prints its result as JSON, and nothing else")
    func eachCommandPrintsJSON() async throws {
        let node: ChildProcess = try await startAdoptedNode()
        defer { node.send(SIGKILL) }
        for row in CommandRow.online + CommandRow.otherOnlineReports { try await checkJSON(of: row) }
        try await stop(node)
        for row in CommandRow.offline + CommandRow.otherOfflineReports where row.name != "" {
            try await checkJSON(of: row)
        }
    }

    private func checkJSON(of row: CommandRow) async throws {
        let arguments: String = row.arguments.replacing(/--json|--csv/, with: "")
        let run: Run = try start("\(row.preparation); exec apus \(row.name) \(arguments) --json > ../output")
        let exit: ProcessExit = try await run.process.waitForExit(within: Self.timeout)
        let output: Data = run.contents("output")
        let context: Comment =
            "\(row.name): \(String(decoding: output, as: UTF8.self))\(run.process.output.text)"
        #expect(exit == .exited(row.isRejected ? 1 : 0), context)
        func isObject(_ text: Data) -> Bool {
            (try? JSONSerialization.jsonObject(with: text)) is [String: Any]
        }
        #expect(isObject(output) || output.split(separator: UInt8(ascii: "\n")).allSatisfy(isObject), context)
        if !row.isRejected, !row.listsNothing { #expect(!output.isEmpty, context) }
    }

    /// Starts a cluster of one node. `single` is a copy of its directory from before the adoption.
    private func startAdoptedNode() async throws -> ChildProcess {
        let single: ChildProcess = try await startNode([])
        defer { single.send(SIGKILL) }
        try await shell("apus actors create counter a; apus actors create library a")
        try await shell("apus backup create --to $SITE/backups")
        try await stop(single)
        try await shell("cp -R $SITE/data $SITE/single")
        let member: ChildProcess = try await startNode(["--mesh", "127.0.0.1:\(try FreePorts.take())"])
        try await shell("apus cluster init --replication-factor 1 --voters 1")
        try await shell("until apus backup create --to $SITE/scratch; do sleep 1; done")
        // The cluster inherits the backup of the single node (D311).
        try await shell("apus backup create --to $SITE/backups --keep 1")
        try await shell("set -- $SITE/backups/*Z.json; test $# = 1")
        // A closed output fails the command, but does not prevent the expiry (D312).
        try await shell("if apus backup create --to $SITE/backups --keep 1 >&-; then exit 1; fi")
        try await shell("set -- $SITE/backups/*Z.json; test $# = 1")
        return member
    }

    private func startNode(_ options: [String]) async throws -> ChildProcess {
        let common: [String] = [
            "serve", "--data", site + "/data", "--listen", "127.0.0.1:0", "--operator-token-file",
            site + "/token",
        ]
        let node = try ChildProcess(try Programs.path("example-node"), common + options)
        port = try node.port(in: await node.line(containing: "listening on ", within: Self.timeout))
        return node
    }

    private func stop(_ node: ChildProcess) async throws {
        node.send(SIGTERM)
        try await node.waitForExit(within: Self.timeout)
    }

    private func check(_ row: CommandRow, usesNode: Bool) async throws {
        let command: String = "apus \(row.name) \(row.arguments)"
        if row.preparation != ":" { try await shell(row.preparation) }
        let control: Run = try start("exec \(command) > ../output")
        let controlExit: ProcessExit = try await control.process.waitForExit(within: Self.timeout)
        #expect((controlExit != .exited(0)) == row.isRejected, "\(command): \(control.process.output.text)")
        #expect(controlExit != .exited(64), "\(command): \(control.process.output.text)")
        let hasOutput: Bool = !control.contents("output").isEmpty
        // Only a slow run reports its progress.
        let messages: [Substring] = control.process.output.text.split(separator: "\n")
        let hasMessages: Bool = messages.contains { !$0.hasSuffix("actors so far") }
        for fault in Fault.all(for: row) {
            if row.preparation != ":" { try await shell(row.preparation) }
            let script: String = "\(fault.setUp); exec \(command)"
            let run: Run =
                fault == .termination ? try await interrupt(script, usesNode: usesNode) : try start(script)
            let exit: ProcessExit = try await run.process.waitForExit(within: Self.timeout)
            let context: Comment = "\(command) with \(fault): \(exit) \(run.process.output.text)"
            let mustFail: Bool =
                switch fault {
                case .fullDisk: true
                case .fullOutput, .closedOutput, .closedPipe: hasOutput
                case .closedErrors: hasMessages
                case .termination: usesNode
                }
            if mustFail { #expect(exit != .exited(0), context) }
            if case .signalled(let signal) = exit {
                #expect(fault == .termination && signal == SIGTERM, context)
            }
            if fault == .closedPipe { #expect(!run.process.output.text.contains("cannot write"), context) }
            if fault == .closedErrors, exit == .exited(0) {
                #expect(run.contents("output").isEmpty != hasOutput, context)
            }
            let isIntact: Bool = run.contents("work/earlier") == Self.earlier && exit != .exited(0)
            #expect(
                isIntact || run.contents("work/earlier").count == control.contents("work/earlier").count,
                context)
            // The list of an unfinished export keeps this suffix on purpose.
            let partial: [String] = run.paths(in: "work").filter { $0.hasSuffix(".partial") }
            #expect(partial.allSatisfy { $0 == "folder/actors.jsonl.partial" }, context)
            #expect(run.paths(in: "tmp") == [], context)
            try FileManager.default.removeItem(atPath: run.folder)
        }
    }

    /// A403: `apus verify` has written to its temporary folder by the time it contacts the node.
    private func checkSignalsLeaveNoData() async throws {
        for signal in [SIGHUP, SIGINT, SIGKILL] {
            let run: Run = try await interrupt("exec apus verify --with $PROGRAM", usesNode: true, by: signal)
            {
                #expect($0.paths(in: "tmp") != [])
            }
            #expect(try await run.process.waitForExit(within: Self.timeout) == .signalled(signal))
            if signal == SIGKILL {
                try await waitUntil("an empty folder", within: Self.timeout) { run.paths(in: "tmp").isEmpty }
            }
            #expect(run.paths(in: "tmp") == [])
        }
    }

    /// Signals a command while it waits for a node that never responds, or else after its first line.
    private func interrupt(
        _ script: String, usesNode: Bool, by signal: Int32 = SIGTERM, beforeSignal: (Run) -> Void = { _ in }
    ) async throws -> Run {
        let connected = Promise<Bool>()
        let silentNode: any Channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                connected.fulfil(true)
                return channel.eventLoop.makeSucceededVoidFuture()
            }.bind(host: "127.0.0.1", port: 0).get()
        defer { silentNode.close(promise: nil) }
        let run: Run = try start(script, port: try #require(silentNode.localAddress?.port))
        if usesNode {
            _ = try await connected.value(within: Self.timeout, "a connection from \(script)")
        } else {
            _ = try await run.process.line(containing: " ", within: Self.timeout)
        }
        beforeSignal(run)
        run.process.send(signal)
        // Closing the listener can close a new connection, which would fail the command before its signal.
        try await run.process.waitForExit(within: Self.timeout)
        return run
    }

    private func shell(_ script: String) async throws {
        let process: ChildProcess = try start("set -e; " + script).process
        defer { process.send(SIGKILL) }
        let exit: ProcessExit = try await process.waitForExit(within: Self.timeout)
        try #require(exit == .exited(0), "\(script): \(process.output.text)")
    }

    private func start(_ script: String, port: Int? = nil) throws -> Run {
        let folder: String = "\(site)/\(UUID())"
        for name in ["work", "tmp"] {
            try FileManager.default.createDirectory(
                atPath: "\(folder)/\(name)", withIntermediateDirectories: true)
        }
        try Self.earlier.write(to: URL(filePath: folder + "/work/earlier"))
        let programs: String = URL(filePath: try Programs.path("apus")).deletingLastPathComponent().path
        let environment: [String: String] = [
            "APUS_NODE": "http://127.0.0.1:\(port ?? self.port)", "APUS_ACCESS_TOKEN_FILE": site + "/token",
            "TMPDIR": folder + "/tmp", "SITE": site, "PROGRAM": try Programs.path("example-node"),
        ]
        let arguments: [String] = ["-c", #"PATH="$0:$PATH"; cd "$1"; "# + script, programs, folder + "/work"]
        return Run(process: try ChildProcess("/bin/sh", arguments, environment: environment), folder: folder)
    }
}
