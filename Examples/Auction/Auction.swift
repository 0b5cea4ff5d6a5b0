import Apus

/// Sells an item to the first bidder, or expires after a day.
public struct Auction: DurableActor {
    public enum Outcome: Codable, Equatable, Sendable { case sold(amount: Int), expired }
    public struct State: DurableState {
        public var outcome: Outcome?
        public init() {}
    }
    public struct Bid: Codable, Sendable {
        public var amount: Int
        public init(amount: Int) { self.amount = amount }
    }
    public struct Queues: Declarations {
        public let bids = Queue<Bid>()
        public init() {}
    }
    public struct Actions: Declarations {
        public let getState = Query<State> { $0.state }
        public init() {}
    }
    let services: Services
    let day: Duration

    public func run(_ workflow: inout Workflow<Self>) async throws {
        let item = workflow.key.description
        try await workflow.step("list-item") { [services] in _ = try await services.post("/auctions/\(item)")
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
        try await workflow.step("finalize") { [services] in
            _ = try await services.post("/auctions/\(item)/finalize", ["outcome": "\(outcome)"])
        } commit: {
            $0.state.outcome = outcome
        }
    }
}
