import ApusBase
import ApusGateway
import ApusProtocol
import Foundation
import Synchronization
import TestSupport
import Testing

@Suite("Responses that another thread writes", .timeLimit(.minutes(2)))
struct DirectReplyTests {
    private static func request(_ action: String, _ input: String = "") -> String {
        "POST /actors/counter/a/actions/\(action) HTTP/1.1\r\nhost: test\r\n"
            + "content-length: \(input.utf8.count)\r\n\r\n\(input)"
    }

    @Test("R30: responses arrive once and in order, however the requests are split", arguments: 1...4)
    func responsesArriveOnceAndInOrder(seed: Int) async throws {
        try await RunningGateway.with { running in
            var random = SplitMix64(seed: UInt64(seed))
            let (http, service) = (try await running.connect(), running.service)
            let actions = (0..<60).map { _ in ["hold", "hold", "echo", "fail"][Int(random.next() % 4)] }
            let requests = actions.enumerated().map { Array(Self.request($1, "\($0)").utf8) }
            var (unsent, ahead) = (Array(requests.joined())[...], 0)
            func send(_ count: Int) async throws {
                let bytes = unsent.prefix(max(0, count))
                (unsent, ahead) = (unsent.dropFirst(bytes.count), ahead + bytes.count)
                if !bytes.isEmpty { try await http.send(Array(bytes)) }
            }
            func sendAhead() async throws {
                if random.next() % 5 == 0 { try await send(Int(random.next() % 200)) }
            }
            for (number, action) in actions.enumerated() {
                try await send(requests[number].count - ahead)
                ahead -= requests[number].count
                try await sendAhead()
                await service.waitForRequests(number + 1)
                try await sendAhead()
                if action == "hold" { service.completePending(.success(.output(Payload("\(number)")))) }
                try await sendAhead()
                let body = try await http.takeResponse().body
                try #require(action == "fail" ? body.contains("paint") : body == #"{"output":\#(number)}"#)
            }
            try await http.closeOutput()
            #expect(await http.takeAll() == "")
        }
    }

    @Test("A response is written while the event loop is blocked")
    func responseNeedsNoEventLoop() async throws {
        final class Gate: Sendable {
            let opening = DispatchSemaphore(value: 0)
            let isBlocking = Atomic(false)
        }
        let (gate, blocks) = (Gate(), AsyncStream<Void>.makeStream())
        var configuration = GatewayConfiguration()
        configuration.threadCount = 1
        // The fake service completes a creation, and so calls the observer, on the event loop.
        configuration.latencyObserver = { _, operation, _ in
            guard operation != "action" else { return }
            gate.isBlocking.store(true, ordering: .sequentiallyConsistent)
            blocks.continuation.yield()
            _ = gate.opening.wait(timeout: .now() + 2)
            gate.isBlocking.store(false, ordering: .sequentiallyConsistent)
        }
        try await RunningGateway.with(configuration) { running in
            var (wasDirect, blocked) = (false, blocks.stream.makeAsyncIterator())
            // Repeat, because a direct reply can expire first on a busy machine.
            for attempt in 0..<20 where !wasDirect {
                let (http, other) = (try await running.connect(), try await running.connect())
                try await http.send(Self.request("hold"))
                await running.service.waitForRequests(2 * attempt + 1)
                try await other.send("PUT /actors/counter/b HTTP/1.1\r\nhost: test\r\n\r\n")
                await blocked.next()
                running.service.completePending(.success(.output(Payload("1"))))
                _ = try await http.takeResponse()
                wasDirect = gate.isBlocking.load(ordering: .sequentiallyConsistent)
                if wasDirect { gate.opening.signal() }
                _ = try await other.takeResponse()
            }
            #expect(wasDirect)
        }
    }

    @Test("A response that does not fit into the socket is completed once the client reads")
    func partialWriteIsCompleted() async throws {
        try await RunningGateway.with { running in
            let (http, service) = (try await running.connect(), running.service)
            let text = "\"" + String(repeating: "x", count: 8_000) + "\""
            try await http.stopReading()
            var count = 0
            // The gateway accepts no further request while a response is incomplete.
            while count < 2_000 {
                try await http.send(Self.request("hold"))
                for _ in 0..<300 where service.recordedCalls.count == count {
                    try await Task.sleep(for: .milliseconds(1))
                }
                guard service.recordedCalls.count > count else { break }
                count += 1
                service.completePending(.success(.output(Payload(text))))
            }
            try await http.resumeReading()
            for _ in 0..<count { try #require(try await http.takeResponse().body == #"{"output":\#(text)}"#) }
            await service.waitForRequests(count + 1)
            service.completePending(.success(.output(Payload("1"))))
            #expect(try await http.takeResponse().body == #"{"output":1}"#)
        }
    }

    @Test("A connection that is idle after an action is closed")
    func idleConnectionIsClosed() async throws {
        var configuration = GatewayConfiguration()
        configuration.deadlines.keepAlive = .milliseconds(50)
        try await RunningGateway.with(configuration) { running in
            let http = try await running.connect()
            try await http.send(Self.request("echo", "7"))
            #expect(await http.takeAll().hasSuffix(#"{"output":7}"#))
        }
    }
}
