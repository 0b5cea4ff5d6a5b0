import Apus
import ApusCLI
import NIOHTTP1

/// A plain loop. An order ships, fails the run or blocks it, depending on its remainder by three.
struct Kiosk: DurableActor {
    struct State: DurableState {
        var charged: [Int] = []
        var shipped: [Int] = []
    }
    struct Queues: Declarations { let orders: Queue<Int> = Queue() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("orders") { (loop) -> Void in
            try await loop.rollbackCheckpoint("earlier")
            let order: Int = try await loop.next("order", from: \.orders).body
            try await loop.turn("charge") {
                $0.state.charged.append(order)
            } rollback: {
                $0.state.charged.removeLast()
            }
            try await loop.step("ship") {
                if order % 3 == 1 { throw Unretryable("no such address") }
                if order % 3 == 2 { throw RetryAfter(.days(30), "the courier is on strike") }
            }
            try await loop.turn("deliver") { $0.state.shipped.append(order) }
        }
    }
}

/// The ledger of a `Kiosk`'s messages and charges, which `ConcurrentCommands` drives. It compares each
/// command with its preview.
struct KioskLedger {
    enum Operation: Codable {
        case order(remainder: Int)
        case command(String, arguments: String)
        case deleteDeadLetter
    }

    static let operations: [Operation] = [
        .order(remainder: 0), .order(remainder: 1), .order(remainder: 2), .deleteDeadLetter,
        .command("restart", arguments: ""), restartWithRollback, .command("recover", arguments: ""),
        .command("cancel", arguments: ""), .command("cancel", arguments: #""rollback":true"#),
        .command("rewind", arguments: #""step":"order""#), .command("skip-message", arguments: ""),
        .command("fail-step", arguments: ""), .command("complete-step", arguments: ""),
        .command("redeliver", arguments: #""queue":"orders:failed""#),
        .command("purge-queue", arguments: #""queue":"orders""#),
    ]

    /// Cancels a blocked order, deletes its dead letter, and restarts the run.
    static let closingOperations: [Operation] = [
        restartWithRollback, .order(remainder: 2), .command("cancel", arguments: #""rollback":true"#),
        .deleteDeadLetter, restartWithRollback,
    ]

    private static let restartWithRollback: Operation = .command("restart", arguments: #""rollback":true"#)
    private static let path: String = "/v2/actors/kiosk/a"

    private var lastOrder: Int = 0
    private var orders: Set<Int> = []
    /// The deleted orders, each with the number of its shipments at that time.
    private var deleted: [Int: Int] = [:]
    /// The number of charges that previews have named as remaining in effect.
    private var namedCount: Int = 0

    mutating func perform(_ operation: Operation, in world: World) async throws {
        switch operation {
        case .order(let remainder):
            lastOrder += 3
            let order: Int = lastOrder + remainder
            let response = try await world.send(.POST, "\(Self.path)/queues/orders", #"{"body":\#(order)}"#)
            try verify(
                response.isSuccess || response.errorCode == "run_ended", "a kiosk takes orders", "\(response)"
            )
            if response.isSuccess { orders.insert(order) }
        case .command(let name, let arguments) where !orders.isEmpty:
            let purged: [(id: Int, order: Int)] =
                name == "purge-queue" ? try await messages(in: "orders", world) : []
            try await give(name, arguments, in: world)
            try await noteDeletion(of: purged.map(\.order), in: world)
        case .deleteDeadLetter where !orders.isEmpty:
            guard let letter = try await messages(in: "orders:failed", world).first else { return }
            try await give("cancel-message", #""queue":"orders:failed","message":\#(letter.id)"#, in: world)
            try await noteDeletion(of: [letter.order], in: world)
        case .command, .deleteDeadLetter: break
        }
    }

    private mutating func give(_ name: String, _ arguments: String, in world: World) async throws {
        let members: [String] = [arguments, #""preview":true"#].filter { !$0.isEmpty }
        let request: String = "{\(members.joined(separator: ","))}"
        var preview = try await world.send(.POST, "\(Self.path)/\(name)", request)
        if let needs = preview.body["plan"]?["needs"] {
            preview = try await world.send(
                .POST, "\(Self.path)/\(name)", Response.accepting(needs, in: request))
        }
        try await world.deployment.settle()
        let result = try await world.send(.POST, "\(Self.path)/\(name)", "{\(arguments)}")
        let plan: JSONValue? = preview.body["plan"]
        let isAsPreviewed: Bool =
            result.didChange == (plan != nil) && result.errorCode == preview.errorCode
            && Self.consequences(of: result) == Self.consequences(of: preview)
        try verify(isAsPreviewed, "a command does what its preview says", "\(preview), then \(result)")
        namedCount += plan?["unreversed"]?.integer ?? 0
    }

    private static func consequences(of response: Response) -> [Substring] {
        let detail: String = response.body["detail"]?.string?.replacing("would ", with: "will ") ?? ""
        return detail.split(separator: "; ").dropFirst().filter { !$0.hasPrefix("the dead letters have new") }
    }

    private mutating func noteDeletion(of orders: [Int], in world: World) async throws {
        let shipped: [Int] = Self.list("shipped", of: try await world.get(Self.path))
        for order in orders { deleted[order] = shipped.count { $0 == order } }
    }

    private func messages(in queue: String, _ world: World) async throws -> [(id: Int, order: Int)] {
        let page = try await world.get("\(Self.path)/queues/\(queue)")
        return (page.body["messages"]?.array ?? []).map { ($0["id"]?.integer ?? 0, $0["body"]?.integer ?? 0) }
    }

    private static func list(_ name: String, of kiosk: Response) -> [Int] {
        kiosk.body["state"]?[name]?.array?.compactMap(\.integer) ?? []
    }

    func check(in world: World) async throws {
        guard !orders.isEmpty else { return }
        let kiosk = try await world.get(Self.path)
        let status: String? = kiosk.body["run"]?["status"]?.string
        try verify(status != "stalled" && status != "rollingBack", "a command ends its rollbacks", "\(kiosk)")
        let shipped: [Int] = Self.list("shipped", of: kiosk)
        let waiting = try await messages(in: "orders", world)
        let queued: [Int] = try await (waiting + messages(in: "orders:failed", world)).map(\.order)
        let held: Set<Int> = orders.subtracting(shipped + queued + deleted.keys)
        let heldCountMax: Int = status == "retrying" ? 1 : 0
        try verify(
            held.count <= heldCountMax && Set(queued).count == queued.count,
            "each order is shipped, queued once, held or deleted", "\(orders), \(queued): \(kiosk)")
        let hasReturned: Bool = deleted.contains { order, count in
            queued.contains(order) || shipped.count { $0 == order } != count
        }
        // A run can be blocked only by a held order, or by a shipped one that a command has repeated.
        let isBlockedByUnknown: Bool = held.count < heldCountMax && !shipped.contains { $0 % 3 == 2 }
        try verify(
            !hasReturned && !isBlockedByUnknown, "a deleted order never returns", "\(deleted): \(kiosk)")
        try verify(
            Self.list("charged", of: kiosk).count <= shipped.count + heldCountMax + namedCount,
            "each charge is shipped, refunded, held or named in a preview", "\(namedCount): \(kiosk)")
    }
}
