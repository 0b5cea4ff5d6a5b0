import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation
import TestTiers
import Testing

@testable import ApusCLI

#if SYSTEM_TIER
@Suite("Command lines that operators type or paste", .systemTier)
final class CommandInputTests: Sendable {
    private let folder: String = NSTemporaryDirectory() + "apus-input-\(UUID())"

    init() throws {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }
    deinit { try? FileManager.default.removeItem(atPath: folder) }

    private func file(_ bytes: some Sequence<UInt8>) throws -> String {
        let path: String = "\(folder)/\(UUID())"
        try Data(bytes).write(to: URL(fileURLWithPath: path))
        return path
    }

    /// Parses `GROUP COMMAND …` with that command alone, because validating all commands each time is slow.
    private func parse(_ arguments: [String]) throws -> any ParsableCommand {
        var command: any ParsableCommand.Type = OperatorCommand.self
        for name in arguments.prefix(2) {
            let found = command.configuration.subcommands.first { $0._commandName == name }
            guard let found else { throw ValidationError("unknown command \(name)") }
            command = found
        }
        return try command.parse(Array(arguments.dropFirst(2)))
    }

    private func rejection(_ arguments: String...) -> String {
        do {
            _ = try parse(arguments)
            return "accepted"
        } catch {
            return OperatorCommand.message(for: error)
        }
    }

    /// Returns the arguments that a shell passes to `apus`.
    private func words(of command: String) throws -> [String] {
        let shell = Process()
        let output = Pipe()
        shell.executableURL = URL(fileURLWithPath: "/bin/bash")
        shell.arguments = ["-c", #"apus() { printf '%s\0' "$@"; }; "# + command]
        shell.standardOutput = output
        try shell.run()
        let bytes: Data = output.fileHandleForReading.readDataToEndOfFile()
        return bytes.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }

    @Test(
        "Every suggested command parses, and a shell preserves its arguments",
        arguments: [
            "o-1", "--help", "--", "it's $(echo a) `echo b` *;\\", "a/b%2F,=~", "'\u{301}é\n1\u{1B}[0m",
        ])
    func suggestedCommandsParse(text: String) throws {
        let kind = try ActorKind(text == "--" ? "-order" : "order")
        let address = ActorAddress(kind: kind, key: try ActorKey([text, ""]))
        let subjects: [ProblemExample.Subject?] = [
            nil, .schedule(text), .endedSchedule(text), .fullQueue(text), .deadLetter(7, queue: text),
            .rollback(7, operation: text, canRetry: true), .rollback(7, operation: text, canRetry: false),
            .pausedSchedule(text),
            .quarantinedSchedule(text, hasEnded: true),
        ]
        var remedies: Set<Remedy> = []
        for status in ActorFilter.statusNames {
            for subject in subjects {
                let example = ProblemExample(address, status: RunStatus(rawValue: status), subject: subject)
                remedies.formUnion(ProblemReason.allCases.flatMap { example.remedies(for: $0) })
            }
        }
        var doubt = ProblemExample(address, status: .paused)
        doubt.advice = ReadAdvice.Output { $0.doubt = text }
        remedies.formUnion(doubt.remedies(for: .inDoubt))
        let body: String = try "@" + file("1".utf8)
        for remedy in remedies.map({ $0.adding(options: ["--node", "127.0.0.1:1"]) }) {
            #expect(Phrases.oneLine(remedy.command) == remedy.command)
            #expect(try words(of: remedy.command) == remedy.arguments)
            let parsed = try parse(
                remedy.arguments.map { ["@corrected.json", "@result.json"].contains($0) ? body : $0 })
            guard let run = parsed as? SchedulesCommand.Run else { continue }
            #expect(run.schedule.name == text)
            #expect(try run.target.actors.singleAddress == address)
        }
    }

    @Test("A run that waits for a format version is advised to finish the upgrade")
    func upgradeStallSuggestsUpgrade() throws {
        var example = ProblemExample(try #require(ActorAddress(path: "order/a")), status: .stalled)
        #expect(example.remedies(for: .stalled).map(\.command) == ["apus runs recover order/a"])
        example.message = "a step requires format version 11" + ProblemExample.upgradeStallSuffix
        #expect(example.remedies(for: .stalled).map(\.command) == ["apus cluster upgrade"])
    }

    @Test("The node's advice selects the suggested commands")
    func adviceSelectsRemedies() throws {
        let address = try ActorAddress(kind: ActorKind("order"), key: ActorKey(["a"]))
        var advice = ReadAdvice.Output()
        func commands(_ status: RunStatus, _ subject: ProblemExample.Subject? = nil) throws -> [String] {
            var example = ProblemExample(address, status: status, subject: subject)
            example.advice = advice
            let remedies: [Remedy] = example.remedies(for: .failed)
            for remedy in remedies { _ = try parse(remedy.arguments) }
            return remedies.map(\.command)
        }
        #expect(try commands(.failed) == ["apus runs show order/a", "apus actors delete order/a"])
        advice.hasUnfinishedWork = true
        advice.canRestart = true
        #expect(try commands(.failed) == ["apus runs show order/a", "apus runs restart --rollback order/a"])
        advice.rewindTarget = "charge"
        #expect(try commands(.failed)[1] == "apus runs rewind --rollback order/a --to charge")
        advice.canClose = true
        #expect(try commands(.failed).last == "apus runs cancel order/a")
        advice.canRetryRollback = true
        #expect(try commands(.failed).first == "apus runs recover order/a")
        advice.retryingRollback = "charge/#0"
        for status in [RunStatus.retrying, .rollingBack] {
            #expect(try commands(status).last == "apus runs fail order/a --step 'charge/#0'")
        }
        var message = ReadAdvice.HeldMessage()
        message.id = 7
        message.queue = "q"
        advice.heldMessages = [message]
        #expect(
            try commands(.sleeping, .fullQueue("q"))[1] == "apus queues skip order/a --queue q --message 7")
        #expect(try commands(.quarantined).first == "apus queues skip order/a")
    }

    @Test("Every JSON option reads a file, and names the cause of a mistake")
    func jsonOptionsShareOneReader() throws {
        let valid: String = try file([0xFF, 0xFE, 0x31, 0x00])
        let invalid: String = try file("{\r\n \"a\": 1,\r\n }".utf8)
        let expected: [String: String] = [
            "@" + valid: "accepted", "-5": "accepted", valid: "write @\(valid)",
            "@" + folder: "is a directory",
            "@" + invalid: "remove the trailing comma (line 3, column 2)",
            "@\(folder)/none": "does not exist",
            "": "is empty",
        ]
        for (group, command) in [("runs", "restart"), ("runs", "await"), ("actors", "create")] {
            for (value, message) in expected {
                #expect(rejection(group, command, "order/a", "--input", value).contains(message))
            }
        }
    }

    @Test("A token file can have a byte order mark")
    func tokenFileWithByteOrderMark() throws {
        #expect(NodeConnection.token(inFile: try file("\u{FEFF}t\r\n".utf8)) == "t")
        #expect(NodeConnection.token(inFile: try file([0xFF, 0xFE, 0x74, 0, 0x0A, 0])) == "t")
    }

    @Test("Common guesses work, or name the right form")
    func commonGuesses() throws {
        #expect(rejection("runs", "list", "--failing") == "accepted")
        #expect(rejection("actors", "list", "order", "--all") == "accepted")
        #expect(rejection("runs", "show", "o-1").contains("KIND KEY"))
        #expect(rejection("runs", "cancel", "o-1").contains("KIND KEY"))
        let parsed = try OperatorCommand.parseStrictly(["--node", "127.0.0.1:1", "--json", "status"])
        let status = try #require(parsed as? StatusCommand)
        #expect(status.common.connectionArguments == ["--node", "http://127.0.0.1:1"])
    }
}
#endif
