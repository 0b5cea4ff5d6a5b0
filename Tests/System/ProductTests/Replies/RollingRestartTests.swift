import Apus
import Synchronization
import TestSupport
import Testing

private struct Cashbox: DurableActor {
    struct State: DurableState {
        var debited: Int = 0
        var booked: Int = 0
    }
    struct Actions: Declarations {
        let pay = AsyncAction<NoInput, NoOutput> { context in try await Cashbox.pay(context) }
        let book = AsyncAction<NoInput, NoOutput> { context in
            try await context.turn { $0.state.booked += 1 }
            try await Task.sleep(for: .milliseconds(20))
        }
        let totals = Query<[Int]> { [$0.state.debited, $0.state.booked] }
    }

    func onRequest(
        _ context: ActionContext<Self>, _ request: ActorHTTPRequest
    ) async throws -> ActorHTTPResponse {
        try await Self.pay(context)
        return .text("paid")
    }

    static func pay(_ context: ActionContext<Self>) async throws {
        try await context.turn { $0.state.debited += 1 }
        try await Task.sleep(for: .milliseconds(200))
        try await context.call(\Cashboxes.cashbox, "books-\(context.key.parts[0])") { $0.book() }
    }
}

private struct Cashboxes: Registry { let cashbox: Cashbox = Cashbox() }

@Suite("Asynchronous actions during a rolling restart", .timeLimit(.minutes(5)))
struct RollingRestartTests {
    private final class Progress: Sendable {
        let paymentCount = Atomic<Int>(0)
        let isOver = Atomic<Bool>(false)
    }

    private static let clientCount: Int = 16

    /// Pays without idempotency keys, so that no retry can hide an interruption.
    private static func pay(as client: Int, over wire: WireExchange, _ progress: Progress) async throws {
        let route: String = client.isMultiple(of: 2) ? "actions/pay" : "request/pay"
        var count: Int = 0
        while !progress.isOver.load(ordering: .relaxed) {
            let response: WireResponse = try await wire.send("POST cashbox/\(client)/\(route)")
            try #require(response.status == 200, "\(response.text)")
            count += 1
            progress.paymentCount.add(1, ordering: .relaxed)
        }
        let payer: WireResponse = try await wire.send("POST cashbox/\(client)/actions/totals")
        let books: WireResponse = try await wire.send("POST cashbox/books-\(client)/actions/totals")
        #expect([payer.text, books.text] == [#"{"output":[\#(count),0]}"#, #"{"output":[0,\#(count)]}"#])
    }

    private func awaitPayments(_ progress: Progress) async throws {
        let goal: Int = progress.paymentCount.load(ordering: .relaxed) + 2 * Self.clientCount
        let isReached: Bool = try await eventually {
            try await Task.sleep(for: .milliseconds(10))
            return progress.paymentCount.load(ordering: .relaxed) >= goal
        }
        try #require(isReached)
    }

    @Test("A214: a graceful stop under load fails no request")
    func gracefulStopFailsNoRequest() async throws {
        let deployment = try Deployment(nodes: 3, idleTimeout: .seconds(600))
        deployment.registry = Cashboxes()
        let progress = Progress()
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            let wire = WireExchange(port: deployment.ports[0])
            try await withThrowingTaskGroup(of: Void.self) { clients in
                defer { progress.isOver.store(true, ordering: .relaxed) }
                for client in 0..<Self.clientCount {
                    clients.addTask { try await Self.pay(as: client, over: wire, progress) }
                }
                try await awaitPayments(progress)
                try await deployment.stop(2)
                try await awaitPayments(progress)
                progress.isOver.store(true, ordering: .relaxed)
                try await clients.waitForAll()
            }
        } catch { Issue.record(error) }
        await deployment.remove()
    }
}
