import Apus

/// A counter whose code traps with an integer overflow when it receives the `gulp` action or a `TrapTrigger`
/// message. A simulation has at most one such actor.
struct Poison: DurableActor {
    struct State: DurableState { var count = 0 }
    struct TrapTrigger: Codable, Sendable {
        /// The place in the actor's code that traps.
        enum TrapSite: Int, Codable, Sendable, CaseIterable { case turn, run, effect }
        var amount = Int.max
        var place: TrapSite
    }
    struct Queues: Declarations { let doses = Queue<TrapTrigger>() }
    struct Actions: Declarations {
        let sip = Action<NoInput, Int> { turn in
            turn.state.count += 1
            return turn.state.count
        }
        let gulp = Action<Int, Int> { turn, amount in
            // Change the state before the overflow, to verify that the trap discards the change.
            turn.state.count += 1
            turn.state.count += amount
            return turn.state.count
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("doses") { loop in
            let dose = try await loop.next("dose", from: \.doses).body
            var sum = 1
            if dose.place == .run { sum += dose.amount }
            if dose.place == .effect {
                sum = try await loop.step("digest") { [sum] in sum + dose.amount }
            }
            try await loop.turn("swallow") { [sum] turn in
                turn.state.count += sum
                turn.state.count += dose.amount
            }
        }
    }
}
