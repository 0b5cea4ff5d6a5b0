import Apus

/// Sells an item to the first bidder, or expires after a day.
struct Auction: DurableActor {
    enum Outcome: Codable, Equatable, Sendable { case sold(amount: Int), expired }
    struct State: DurableState {
        var outcome: Outcome?
    }
    struct Bid: Codable, Sendable {
        var amount: Int
    }
    struct Queues: Declarations {
        let bids = Queue<Bid>()
    }
    struct Actions: Declarations {
        let getState = Query<State> { $0.state }
    }
    let services: Services
    let day: Duration

    func run(_ workflow: inout Workflow<Self>) async throws {
        let item = workflow.key.description
        try await workflow.step("list-item") { [services] in
            _ = try await services.post("/auctions/\(item)")
        }
        let outcome = try await workflow.race(
            "bid-or-expire",
            Branch("bid") { branch in
                Outcome.sold(amount: try await branch.next("wait-bid", from: \.bids).body.amount)
            },
            Branch("expire") { [day] branch in
                try await branch.sleep("auction-timeout", for: day)
                return .expired
            })
        try await workflow.step("finalize", input: outcome) { [services] outcome in
            _ = try await services.post("/auctions/\(item)/finalize", ["outcome": "\(outcome)"])
        } commit: {
            $0.state.outcome = outcome
        }
    }
}
