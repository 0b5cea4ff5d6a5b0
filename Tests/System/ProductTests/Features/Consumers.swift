import Apus
import ApusCLI
import NIOHTTP1

/// A consumer that sells each order, and compensates the odd ones after a delay.
struct Till: DurableActor {
    struct State: DurableState {
        var sold: [Int] = []
        var reserved = 0
    }
    struct Queues: Declarations { let orders = Queue<Int>(attempts: 2) }
    struct Actions: Declarations {
        let reserve = Action<Int, NoOutput> { turn, count in turn.state.reserved += count }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.consume("orders", from: \.orders) { scope, order in
            let key = scope.key
            try await scope.turn("sell") {
                $0.state.sold.append(order.body)
            } rollback: {
                $0.state.sold.removeLast()
            }
            try await scope.call("reserve", \Program.till, key) {
                $0.reserve(1)
            } rollback: { turn, _ in
                turn.call(\Program.till, key) { $0.reserve(-1) }
            }
            try await scope.withDeadline("packing", in: .seconds(5)) { packing in
                if order.body % 2 == 1 { try await packing.sleep("lost", for: .days(1)) }
            }
        }
    }
}

/// The model of a `Till`, which `DeadLetters` drives.
struct TillModel {
    private var orders: [Int] = []

    mutating func send(_ id: Int, beside actor: TestActor) async throws {
        guard actor.deployment.formatVersion == .current else { return }
        let response = try await actor.world.send(
            .POST, "/actors/till/\(actor.key)/queues/orders", #"{"body":\#(id)}"#)
        try verify(response.isSuccess, "a consumer accepts messages", "\(response)")
        orders.append(id)
    }

    func check(beside actor: TestActor) async throws {
        guard !orders.isEmpty else { return }
        let till = try await actor.world.get("/actors/till/\(actor.key)")
        let sold = till.body["state"]?["sold"]?.array?.compactMap(\.integer) ?? []
        let queued = ["orders", "orders:failed"].reduce(0) { $0 + (till.body["queues"]?[$1]?.integer ?? 0) }
        try verify(
            sold.count + queued == orders.count, "each order is sold once or is in a queue",
            "\(orders): \(till)")
        let isCompensated =
            sold.dropLast().allSatisfy { $0 % 2 == 0 }
            && till.body["state"]?["reserved"]?.integer == sold.count
        try verify(isCompensated, "a failed order is compensated once", "\(till)")
    }
}
