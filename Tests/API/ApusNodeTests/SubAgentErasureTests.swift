import Apus
import ApusAgents
import ApusClient
import ApusNode
import ApusTesting
import ApusTransport
import ArgumentParser
import Foundation
import Logging
import NIOHTTP1
import Synchronization
import Testing

@testable import ApusCLI

/// Records payments, refunds and deletions in their order.
private final class Ledger: Sendable {
    let entries = Mutex<[String]>([])

    func add(_ entry: String) { entries.withLock { $0.append(entry) } }
    func count(_ entry: String) -> Int { entries.withLock { $0.count { $0 == entry } } }
}

/// A model that passes the prompt to the tool that its first word names.
private let delegatingModel = ScriptedModel { request in
    guard let last = request.messages.last, last.toolResults.isEmpty else { return .text("Done.") }
    let words = last.text.split(separator: " ", maxSplits: 1).map(String.init)
    return words.count == 2 ? .call(words[0], ["task": .string(words[1])]) : .text("Done.")
}

private struct Errand: Codable { var task: String }

private protocol Member: ChatAgent { var ledger: Ledger { get } }

extension Member {
    func run(_ workflow: inout Workflow<Self>) async throws {
        let buy = Tool<Self>.workflow("buy", "") { [ledger] (scope, _: Errand) -> Void in
            try await scope.reversible("pay", input: NoInput()) { _, _ in
                ledger.add("pay")
            } rollback: { _, _ in
                ledger.add("refund")
            }
            try await scope.sleep("delivery", for: .days(1))
        }
        let tools: [Tool<Self>] = [
            buy, .agent("ask", "", kind: \Office.researcher), .agent("cite", "", kind: \Office.writer),
            .agent("share", "", kind: \Office.researcher, key: "shared"),
        ]
        try await workflow.chat(model: delegatingModel, tools: tools)
    }

    func onDestroy(_ turn: inout Turn<Self>) { ledger.add("\(Self.self)") }
}

private struct Assistant: Member { let ledger: Ledger }
private struct Researcher: Member, SubAgent { let ledger: Ledger }
private struct Writer: Member, SubAgent { let ledger: Ledger }

private struct Office: Registry {
    var assistant = Assistant(ledger: Ledger())
    var researcher = Researcher(ledger: Ledger())
    var writer = Writer(ledger: Ledger())
}

@Suite("Sub-agents in an erasure and an export", .timeLimit(.minutes(5)))
final class SubAgentErasureTests {
    private static let operatorToken = String(repeating: "k", count: 40)

    private let directory = NSTemporaryDirectory() + "apus-sub-agents-\(UUID())"
    private let ledger = Ledger()
    private var port = 0
    private var tokenFile: String { "\(directory)/token" }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func withNode(_ body: (Client<Office>) async throws -> Void) async throws {
        let office = Office(
            assistant: Assistant(ledger: ledger), researcher: Researcher(ledger: ledger),
            writer: Writer(ledger: ledger))
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        var configuration = ApusNode.Configuration(data: "\(directory)/data", port: 0)
        configuration.operatorToken = Self.operatorToken
        configuration.logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let node = try await ApusNode.start(office, configuration)
        try Self.operatorToken.write(toFile: tokenFile, atomically: true, encoding: .utf8)
        port = node.port
        var settings = ClientConfiguration()
        settings.accessToken = Self.operatorToken
        let client = try Client(Office.self, node: "http://127.0.0.1:\(port)", configuration: settings)
        do { try await body(client) } catch { Issue.record(error) }
        await client.close()
        try await node.stop()
    }

    private func apus(_ words: String...) async throws {
        let parsed = try OperatorCommand.parseStrictly(
            words + ["--node", "127.0.0.1:\(port)", "--access-token-file", tokenFile])
        var command = try #require(parsed as? any AsyncParsableCommand)
        try await command.run()
    }

    private func wait(until condition: () async throws -> Bool) async throws {
        while try await !condition() { try await Task.sleep(for: .milliseconds(20)) }
    }

    private func counts(_ client: Client<Office>) async throws -> [Int] {
        try await [client.assistant.count(), client.researcher.count(), client.writer.count()]
    }

    private func exportedKinds(in name: String) throws -> [String] {
        struct Line: Decodable { var kind: String }
        let text = try String(contentsOfFile: "\(directory)/\(name)/actors.jsonl", encoding: .utf8)
        return try text.split(separator: "\n").map {
            try JSONDecoder().decode(Line.self, from: Data($0.utf8)).kind
        }.sorted()
    }

    @Test("A79: an export and an erasure by key include the nested sub-agents of a chat, but no shared one")
    func subAgentsAreFollowed() async throws {
        try await withNode { client in
            for (user, prompt) in [("ada", "ask cite this"), ("ada", "share this"), ("bo", "ask this")] {
                _ = try await client.assistant(user, "1").request(Prompt(prompt), to: \.prompts)
            }
            try await apus("backup", "create", "--to", "\(directory)/backups")
            try await apus("actors", "export", "--key", "ada/%", "\(directory)/live")
            try await apus(
                "actors", "export", "--key", "ada/%", "--from", "\(directory)/backups", "\(directory)/saved")
            for name in ["live", "saved"] {
                #expect(try exportedKinds(in: name) == ["assistant", "researcher", "writer"])
            }
            try await apus("actors", "export", "--key", "*", "\(directory)/all")
            #expect(try exportedKinds(in: "all").count == 6)
            try await apus("actors", "export", "--key", "ada/%", "--kind", "assistant", "\(directory)/chats")
            #expect(try exportedKinds(in: "chats") == ["assistant"])

            try await apus("actors", "delete", "--key", "ada/%")
            #expect(try await counts(client) == [2, 3, 1])
            try await apus("actors", "delete", "--key", "ada/%", "--yes")
            #expect(try await counts(client) == [1, 2, 0])
            #expect(ledger.entries.withLock { $0 } == ["Writer", "Researcher", "Assistant"])
        }
    }

    @Test("A79: erasing busy chats deletes their sub-agents, and refunds nothing")
    func busySubAgentsAreErased() async throws {
        try await withNode { client in
            for number in 0..<20 {
                _ = try await client.assistant("ada", "\(number)").prompt("ask cite buy this")
            }
            try await wait { ledger.count("pay") == 20 }
            await #expect(throws: ExitCode.self) {
                try await apus("actors", "delete", "--key", "ada/%", "--yes")
            }
            #expect(try await counts(client) == [20, 20, 20])
            try await apus("actors", "delete", "--key", "ada/%", "--until-gone", "--abandon", "--yes")
            #expect(try await counts(client) == [0, 0, 0])
            #expect(ledger.count("pay") == 20 && ledger.count("refund") == 0)
        }
    }

    @Test("A79: an erasure follows a cancelled chat to its stopped sub-agent, and spares a kept chat's")
    func stoppedSubAgentIsErased() async throws {
        try await withNode { client in
            let chat = client.assistant("ada", "1")
            _ = try await chat.prompt("ask buy this")
            try await wait { ledger.count("pay") == 1 }
            try await chat.steer(.cancel(rollback: false))
            try await wait { try await chat.usage().steps == 2 }

            try await chat.steer(.keep)
            try await apus("actors", "delete", "--key", "ada/%", "--yes")
            #expect(try await counts(client) == [1, 1, 0])
            try await apus("actors", "delete", "--key", "ada/%", "--include-kept", "--yes")
            #expect(try await counts(client) == [0, 0, 0])
        }
    }

    @Test("A sub-agent that the token cannot reach fails neither an export nor an erasure")
    func unreachableSubAgentIsSkipped() async throws {
        struct Created: Decodable { var token: String }
        try await withNode { client in
            _ = try await client.assistant("ada", "1").request("ask this", to: \.prompts)
            let node = NodeConnection(NodeLocation(host: "127.0.0.1", port: port), token: Self.operatorToken)
            let grant = #"{"may":["read","operate"],"keys":"ada/%"}"#
            let created: Created = try node.decode(from: await node.send(.POST, "/access", Array(grant.utf8)))
            try created.token.write(toFile: tokenFile, atomically: true, encoding: .utf8)

            try await apus("actors", "export", "--key", "ada/%", "\(directory)/live")
            #expect(try exportedKinds(in: "live") == ["assistant"])
            try await apus("actors", "delete", "--key", "ada/%", "--yes")
            // The command skips the sub-agent, but the deleted chat destroys it.
            try await wait { try await counts(client) == [0, 0, 0] }
        }
    }
}
