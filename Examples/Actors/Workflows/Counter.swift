import Apus

/// Applies each change from a queue and replies to its sender with the new total.
struct Counter: DurableActor {
    struct State: DurableState {
        var count = 0
    }
    struct Change: Codable, Sendable {
        var delta: Int
    }
    struct Total: Codable, Sendable {
        var count: Int
    }
    struct Queues: Declarations {
        let requests = CompletableQueue<Change, Total>()
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
        let increment = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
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
