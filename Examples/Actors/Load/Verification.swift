import Apus

// The actors with which `apus-load` verifies a cluster. Their state records every operation, so reading it
// back reveals lost and duplicated operations.

/// An account with a ledger of all balance changes. Only account creation adds money to the system.
struct VerifyAccount: DurableActor {
    /// Allows large uploads, because the tests of the JavaScript client upload blobs to this kind.
    let options: ActorOptions = ActorOptions(uploadBytesMax: 1 << 30)

    /// The opening balance.
    static let opening = 100

    /// One side of a transfer.
    struct Entry: Codable, Sendable {
        var transfer: Int
        /// The change of the balance, which is negative for the source account.
        var amount: Int
    }
    struct State: DurableState {
        var balance = VerifyAccount.opening
        /// The ledger entries, in turn order.
        var entries: [Entry] = []
    }
    /// The totals of the ledger table in the account's database.
    struct Ledger: Codable, Sendable {
        var entries: Int
        var sum: Int
    }
    struct Transfer: Codable, Sendable {
        var transfer: Int
        /// The destination account's number, which is the second part of its key.
        var to: Int
        var amount: Int
    }
    struct Queues: Declarations {
        let deposits = Queue<Entry>()
    }
    struct Actions: Declarations {
        let withdraw = Action<Entry, Bool> { try $0.book($1) }
        let deposit = Action<Entry, Bool> { try $0.book($1) }
        /// Debits this account and sends the deposit in one turn. Returns false if funds are insufficient.
        let transfer = Action<Transfer, Bool> { turn, order in
            guard try turn.book(Entry(transfer: order.transfer, amount: -order.amount)) else {
                return false
            }
            turn.send(
                Entry(transfer: order.transfer, amount: order.amount), to: \.deposits,
                of: \LoadTestRegistry.verifyAccount, turn.key.parts[0], String(order.to))
            return true
        }
        let ledger = Query<Ledger> { view in
            try view.db.query(
                Ledger.self, "SELECT count(*) AS entries, coalesce(sum(amount), 0) AS sum FROM ledger")[0]
        }
    }

    let migrations: [SQL] = [
        "CREATE TABLE ledger (transfer INTEGER NOT NULL, amount INTEGER NOT NULL)"
    ]

    /// Backfills the ledger table of an account that was created without a database.
    func onWake(_ turn: inout Turn<Self>) throws {
        guard !turn.state.entries.isEmpty,
            try turn.db.first(Int.self, "SELECT 1 FROM ledger LIMIT 1") == nil
        else { return }
        for entry in turn.state.entries { try turn.write(entry) }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("deposits") { loop in
            let deposit = try await loop.next("deposit", from: \.deposits)
            try await loop.turn("add") { _ = try $0.book(deposit.body) }
        }
    }
}

extension Turn<VerifyAccount> {
    /// Applies the entry, or returns false if funds are insufficient.
    fileprivate mutating func book(_ entry: VerifyAccount.Entry) throws -> Bool {
        guard state.balance + entry.amount >= 0 else { return false }
        state.balance += entry.amount
        state.entries.append(entry)
        try write(entry)
        return true
    }

    fileprivate func write(_ entry: VerifyAccount.Entry) throws {
        try db.execute("INSERT INTO ledger (transfer, amount) VALUES (\(entry.transfer), \(entry.amount))")
    }
}

/// A workflow that serves each transfer order by debiting one account and crediting another.
struct VerifyTeller: DurableActor {
    struct Order: Codable, Sendable {
        var transfer: Int
        var from: Int
        var to: Int
        var amount: Int
        /// Whether the deposit is sent as a message instead of a call.
        var isSent: Bool
    }
    struct Receipt: Codable, Sendable {
        var isPaid: Bool
    }
    struct Queues: Declarations {
        let orders = CompletableQueue<Order, Receipt>()
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let bank = workflow.key.parts[0]
        try await workflow.loop("orders") { loop in
            let message = try await loop.next("order", from: \.orders)
            let order = message.body
            let debit = VerifyAccount.Entry(transfer: order.transfer, amount: -order.amount)
            let credit = VerifyAccount.Entry(transfer: order.transfer, amount: order.amount)
            let isPaid = try await loop.call(
                "withdraw", \LoadTestRegistry.verifyAccount, bank, String(order.from)
            ) { $0.withdraw(debit) }
            if isPaid, order.isSent {
                try await loop.send(
                    "send", credit, to: \.deposits, of: \LoadTestRegistry.verifyAccount, bank,
                    String(order.to))
            } else if isPaid {
                try await loop.call(
                    "deposit", \LoadTestRegistry.verifyAccount, bank, String(order.to)
                ) { $0.deposit(credit) }
            }
            try await message.complete(Receipt(isPaid: isPaid))
        }
    }
}

/// A workflow that sleeps once and records when it woke, according to the partition's clock. If `rings` is
/// true, it also calls the mock services.
struct VerifyAlarm: DurableActor {
    struct Input: Codable, Sendable {
        var delayMillis: Int
        /// Whether the alarm calls the mock services when it fires.
        var rings: Bool
    }
    struct State: DurableState {
        /// The time at which the alarm was set. All times are in microseconds since 1970.
        var setAt: UInt64 = 0
        var dueAt: UInt64 = 0
        /// The times at which the alarm fired. A correct run records exactly one.
        var firedAt: [UInt64] = []
    }
    let services: Services

    func onCreate(_ turn: inout Turn<Self>, input: Input?) throws {
        turn.state.setAt = turn.now.rawValue
        turn.state.dueAt = turn.now.rawValue + UInt64(max(0, input?.delayMillis ?? 0)) * 1_000
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let delay = try workflow.input?.delayMillis ?? 0
        // Use the stored due time, because the run starts later than the turn that created the actor.
        let due = try await workflow.turn("due") { turn in turn.state.dueAt }
        if delay > 0 { try await workflow.sleep("sleep", until: Timestamp(rawValue: due)) }
        try await workflow.turn("fire") { turn in turn.state.firedAt.append(turn.now.rawValue) }
        guard try workflow.input?.rings == true else { return }
        let path = "/verify/alarms/\(workflow.key)"
        try await workflow.step("ring") { [services] in _ = try await services.post(path) }
    }
}
