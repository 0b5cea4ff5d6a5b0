import Foundation
import NIOCore
import NIOHTTP1
import TestSupport
import Testing

#if os(Linux)
extension ProcessTests {
    @Suite("Full collections under a memory cap", .timeLimit(.minutes(10)))
    struct MemoryCapTests {
        /// A node that is killed when its memory exceeds the cap, as in a container.
        private final class CappedNode {
            private let fixture: ProcessFixture
            private let client: HTTPClient = HTTPClient()
            private let mayWait: Bool
            private var watchdog: Task<Void, any Error>?

            /// - Parameter mayWait: Whether to repeat a request that the node asks to send later.
            init(_ fixture: ProcessFixture, mayWait: Bool = false) {
                self.fixture = fixture
                self.mayWait = mayWait
            }

            deinit { watchdog?.cancel() }

            /// Stops the node if it runs, so that all actors must be loaded again.
            func restart(mebibytes: Int) async throws {
                watchdog?.cancel()
                try #require(try await fixture.stopNode() == .exited(0))
                let process = try await fixture.startNode([
                    "--max-memory", "\(mebibytes)M", "--partitions", "4",
                ])
                watchdog = Task {
                    // Only anonymous memory counts, because a container can reclaim the pages of files.
                    while let status = try? String(
                        contentsOfFile: "/proc/\(process.pid)/status", encoding: .utf8),
                        let kibibytes = status.firstMatch(of: /RssAnon:\s*(\d+)/).flatMap({ Int($0.1) })
                    {
                        guard kibibytes <= mebibytes << 10 else {
                            Issue.record("the node used \(kibibytes >> 10) of \(mebibytes) MiB")
                            process.send(SIGKILL)
                            return
                        }
                        try await Task.sleep(for: .milliseconds(5))
                    }
                }
            }

            @discardableResult
            func send(
                _ method: HTTPMethod, _ path: String, _ body: String = "", key: String? = nil,
                expecting status: Int = 200
            ) async throws -> [String: Any] {
                let response: TestResponse = try await client.send(
                    method, "/v2/actors\(path)", body, key: key, port: try await fixture.port(),
                    within: .seconds(120))
                // The outbox is full, or undelivered messages are being moved.
                if response.status == 429, status != 429, mayWait {
                    try await Task.sleep(for: .milliseconds(100))
                    return try await send(method, path, body, key: key, expecting: status)
                }
                try #require(response.status == status, "\(method) \(path): \(response.text.prefix(300))")
                return response.json
            }

            func countActors(matching filter: String) async throws -> Int? {
                let response: TestResponse = try await client.send(
                    .GET, "/actors?\(filter)", port: try await fixture.port(), within: .seconds(120))
                return (response.json["actors"] as? [Any])?.count
            }

            func run(of key: String) async throws -> [String: Any] {
                try await send(.GET, "/hoarder/\(key)")["run"] as? [String: Any] ?? [:]
            }

            /// Returns the elements of a paged list, each reduced by `transform`.
            func readPages<Element>(
                _ path: String, of member: String, _ transform: ([String: Any]) -> Element?
            ) async throws -> [Element] {
                var elements: [Element] = []
                var page: [String: Any] = try await send(.GET, path)
                while true {
                    elements += (page[member] as? [[String: Any]] ?? []).compactMap(transform)
                    guard let next = page["next"] as? String else { return elements }
                    let cursor: String =
                        next.addingPercentEncoding(withAllowedCharacters: .alphanumerics) ?? ""
                    page = try await send(.GET, "\(path)\(path.contains("?") ? "&" : "?")after=\(cursor)")
                }
            }

            func countExported(_ type: String, of key: String) async throws -> Int {
                try await readPages("/hoarder/\(key)/export/contents", of: "contents") {
                    $0["type"] as? String
                }
                .count { $0 == type }
            }
        }

        /// The calls that fill one collection, and the records that an export then has of it.
        struct Filling: Sendable, CustomTestStringConvertible {
            let action: String
            let callCount: Int
            let valuesPerCall: Int
            let valueBytes: Int
            let exportedType: String
            let exportedCounts: ClosedRange<Int>

            var testDescription: String { action }
            var input: String { #"{"count":\#(valuesPerCall),"bytes":\#(valueBytes)}"# }
        }

        private static let fillings: [Filling] = [
            Filling(
                action: "addSchedules", callCount: 20, valuesPerCall: 50, valueBytes: 65_000,
                exportedType: "schedule", exportedCounts: 1_000...1_000),
            Filling(
                action: "addMessages", callCount: 20, valuesPerCall: 50, valueBytes: 65_000,
                exportedType: "message", exportedCounts: 1_000...1_000),
            Filling(
                action: "addEvents", callCount: 5, valuesPerCall: 10, valueBytes: 500_000,
                exportedType: "event", exportedCounts: 33...33),
            Filling(
                action: "addValues", callCount: 5, valuesPerCall: 10, valueBytes: 250_000,
                exportedType: "streamEvent", exportedCounts: 1...49),
            // Undelivered messages have no limit. The last ones may still be in the outbox.
            Filling(
                action: "addUndelivered", callCount: 60, valuesPerCall: 1, valueBytes: 1_000_000,
                exportedType: "undelivered", exportedCounts: 40...60),
            // The responses to requests with idempotency keys have no limit, and are not exported.
            Filling(
                action: "echo", callCount: 50, valuesPerCall: 1, valueBytes: 4_000_000, exportedType: "event",
                exportedCounts: 0...0),
        ]

        @Test("An actor with a full collection is woken, listed, exported and deleted", arguments: fillings)
        func fullCollectionFits(filling: Filling) async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = CappedNode(fixture, mayWait: filling.exportedType == "undelivered")
                try await node.restart(mebibytes: 256)
                for call in 0..<filling.callCount {
                    try await node.send(
                        .POST, "/hoarder/a/actions/\(filling.action)", filling.input, key: "\(call)")
                }
                try await node.restart(mebibytes: 256)
                try await node.send(.POST, "/hoarder/a/actions/ping")
                #expect(try await node.countActors(matching: "kind=hoarder") == 1)
                #expect(
                    filling.exportedCounts.contains(
                        try await node.countExported(filling.exportedType, of: "a")))
                try await node.send(.DELETE, "/hoarder/a", key: "deletion")
                // A new actor inherits the stored responses.
                try await node.send(.POST, "/hoarder/a/actions/ping")
            }
        }

        @Test(
            "A full history wakes on its node, and a smaller node still lists, shows, exports and deletes it")
        func fullHistoryFits() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = CappedNode(fixture)
                try await node.restart(mebibytes: 256)
                try await node.send(.PUT, "/hoarder/a", #"{"count":100,"bytes":1048576}"#, expecting: 201)
                while try await node.run(of: "a")["status"] as? String != "stalled" {
                    try await Task.sleep(for: .milliseconds(100))
                }
                try await node.restart(mebibytes: 256)
                try await node.send(.POST, "/hoarder/a/actions/ping")

                try await node.restart(mebibytes: 128)
                try await node.send(.POST, "/hoarder/a/actions/ping", expecting: 429)
                try await node.send(.POST, "/hoarder/b/actions/ping")
                #expect(try await node.countActors(matching: "status=parked") == 1)
                let sizes: [Int] = try await node.readPages("/hoarder/a/history?paged=true", of: "entries") {
                    ($0["value"] as? String)?.utf8.count
                }
                #expect(sizes == Array(repeating: 1 << 20, count: 64))
                #expect(try await node.countExported("history", of: "a") == 64)
                try await node.send(.DELETE, "/hoarder/a")
            }
        }

        @Test("Concurrent requests wake actors whose states total more than the cap")
        func concurrentWakesFit() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = CappedNode(fixture)
                let keys: Range<Int> = 0..<140
                try await node.restart(mebibytes: 1_024)
                for key in keys {
                    try await node.send(
                        .POST, "/hoarder/\(key)/actions/setState", #"{"count":1,"bytes":1000000}"#)
                }
                try await node.restart(mebibytes: 128)
                let port: Int = try await fixture.port()
                try await withThrowingTaskGroup(of: Int.self) { group in
                    for key in keys {
                        group.addTask {
                            let path: String = "/v2/actors/hoarder/\(key)/actions/ping"
                            return try await HTTPClient().send(.POST, path, port: port, within: .seconds(120))
                                .status
                        }
                    }
                    for try await status in group { #expect(status == 200) }
                }
                withExtendedLifetime(node) {}
            }
        }
    }
}
#endif
