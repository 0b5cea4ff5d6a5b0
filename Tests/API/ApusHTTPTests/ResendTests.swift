import Apus
import ApusClient
import ApusHTTP
import ApusStubServer
import ApusTesting
import Synchronization
import Testing

/// Posts to `/pay` in one step, after a request that leaves an idle connection.
private struct Payer: DurableActor {
    struct State: DurableState { var error: String? }

    var url = ""
    var retry = RetryPolicy.never

    func run(_ workflow: inout Workflow<Self>) async throws {
        do {
            try await workflow.step("pay", retry: retry) { [url] in
                _ = try await HTTP.get(url + "/ping")
                try await HTTP.post(url + "/pay")
            }
        } catch let failure as StepFailure {
            try await workflow.turn("failed") { $0.state.error = failure.message }
        }
    }
}

private struct Payers: Registry { var payer = Payer() }

@Suite("Requests whose response is lost", .timeLimit(.minutes(2)))
struct ResendTests {
    /// Returns the number of payment requests that the server received, and the step's error.
    private func pay(
        retry: RetryPolicy, _ handler: @escaping StubHTTPServer.Handler
    ) async throws -> (count: Int, error: String?) {
        var error: String?
        let seen = try await withServer(handler) { server in
            let node = try await TestNode(
                Payers(payer: Payer(url: server.url, retry: retry)), timeout: .seconds(60))
            try await node.client.payer("a").create()
            try await node.advance(by: .minutes(1))
            let snapshot = try await node.client.payer("a").snapshot()
            #expect(snapshot.run?.status == "completed")
            error = snapshot.state.error
            await node.stop()
        }
        return (seen.count { $0.target == "/pay" }, error)
    }

    @Test("A step without retries sends its POST once", arguments: [false, true])
    func stepWithoutRetriesSendsOnce(isReset: Bool) async throws {
        let (count, error) = try await pay(retry: .never) { request, response in
            guard request.target == "/pay" else { return try await response.send() }
            try await response.disconnect(reset: isReset)
        }
        #expect(count == 1)
        #expect(error?.contains("closed before the response") == true)
    }

    @Test("A step without retries succeeds although the server closes idle connections")
    func stepWithoutRetriesAvoidsIdleConnections() async throws {
        let used = Mutex<Set<Int>>([])
        let (count, error) = try await pay(retry: .never) { request, response in
            let isFirst = used.withLock { $0.insert(request.connection).inserted }
            if isFirst { try await response.send() } else { try await response.disconnect(reset: false) }
        }
        #expect(count == 1 && error == nil)
    }

    @Test("Status 409 after a lost response is retried, and a rejection is final", arguments: [409, 400])
    func rejectionAfterLostResponse(status: Int) async throws {
        let payments = Mutex(0)
        let (count, error) = try await pay(retry: .upTo(3)) { request, response in
            guard request.target == "/pay" else { return try await response.send() }
            let number = payments.withLock { count in
                count += 1
                return count
            }
            switch number {
            case 1: try await response.disconnect(reset: false)
            case 2: try await response.send(status)
            default: try await response.send()
            }
        }
        if status == 409 {
            #expect(count == 3 && error == nil)
        } else {
            #expect(count == 2 && error?.contains("returned 400") == true)
        }
    }
}
