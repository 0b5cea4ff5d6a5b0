import Apus
import ApusHTTP
import ApusOutsideWorldServer
import ApusWorkflowCore
import Testing

@Suite("HTTP calls", .timeLimit(.minutes(1)))
struct CallTests {
    private struct Answer: Decodable { var id: String }
    private struct Order: Codable { var item = "chair", count = 2 }

    private func withMockServices(_ body: (OutsideWorldServer, String) async throws -> Void) async throws {
        let world = try await OutsideWorldServer.start(port: 0)
        try await body(world, "http://127.0.0.1:\(world.port)")
        try await world.stop()
    }

    @Test("W11: a step's POST and PATCH carry its idempotency key, which a header replaces")
    func writesCarryIdempotencyKey() async throws {
        try await withMockServices { world, url in
            let attempt = StepAttempt(run: [1], path: HistoryPath([.name("charge")]), number: 1)
            let post = StepAttempt.run(attempt) { Task { try await HTTP.post(url + "/a", json: Order()) } }
            let first: Answer = try await post.value.json()
            let retry = StepAttempt(run: [1], path: HistoryPath([.name("charge")]), number: 2)
            let task = StepAttempt.run(retry) {
                Task {
                    let again: Answer = try await HTTP.patch(url + "/a", json: Order()).json()
                    #expect(first.id == again.id)
                    try await HTTP.post(url + "/b", headers: ["idempotency-key": "own"])
                    _ = try await HTTP.get(url + "/c")
                    try await HTTP.delete(url + "/d")
                }
            }
            try await task.value
            try await HTTP.put(url + "/e", json: [1, 2])
            let key = attempt.idempotencyKey
            #expect(world.calls.map(\.idempotencyKey) == [key, key, "own", nil, nil, nil])
            #expect(world.calls.map(\.method) == ["POST", "PATCH", "POST", "GET", "DELETE", "PUT"])
            #expect(world.calls.first?.body == #"{"count":2,"item":"chair"}"#)
        }
    }

    @Test("W17: a client error fails a step immediately, but overload and server errors are retried")
    func onlyTransientErrorsAreRetried() async throws {
        try await withMockServices { world, url in
            let cases: [(Int, Int, RetryAdvice)] = [
                (402, 1, .never), (404, 7, .never), (301, 1, .never), (500, 1, .byPolicy),
                (503, 9, .byPolicy),
                (429, 1, .byPolicy), (408, 1, .byPolicy), (409, 1, .never), (409, 2, .byPolicy),
                (409, 11, .never),
            ]
            for (status, number, advice) in cases {
                world.fail(Fault(path: "/", status: status))
                let attempt = StepAttempt(run: [1], path: HistoryPath([.name("s")]), number: number)
                let task = StepAttempt.run(attempt) { Task { try await HTTP.get(url + "/x?secret=1") } }
                let error = await #expect(throws: HTTPStatusError.self) { try await task.value }
                #expect(error?.status == status && error?.retryAdvice == advice, "\(status)")
                #expect(error?.description.contains("secret") == false)
                // `HTTP.send` returns the response instead of throwing.
                world.fail(Fault(path: "/", status: status))
                let answer = try await HTTP.send(HTTPCall("GET", url + "/x"))
                #expect(answer.status == status)
            }
        }
    }

    @Test("Calls succeed after the server has closed a pooled connection")
    func survivesClosedConnection() async throws {
        let first = try await OutsideWorldServer.start(port: 0)
        let url = "http://127.0.0.1:\(first.port)/again"
        for _ in 0..<50 { _ = try await HTTP.get(url) }
        try await first.stop()
        await #expect(throws: HTTPCallError.self) { try await HTTP.get(url) }
        let second = try await OutsideWorldServer.start(port: first.port)
        for _ in 0..<50 { _ = try await HTTP.get(url) }
        #expect(second.calls.count == 50)
        try await second.stop()
    }

    @Test("An invalid request fails as unretryable without being sent")
    func rejectsInvalidRequests() async throws {
        for url in [
            "ftp://host/", "host/path", "http:///x", "http://a:b@host/", "http://host:99999/",
            "http://ho st/",
        ] {
            await #expect(throws: Unretryable.self, "\(url)") { try await HTTP.get(url) }
        }
        try await withMockServices { world, url in
            await #expect(throws: Unretryable.self) { try await HTTP.post(url, json: Double.nan) }
            await #expect(throws: Unretryable.self) { try await HTTP.get(url, headers: ["a": "b\r\nc: d"]) }
            #expect(world.calls.isEmpty)
            let answer = try await HTTP.get(url + "/caf\u{e9} 1\r\nx: y?q=%20#fragment")
            #expect(world.calls.map(\.path) == ["/caf%C3%A9%201%0D%0Ax:%20y?q=%20"])
            #expect(throws: Unretryable.self) { try answer.json([Int].self) }
        }
    }
}
