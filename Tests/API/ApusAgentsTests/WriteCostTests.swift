#if SYSTEM_TIER
import ApusAgents
import ApusBase
import ApusClient
import ApusRuntime
import Foundation
import Synchronization
import TestTiers
import Testing

@testable import ApusTesting

@Suite("The cost of a long conversation", .systemTier, .timeLimit(.minutes(5)))
struct WriteCostTests {
    /// Returns the total size of the records in bytes, and the size for each kind of operation.
    private func sizes(of records: [[UInt8]]) throws -> [String: Int] {
        var sizes = ["total": records.reduce(0) { $0 + $1.count }]
        for record in records {
            for operation in try TurnBody.decode(Array(record[JournalRecord.headerBytes...])).operations {
                var body = TurnBody(actor: nil)
                body.append(operation)
                let name =
                    switch operation {
                    case .put(let space, _, _): "put \(space)"
                    case .delete(let space, _), .deleteRange(let space, _, _): "delete \(space)"
                    default: String("\(operation)".prefix { $0 != "(" })
                    }
                sizes[name, default: 0] += body.byteCount - 1
            }
        }
        return sizes
    }

    /// Returns the median sizes. Individual messages vary, because some of them split a database page.
    private func medians(_ messages: ArraySlice<[String: Int]>) -> [String: Int] {
        let names = Set(messages.flatMap(\.keys))
        return Dictionary(
            uniqueKeysWithValues: names.map { name in
                (name, messages.map { $0[name] ?? 0 }.sorted()[messages.count / 2])
            })
    }

    @Test("The bytes written per message do not grow with the conversation")
    func theBytesOfAMessageDoNotGrowWithTheConversation() async throws {
        let node = try await TestNode(model: ScriptedModel { _ in .text("Yes.") })
        let count =
            ProcessInfo.processInfo.environment["APUS_CHAT_MESSAGES"].flatMap(Int.init)
            ?? TestTier.choose(quick: 30, system: 300)
        let records = Mutex<[[UInt8]]>([])
        node.restartableHost.instance.store.afterEachRecord { _, stored in records.withLock { $0 += stored } }
        var messages: [[String: Int]] = []
        for _ in 0..<max(30, count) {
            _ = try await node.chat.prompt(Prompt(String(repeating: "x", count: 200)))
            try await node.settle()
            messages.append(try sizes(of: records.withLock { exchange(&$0, with: []) }))
        }
        let early = medians(messages[4..<15])
        let late = medians(messages.suffix(11))
        let report = late.keys.sorted().map { "\($0): \(early[$0] ?? 0) -> \(late[$0] ?? 0)" }
        print("bytes of messages 10 and \(messages.count - 5): \(report.joined(separator: ", "))")
        // A message late in the conversation costs slightly more, because it also deletes old history and
        // streams, and its sequence numbers have more digits.
        let deletions = late.filter { $0.key.hasPrefix("delete") }.map { $0.value - (early[$0.key] ?? 0) }
        let before = try #require(early["total"])
        let after = try #require(late["total"])
        #expect(deletions.reduce(0, +) < before / 20)
        #expect(after - deletions.reduce(0, +) < before + before / 20)
    }
}
#endif
