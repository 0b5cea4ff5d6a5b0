import ApusBase
import ApusGateway
import ApusProtocol
import TestSupport
import Testing

@Suite("The memory budget of clients", .timeLimit(.minutes(5))) struct BufferBudgetTests {
    private static let path = "/actors/counter/a/actions/"
    private static let large = "\"" + String(repeating: "x", count: 100_000) + "\""

    /// A budget whose shares for large requests and for responses are used up by any one of them.
    private static var tight: GatewayConfiguration {
        var configuration = GatewayConfiguration()
        configuration.bufferBytesMax = 100_000
        return configuration
    }

    private static func waitForUsage(
        _ running: RunningGateway, of share: String, until condition: (Double) -> Bool
    ) async throws {
        while true {
            let metric = await running.gateway.metrics().first {
                $0.name == "apus_client_buffer_bytes" && $0.labels.first?.value == share
            }
            if condition(try #require(metric).value) { return }
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    @Test("A82: buffers exceed their share by at most one buffer, and are all released", arguments: 1...20)
    func generatedBuffersStayWithinBudget(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        let budget = BufferBudget(bytesMax: 5 << 20)
        let sizeMax = 1 << 20
        var buffers = [BufferReservation](repeating: BufferReservation(), count: 40)
        var rejections = 0
        for _ in 0..<500 {
            let index = Int.random(in: buffers.indices, using: &random)
            let size = Int.random(in: 0...(index % 4 == 0 ? 64 << 10 : sizeMax), using: &random)
            let before = buffers[index].bytes
            if buffers[index].resize(to: size, index % 2 == 0 ? .input : .output, in: budget) {
                #expect(buffers[index].bytes >= size || size <= BufferBudget.uncountedBytesMax)
            } else {
                rejections += 1
                #expect(buffers[index].bytes == before && size > max(before, BufferBudget.uncountedBytesMax))
            }
            #expect(budget.totalBytes == buffers.map(\.bytes).reduce(0, +))
            #expect(
                buffers.filter { $0.bytes > 64 << 10 }.map(\.bytes).reduce(0, +) < (4 << 20) + 2 * sizeMax)
        }
        buffers = []
        #expect(rejections > 0 && budget.totalBytes == 0)
    }

    @Test("A partial body excludes other large requests, but not small ones, until its client leaves")
    func partialBodyUsesBudget() async throws {
        try await RunningGateway.with(Self.tight) { running in
            let slow = try await running.connect()
            try await slow.send(
                "POST \(Self.path)echo HTTP/1.1\r\ncontent-length: 200000\r\n\r\n" + Self.large)
            try await Self.waitForUsage(running, of: "large") { $0 > 100_000 }
            for start in [
                "POST \(Self.path)echo HTTP/1.1\r\ncontent-length: 70000\r\n\r\n",
                "PUT /v2/actors/counter/a/blobs HTTP/1.1\r\ncontent-length: 70000\r\n\r\n",
                "POST \(Self.path)echo HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n30000\r\n" + Self.large,
            ] {
                let other = try await running.connect()
                try await other.send(start)
                let response = try await other.takeResponse()
                #expect(response.status == 429 && response.headers["retry-after"] == "1")
            }
            let socket = try await RawWebSocket(running)
            try await socket.connection.send(Array(RawWebSocket.frame(Self.large).dropLast()))
            #expect(try await socket.takeClose().code == 1013)
            let http = try await running.connect()
            let small = "\"" + String(repeating: "x", count: 30_000) + "\""
            #expect(try await http.request("POST", Self.path + "echo", small).status == 200)
            try await slow.close()
            try await Self.waitForUsage(running, of: "large") { $0 == 0 }
            #expect(try await http.request("POST", Self.path + "echo", Self.large).status == 200)
        }
    }

    @Test("A partial head and a partial WebSocket frame are counted until their client leaves")
    func partialInputIsCounted() async throws {
        try await RunningGateway.with(Self.tight) { running in
            let http = try await running.connect()
            let socket = try await RawWebSocket(running, sendsHello: false)
            try await http.send("GET / HTTP/1.1\r\nx: " + String(repeating: "y", count: 12_000))
            try await Self.waitForUsage(running, of: "small") { $0 > 12_000 }
            try await http.close()
            try await Self.waitForUsage(running, of: "small") { $0 == 0 }
            try await socket.connection.send(Array(RawWebSocket.frame(Self.large).dropLast()))
            try await Self.waitForUsage(running, of: "large") { $0 > 100_000 }
            try await socket.connection.close()
            try await Self.waitForUsage(running, of: "large") { $0 == 0 }
        }
    }

    @Test("A slow reader is disconnected if others use up the share for responses")
    func slowReadersShareBudget() async throws {
        var configuration = Self.tight
        let body = [UInt8](repeating: 0x20, count: 16 << 20)
        configuration.documents["/api/large"] = GatewayDocument(type: "text/plain") { body }
        try await RunningGateway.with(configuration) { running in
            let first = try await running.connect()
            let second = try await running.connect()
            let third = try await running.connect()
            try await first.stopReading()
            try await first.send("GET /api/large HTTP/1.1\r\n\r\n")
            try await Self.waitForUsage(running, of: "responses") { $0 > 0 }
            #expect(try await second.request("GET", "/api/large").status == 429)
            #expect(try await second.request("POST", Self.path + "increment", "1").status == 200)
            try await third.stopReading()
            try await third.send("POST \(Self.path)hold HTTP/1.1\r\ncontent-length: 0\r\n\r\n")
            await running.service.waitForRequests(2)
            running.service.completePending(.success(.document(Payload(body))))
            while running.gateway.connectionCount > 2 { try await Task.sleep(for: .milliseconds(5)) }
            try await first.close()
            try await Self.waitForUsage(running, of: "responses") { $0 == 0 }
        }
    }
}
