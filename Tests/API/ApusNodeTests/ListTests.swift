import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation
import Logging
import Testing

private struct Paper: DurableActor {
    struct State: DurableState { var text = "" }
    struct Actions: Declarations {
        let fill = Action<Int, NoOutput> { (turn, size) -> Void in
            turn.state.text = String(repeating: "x", count: size)
        }
    }
}

private struct Office: Registry { let paper = Paper() }

private struct Page: Decodable {
    struct Entry: Decodable { var key: [String] }
    var actors: [Entry]
    var more: Bool
    var keys: [String] { actors.compactMap(\.key.first) }
}

@Suite("Lists of actors") struct ListTests {
    private static func withHost(_ body: (ActorHost) async throws -> Void) async throws {
        let directory = NSTemporaryDirectory() + "apus-list-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        let node = try await Node.start(
            Office(), configuration: NodeConfiguration(dataDirectory: directory, port: 0), logger: logger
        ) { error in Issue.record("the journal failed: \(error)") }
        try await body(node.host)
        try await node.stop()
    }

    private static func sendRequest(
        _ host: ActorHost, _ key: String, _ operation: ActorRequest.Operation
    ) async throws {
        let address = try ActorAddress(kind: ActorKind("paper"), key: ActorKey([key]))
        _ = try await host.perform(ActorRequest(target: address, operation: operation))
    }

    private static func page(_ host: ActorHost, after: String? = nil, limit: Int = 1_000) async throws -> Page
    {
        let after = try after.map { try ActorAddress(kind: ActorKind("paper"), key: ActorKey([$0])) }
        let document = try await host.list(kind: "paper", after: after, limit: limit)
        return try JSONDecoder().decode(Page.self, from: Data(document.bytes))
    }

    @Test("A list reflects each acknowledged creation and destruction")
    func reflectsAcknowledgedChanges() async throws {
        try await Self.withHost { host in
            var keys: [String] = []
            for number in 10..<60 {
                keys.append("\(number)")
                try await Self.sendRequest(host, "\(number)", .getOrCreate(input: nil))
                #expect(try await Self.page(host).keys == keys)
            }
            #expect(try await Self.page(host, after: "20", limit: 3).keys == ["21", "22", "23"])
            for number in 10..<20 {
                keys.removeFirst()
                try await Self.sendRequest(host, "\(number)", .destroy)
                #expect(try await Self.page(host).keys == keys)
            }
        }
    }

    @Test("A page with large states ends early, and the next page continues from there")
    func paginatesLargeStates() async throws {
        try await Self.withHost { host in
            for number in 10..<22 {
                try await Self.sendRequest(host, "\(number)", .action("fill", input: Payload("1000000")))
            }
            var keys: [String] = []
            var pages = 0
            while true {
                let page = try await Self.page(host, after: keys.last)
                keys += page.keys
                pages += 1
                if !page.more { break }
            }
            #expect(keys == (10..<22).map { "\($0)" })
            #expect(pages == 3)
        }
    }
}
