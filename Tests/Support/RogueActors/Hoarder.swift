import Apus

/// An actor that fills its stored collections with large values.
public struct Hoarder: DurableActor {
    public struct State: DurableState {
        var text: String = ""
        public init() {}
    }

    public struct Amount: Codable, Sendable {
        var count: Int
        var bytes: Int

        var text: String { String(repeating: "x", count: bytes) }
    }

    public typealias Input = Amount

    public struct Events: Declarations {
        let kept = Event<String>(retained: 1_000)
        public init() {}
    }

    public struct Queues: Declarations {
        let notes = Queue<String>()
        public init() {}
    }

    public struct Actions: Declarations {
        let ping = Action<NoInput, Int> { turn in turn.state.text.utf8.count }
        let echo = Action<Amount, String> { _, amount in amount.text }
        let remind = Action<String, NoOutput> { _, _ in }
        let reject = Action<String, NoOutput> { _, _ in throw ActorError("rejected", "never accepted") }
        let setState = Action<Amount, NoOutput> { turn, amount in turn.state.text = amount.text }
        let addEvents = Action<Amount, NoOutput> { turn, amount in
            for _ in 0..<amount.count { turn.broadcast(\.kept, amount.text) }
        }
        let addMessages = Action<Amount, NoOutput> { turn, amount in
            for _ in 0..<amount.count { turn.send(amount.text, to: \.notes) }
        }
        let addSchedules = Action<Amount, NoOutput> { turn, amount in
            for _ in 0..<amount.count { turn.schedule(after: .days(1)) { $0.remind(amount.text) } }
        }
        let addUndelivered: Action<Amount, NoOutput> = Action { turn, amount in
            for _ in 0..<amount.count { turn.call(\RogueRegistry.hoarder, "a") { $0.reject(amount.text) } }
        }
        let addValues = Action<Amount, NoOutput> { turn, amount in
            for _ in 0..<amount.count { turn.append(amount.text, to: Hoarder.log) }
        }
        public init() {}
    }

    private static let log: DurableStream<String> = DurableStream("log")

    public init() {}

    /// Records the steps that the input requests, and then waits.
    public func run(_ workflow: inout Workflow<Self>) async throws {
        let amount: Amount = try workflow.input ?? Amount(count: 0, bytes: 0)
        for number in 0..<amount.count {
            _ = try await workflow.step("page \(number)") { amount.text }
        }
        try await workflow.sleep("rest", for: .days(1))
    }
}
