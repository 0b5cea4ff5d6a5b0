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

private struct Tickers: Registry { let ticker = Ticker() }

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
