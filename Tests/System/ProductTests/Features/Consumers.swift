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
            try await scope.send(
                "enter", 1, to: \.entries, of: \Program.books, key,
                rollback: { $0.send(-1, to: \.entries, of: \Program.books, key) })
            try await scope.send(
                "pay", 1, to: \.payments, of: \Program.books, key,
                rollback: { $0.send(-1, to: \.payments, of: \Program.books, key) })
            _ = try await scope.request(
                "stamp", 1, to: \.stamps, of: \Program.books, key,
                rollback: { turn, _ in turn.send(-1, to: \.stamps, of: \Program.books, key) })
            try await scope.turn("label") { _ in
            } rollback: { _ in
                if order.body % 4 == 3 { throw Unretryable("the label is already printed") }
            }
            try await scope.withDeadline("packing", in: .seconds(5)) { packing in
                if order.body % 2 == 1 { try await packing.sleep("lost", for: .days(1)) }
            }
        }
    }
}

/// Counts a till's orders three times: in batches, with `next(commit:)`, and with replies.
struct Books: DurableActor {
    struct State: DurableState {
        var entries = 0
        var payments = 0
        var stamps = 0
    }
    struct Queues: Declarations {
        let entries = Queue<Int>()
        let payments = Queue<Int>()
        let stamps = CompletableQueue<Int, Int>()
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.join(
            "books", Branch("entries", Self.countEntries), Branch("payments", Self.countPayments),
            Branch("stamps", Self.countStamps))
    }

    @Sendable private static func countEntries(_ branch: inout Workflow<Self>) async throws -> Int {
        try await branch.consume("entries", from: \.entries, upTo: 4) { (scope, batch) -> Void in
            try await scope.turn("count") { turn in
                for entry in batch { turn.state.entries += entry.body }
            }
        }
    }

    @Sendable private static func countPayments(_ branch: inout Workflow<Self>) async throws -> Int {
        try await branch.loop("payments") { (iteration) -> Void in
            try await iteration.next("payment", from: \.payments, commit: { $0.state.payments += $1 })
        }
    }

    @Sendable private static func countStamps(_ branch: inout Workflow<Self>) async throws -> Int {
        try await branch.consume("stamps", from: \.stamps) { (scope, request) -> Void in
            try await scope.turn("stamp", answering: request) { turn in
                turn.state.stamps += request.body
                return turn.state.stamps
            }
        }
    }
}

/// The model of a `Till`, which `DeadLetters` drives.
struct TillModel {
    private var orders: [Int] = []
    private var resolvedCount: Int = 0

    mutating func send(_ id: Int, beside actor: TestActor) async throws {
        if !orders.isEmpty, id.isMultiple(of: 3) {
            for body in [#"{"preview":true}"#, #"{"rollback":\#(id.isMultiple(of: 2))}"#] {
                let restart = try await actor.world.send(.POST, "/actors/till/\(actor.key)/restart", body)
                try verify(restart.isSuccess, "a consumer can be restarted", "\(restart)")
            }
        }
        if !orders.isEmpty, id % 3 == 1 { try await resolveOldest(beside: actor) }
        let response = try await actor.world.send(
            .POST, "/actors/till/\(actor.key)/queues/orders", #"{"body":\#(id)}"#)
        try verify(response.isSuccess, "a consumer accepts messages", "\(response)")
        orders.append(id)
    }

    private func owed(beside actor: TestActor) async throws -> [Int] {
        let page = try await actor.world.get("/v2/actors/till/\(actor.key)/owed-rollbacks")
        try verify(page.isSuccess, "owed rollbacks can be listed", "\(page)")
        return page.body["rollbacks"]?.array?.compactMap { $0["id"]?.integer } ?? []
    }

    private mutating func resolveOldest(beside actor: TestActor) async throws {
        guard let id = try await owed(beside: actor).first else { return }
        let till: String = "/actors/till/\(actor.key)"
        let retry = try await actor.world.send(.POST, "\(till)/recover", "{}")
        try verify(retry.isSuccess, "owed rollbacks can be retried", "\(retry)")
        let response = try await actor.world.send(
            .POST, "\(till)/resolve-rollback", #"{"id":\#(id),"reason":"shredded"}"#)
        try verify(response.didChange, "an owed rollback can be resolved", "\(response)")
        resolvedCount += 1
    }

    private func checkOwed(beside actor: TestActor) async throws {
        let letters = try await actor.world.get("/actors/till/\(actor.key)/queues/orders:failed")
        let failed: [Int] = letters.body["messages"]?.array?.compactMap { $0["body"]?.integer } ?? []
        let owed: [Int] = try await owed(beside: actor)
        try verify(
            owed.count + resolvedCount == failed.count { $0 % 4 == 3 },
            "a failed rollback is owed until it is resolved", "\(owed), \(resolvedCount) resolved: \(letters)"
        )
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
        try await checkOwed(beside: actor)
        let books = try await actor.world.get("/actors/books/\(actor.key)")
        let counts = ["entries", "payments", "stamps"].map { books.body["state"]?[$0]?.integer }
        try verify(
            counts.allSatisfy { $0 == sold.count }, "sends and requests are compensated once",
            "\(till): \(books)")
    }
}
