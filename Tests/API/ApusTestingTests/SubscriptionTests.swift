import Apus
import ApusClient
import ApusTesting
import Testing

private struct Ticker: DurableActor {
    struct Events: Declarations { let ticked = Event<Int>(retained: 10) }

    struct Actions: Declarations {
        let tick = Action<Int, NoOutput> { turn, number in turn.broadcast(\.ticked, number) }
    }
}

private struct Announcer: DurableActor {
    struct Events: Declarations {
        let kept = Event<String>(retained: 10)
        let passing = Event<String>()
    }

    struct Actions: Declarations {
        let keep = Action<Int, NoOutput> { turn, bytes in
            turn.broadcast(\.kept, String(repeating: "x", count: bytes))
        }
        let pass = Action<[Int], NoOutput> { turn, sizes in
            for bytes in sizes { turn.broadcast(\.passing, String(repeating: "x", count: bytes)) }
        }
    }
}

private struct Tickers: Registry {
    let ticker = Ticker()
    let announcer = Announcer()
}

@Suite("Subscriptions in tests") struct SubscriptionTests {
    /// Calls `interrupt` before each event, and returns the events that one subscription received.
    private func events(of ticker: ActorReference<Ticker>, interrupt: () -> Void) async throws -> [Int?] {
        var events = ticker.events(\.ticked).makeAsyncIterator()
        var received: [Int?] = []
        for number in 0..<4 {
            interrupt()
            try await ticker.tick(number)
            received.append(try await events.next(isolation: #isolation))
        }
        return received
    }

    @Test("A40: a subscription receives each event once across crashes")
    func subscriptionSurvivesCrashes() async throws {
        let node = try await TestNode(Tickers(), timeout: .seconds(60))
        #expect(try await events(of: node.client.ticker("a")) { node.crash() } == [0, 1, 2, 3])
    }

    @Test("A40: retained events of several pages arrive in order, followed by later events")
    func retainedEventsArriveInPages() async throws {
        let cluster = try await TestCluster(Tickers(), seed: 1, timeout: .seconds(60))
        let announcer = cluster.client.announcer("a")
        let sizes: [Int] = (0..<7).map { (400 << 10) + $0 }
        for bytes in sizes { try await announcer.keep(bytes) }
        var events = announcer.events(\.kept).makeAsyncIterator()
        for bytes in sizes { #expect(try await events.next(isolation: #isolation)?.utf8.count == bytes) }
        try await announcer.keep(1)
        #expect(try await events.next(isolation: #isolation)?.utf8.count == 1)
    }

    @Test(
        "An oversized event, or too many large events, fail their turn",
        arguments: [[513 << 10], Array(repeating: 500 << 10, count: 31)])
    func oversizedEventsFailTurn(sizes: [Int]) async throws {
        let node = try await TestNode(Tickers(), timeout: .seconds(60))
        let error = await #expect(throws: ActorError.self) {
            try await node.client.announcer("a").pass(sizes)
        }
        #expect(error?.code == "too_large")
    }

    @Test("A40: a subscription receives each event once across failovers")
    func subscriptionSurvivesFailovers() async throws {
        let cluster = try await TestCluster(Tickers(), seed: 1, timeout: .seconds(60))
        let ticker = cluster.client.ticker("a")
        let received = try await events(of: ticker) {
            let owner = cluster.owner(of: ticker)
            cluster.kill(owner)
            cluster.start(owner)
        }
        #expect(received == [0, 1, 2, 3])
    }
}
