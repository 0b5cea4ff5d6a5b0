import Apus
import ApusGateway
import ApusServer
import ApusTransport
import Foundation
import Logging
import NIOHTTP1
import Testing

private struct Poet: DurableActor {
    static let poem = DurableStream<String>("poem/ü 1")

    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool {
        request.operation != .subscribe(event: "drafts")
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("write") { (attempt: StepAttempt) async throws -> Void in
            for line in ["roses\n\ndata: x", "violets"] { try await attempt.emit(line, to: Self.poem) }
        }
    }
}

private struct Salon: Registry { let poet = Poet() }

@Suite("Durable streams as server-sent events", .timeLimit(.minutes(2)))
struct StreamRouteTests {
    private static let poemPath = "/v2/actors/poet/p/streams/poem%2F%C3%BC%201"

    private func start(_ directory: String) async throws -> Node {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        return try await Node.start(
            Salon(), configuration: NodeConfiguration(dataDirectory: directory, port: 0), logger: logger
        ) { Issue.record($0) }
    }

    private func get(
        _ path: String, at node: Node, lastEventID: String? = nil
    ) async throws -> (status: Int, lines: [String]) {
        let headers = lastEventID.map { [("Last-Event-ID", $0)] } ?? []
        let reply = try await HTTPCaller(host: "127.0.0.1", port: node.port)
            .send(.GET, path, headers: headers, timeout: .seconds(60))
        let lines = String(decoding: reply.body, as: UTF8.self).split(separator: "\n")
        return (reply.status, lines.filter { $0 != ":" }.map(String.init))
    }

    @Test("A reader resumes with the last event ID after a restart")
    func aReaderResumesWithTheLastEventIDAfterARestart() async throws {
        let directory = NSTemporaryDirectory() + "apus-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var node = try await start(directory)
        #expect(try await get(Self.poemPath, at: node).status == 404)
        _ = try await HTTPCaller(host: "127.0.0.1", port: node.port).send(.PUT, "/v2/actors/poet/p")
        let all = try await get(Self.poemPath, at: node).lines
        let offsets = all.filter { $0.hasPrefix("id: ") }.map { String($0.dropFirst(4)) }
        try #require(offsets.count == 5)
        #expect(
            all[3]
                == #"data: {"offset":"\#(offsets[1])","type":"value","attempt":1,"value":"roses\n\ndata: x"}"#
        )
        #expect(all[9] == #"data: {"offset":"\#(offsets[4])","type":"end","status":"finished"}"#)
        try await node.stop()

        node = try await start(directory)
        #expect(try await get(Self.poemPath, at: node, lastEventID: offsets[1]).lines == Array(all[4...]))
        #expect(try await get(Self.poemPath + "?from=\(offsets[1])", at: node).lines == Array(all[4...]))
        #expect(try await get(Self.poemPath + "?from=latest", at: node).lines == Array(all[8...]))
        // After the last event, the response is 204, which stops an `EventSource` from reconnecting.
        #expect(
            try await get(Self.poemPath + "?from=oldest", at: node, lastEventID: offsets[4]).status == 204)
        let statuses = [
            Self.poemPath + "?from=2-00000000": 410, Self.poemPath + "?from=2": 400,
            Self.poemPath + "?wait=maybe": 400,
            "/v2/actors/poet/p/streams/other?wait=false": 404, "/v2/actors/poet/p/streams/drafts": 403,
        ]
        for (path, status) in statuses { #expect(try await get(path, at: node).status == status, "\(path)") }
        try await node.stop()
    }
}
