import Apus
import ApusClient
import ApusTesting
import Synchronization
import Testing

/// Collects the effects of steps in order.
final class EffectList<Effect: Sendable>: Sendable {
    private let effects: Mutex<[Effect]> = Mutex([])

    var all: [Effect] { effects.withLock { $0 } }
    func add(_ effect: Effect) { effects.withLock { $0.append(effect) } }
}

@Suite("The manual's recipes")
struct RecipeTests {
    private struct Program: Registry {
        let indexer: DocumentIndexer
        let booking: SeatBooking
        let account: AccountSync

        init() { self.init(EffectList()) }
        init(_ effects: EffectList<String>) {
            indexer = DocumentIndexer { effects.add($0) }
            booking = SeatBooking { effects.add($0) }
            account = AccountSync { effects.add($0) }
        }
    }

    private let effects: EffectList<String> = EffectList()

    @Test("Debouncing acts after a pause, and once a minute during a burst")
    func debouncingActsAfterPause() async throws {
        let node = try await TestNode(Program(effects))
        for edit in 1...17 {
            try await node.client.indexer("a").send("\(edit)", to: \.edits)
            try await node.advance(by: .seconds(4))
            if edit == 7 { node.crash() }
        }
        #expect(effects.all == ["15"])
        try await node.advance(by: .seconds(1))
        #expect(effects.all == ["15", "17"])
    }

    @Test("A run ends with its work or at its deadline", arguments: ["paid", "failing", "late"])
    func runEndsByItsDeadline(outcome: String) async throws {
        let node = try await TestNode(Program(effects))
        let booking = node.client.booking("a")
        if outcome == "failing" { node.fail(step: "confirm", with: Unretryable("sold out")) }
        try await booking.create()
        try await node.advance(by: .minutes(14))
        node.crash()
        if outcome != "late" { try await booking.send(1, to: \.payments) }
        try await node.advance(by: .seconds(outcome == "late" ? 60 : 1))
        #expect(try await booking.snapshot().run?.status == (outcome == "paid" ? "completed" : "failed"))
        let requests: [String] = effects.all.map { String($0.prefix { $0 != " " }) }
        #expect(requests == ["reserve", outcome == "paid" ? "confirm" : "release"])
    }

    @Test("Requests during a job cause one further job, and a failure does not end the loop")
    func oneJobForEachKey() async throws {
        let node = try await TestNode(Program(effects))
        node.fail(step: "synchronize", with: Unretryable("offline"))
        try await node.client.account("a").send(true, to: \.requests)
        try await node.settle()
        node.delay(step: "synchronize", by: .seconds(10))
        for key in ["a", "a", "a", "b"] {
            try await node.client.account(key).send(true, to: \.requests)
            try await node.advance(by: .seconds(1))
        }
        try await node.advance(by: .minutes(1))
        #expect(effects.all == ["a", "b", "a"])
    }

    @Test("A topic delivers each event once to each subscriber, despite crashes and a paused subscriber")
    func topicDeliversEachEventOnce() async throws {
        let node = try await TestNode(Newsroom())
        let topic = node.client.topic("sports")
        func received(by key: String) async throws -> [String] {
            try await node.settle()
            return try await node.client.subscriber(key).snapshot().state.received
        }
        for key in ["steady", "steady", "paused", "leaving"] { try await topic.subscribe(key) }
        try await topic.publish("1")
        node.crash()
        #expect(try await received(by: "paused") == ["1"])
        try await node.client.subscriber("paused").steer(.pause(reason: ""))
        try await topic.unsubscribe("leaving")
        try await topic.subscribe("late")
        for event in ["2", "3"] {
            try await topic.publish(event)
            node.crash()
        }
        #expect(try await received(by: "steady") == ["1", "2", "3"])
        #expect(try await received(by: "leaving") == ["1"])
        #expect(try await received(by: "late") == ["2", "3"])
        #expect(try await received(by: "paused") == ["1"])
        try await node.client.subscriber("paused").steer(.resume)
        #expect(try await received(by: "paused") == ["1", "2", "3"])
    }

    @Test("A full topic rejects a subscriber, and still reaches all others")
    func fullTopicStillPublishes() async throws {
        let node = try await TestNode(Newsroom())
        let topic = node.client.topic("sports")
        let keys: [String] = (1...1_024).map(String.init)
        for key in keys { try await topic.subscribe(key) }
        let error = await #expect(throws: ActorError.self) { try await topic.subscribe("excess") }
        #expect(error?.code == "topic_full")
        try await topic.publish("goal")
        try await node.settle()
        for key in keys {
            #expect(try await node.client.subscriber(key).snapshot().state.received == ["goal"])
        }
    }
}
