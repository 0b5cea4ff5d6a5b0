import Apus
import ApusBase
import ApusHTTP
import ApusStubServer
import TestSupport
import Testing

@Suite("Streamed HTTP responses", .timeLimit(.minutes(2)))
struct StreamTests {
    private let firstEvent = Array("data: one\n\n".utf8)

    @Test("An event is delivered before the response ends, and releasing the response disconnects")
    func eventArrivesBeforeResponseEnds() async throws {
        let (disconnects, disconnected) = AsyncStream.makeStream(of: Void.self)
        try await withServer { _, response in
            try await response.start()
            try await response.write(firstEvent)
            try await response.stall()
            disconnected.finish()
        } _: { server in
            let first = try await HTTP.stream(HTTPCall("GET", server.url)).events.first { _ in true }
            #expect(first == ServerSentEvent(data: "one"))
            for await _ in disconnects {}
        }
    }

    @Test("A stream that is cut or falls silent delivers its data and then fails", arguments: [true, false])
    func cutStreamDeliversDataThenFails(isCut: Bool) async throws {
        try await withServer { _, response in
            try await response.start()
            try await response.write(firstEvent)
            if isCut { try await response.disconnect() }
        } _: { server in
            var call = HTTPCall("GET", server.url)
            call.idleTimeout = isCut ? nil : .seconds(1)
            var received: [String] = []
            await #expect(throws: isCut ? HTTPCallError.brokenOff("closed by the peer") : .timedOut) {
                for try await event in try await HTTP.stream(call).events { received.append(event.data) }
            }
            #expect(received == ["one"])
        }
    }

    @Test("A body that is larger than the buffers reaches a late reader whole, in bounded chunks")
    func lateReaderReceivesWholeBody() async throws {
        let block = [UInt8](repeating: 7, count: 1 << 20)
        let count = 12
        try await withServer { _, response in
            try await response.start()
            for _ in 0..<count { try await response.write(block) }
            try await response.end()
        } _: { server in
            let response = try await HTTP.stream(HTTPCall("GET", server.url))
            try await Task.sleep(for: .milliseconds(300))
            let sizes = try await response.body.reduce(into: []) { $0.append($1.count) }
            #expect(sizes.reduce(0, +) == count << 20)
            #expect(sizes.allSatisfy { $0 < 1 << 20 })
        }
    }

    @Test("An error status throws with the response's body")
    func errorStatusThrowsWithBody() async throws {
        try await withServer {
            try await $1.send(503, body: Array("busy".utf8))
        } _: { server in
            let error = await #expect(throws: HTTPStatusError.self) {
                _ = try await HTTP.stream(HTTPCall("GET", server.url))
            }
            #expect(error?.answer.text == "busy")
        }
    }

    @Test("Events are the same for every line ending and chunk size", arguments: ["\n", "\r\n", "\r"])
    func eventsAreIndependentOfChunking(lineEnding: String) throws {
        let lines = [
            "\u{FEFF}data:caf\u{E9}", ": comment", "data:  two", "", "event: unused", "", "event: tick",
            "id: 7",
            "data", "", "retry: 5", "data: a:b", "", "data: unfinished", "",
        ]
        let bytes = Array(lines.joined(separator: lineEnding).utf8)
        let expected = [
            ServerSentEvent(data: "caf\u{E9}\n two"), ServerSentEvent(name: "tick", data: "", id: "7"),
            ServerSentEvent(data: "a:b", id: "7"),
        ]
        for size in 1...bytes.count {
            var parser = EventStreamParser(eventBytesMax: 100)
            let chunks = stride(from: 0, to: bytes.count, by: size).map { Array(bytes[$0...].prefix(size)) }
            #expect(try chunks.flatMap { try parser.parse($0) } == expected, "chunks of \(size)")
        }
        var small = EventStreamParser(eventBytesMax: 15)
        #expect(throws: EventStreamParser.EventTooLarge.self) { try small.parse(bytes) }
    }
}
