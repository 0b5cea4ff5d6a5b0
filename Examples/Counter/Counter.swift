import Apus

/// Applies each change from a queue and replies to its sender with the new total.
public struct Counter: DurableActor {
    public struct State: DurableState {
        public var count = 0
        public init() {}
    }
    public struct Change: Codable, Sendable {
        public var delta: Int
        public init(delta: Int) { self.delta = delta }
    }
    public struct Total: Codable, Sendable {
        public var count: Int
    }
    public struct Queues: Declarations {
        public let requests = CompletableQueue<Change, Total>()
        public init() {}
    }
    public struct Actions: Declarations {
        public let getState = Query<State> { $0.state }
        public let increment = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
        public init() {}
    }

    public func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("request-loop") { loop in
            let change = try await loop.next("wait-request", from: \.requests)
            let count = try await loop.turn("apply-delta") { turn in
                turn.state.count += change.body.delta
                return turn.state.count
            }
            try await change.complete(Total(count: count))
        }
    }
}
