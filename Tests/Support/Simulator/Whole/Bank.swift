import Apus
import ApusBase
import Synchronization

/// The actors of whole-node simulations: accounts that transfer money, tellers whose workflows call accounts,
/// and errands that call a mock service. Some plans also use an actor that traps.
struct Bank: Registry {
    let account: Account
    let teller = Teller()
    let errand: Errand
    let scratch = Scratch()
    let poison = Poison()
    let batch: Batch = Batch()

    init() { self.init(port: MockServicePort(machine: 0, process: 0)) }

    init(port: MockServicePort) {
        account = Account()
        errand = Errand(port: port)
    }
}

/// A bank account. Only account creation adds money to the system.
struct Account: DurableActor {
    static let openingBalance = 100

    struct State: DurableState {
        var balance = 0
        var bumps = 0
        var sent = 0
        /// Padding that makes some states large enough to be stored as deltas.
        var terms = ""
        /// The idempotency keys of `slowDeposit`, which starts again after a crash.
        var slowDeposits: [String] = []
    }
    struct Queues: Declarations { let deposits = Queue<Int>(capacity: 3) }
    struct Transfer: Codable, Sendable {
        var to: String
        var amount: Int
    }
    struct Actions: Declarations {
        let bump = Action<NoInput, Int> { turn in
            turn.state.bumps += 1
            return try turn.insertRowAndVerifyCount(turn.state.bumps)
        }
        let look = Query<Int> { $0.state.bumps }
        let withdraw = Action<Int, Int> { turn, amount in
            guard turn.state.balance >= amount else { throw ActorError("overdrawn", "not so much is there") }
            turn.state.balance -= amount
            return turn.state.balance
        }
        let deposit = Action<Int, Int> { turn, amount in
            turn.state.balance += amount
            return turn.state.balance
        }
        let slowDeposit = AsyncAction<Int, Int>(idempotent: true) { context, amount in
            let key: String = context.idempotencyKey
            return try await context.turn("add") { turn in
                if !turn.state.slowDeposits.contains(key) {
                    turn.state.slowDeposits.append(key)
                    turn.state.balance += amount
                }
                return turn.state.balance
            }
        }
        /// Debits this account and sends the deposit. Returns false if funds are insufficient.
        let transfer = Action<Transfer, Bool> { turn, transfer in
            guard turn.state.balance >= transfer.amount else { return false }
            turn.state.balance -= transfer.amount
            turn.state.sent += 1
            turn.send(transfer.amount, to: \.deposits, of: \Bank.account, transfer.to)
            return true
        }
    }

    let migrations = CountedTurns.migrations

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) throws {
        turn.state.balance = Self.openingBalance
        if turn.key.parts.joined().utf8.reduce(0, { $0 + Int($1) }) % 2 == 0 {
            turn.state.terms = String(repeating: "The bank owes you what it owes you. ", count: 120)
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("deposits") { loop in
            let deposit = try await loop.next("deposit", from: \.deposits)
            try await loop.turn("add") { $0.state.balance += deposit.body }
        }
    }
}

/// A workflow that transfers money by calling the source account and then crediting the destination.
struct Teller: DurableActor {
    struct State: DurableState { var served = 0 }
    struct Order: Codable, Sendable {
        enum DepositMethod: Int, Codable, Sendable { case send, call, slowCall }
        var from: String
        var to: String
        var amount: Int
        var way: DepositMethod
        /// The teller that audits the order. Tellers can audit each other at the same time.
        var auditor: String?
    }
    struct Queues: Declarations {
        let orders = Queue<Order>()
        let receipts: Queue<Int> = Queue(capacity: 2)
    }
    struct Actions: Declarations {
        /// Sends more receipts to the calling teller than its queue has room for.
        let audit: Action<String, NoOutput> = Action { turn, teller in
            for receipt in 0..<Teller.receiptCount {
                turn.send(receipt, to: \.receipts, of: \Bank.teller, teller)
            }
        }
    }

    private static let receiptCount: Int = 3

    /// W62: fails the run if the auditor's response has overtaken one of its receipts.
    private static func audit(by auditor: String, in workflow: inout Workflow<Self>) async throws {
        let teller: String = workflow.key.parts[0]
        try await workflow.call("audit", \Bank.teller, auditor) { $0.audit(teller) }
        try await workflow.turn("count") { turn in
            let count: Int = try turn.waitingMessages(in: \.receipts).count
            guard count == receiptCount else {
                throw ActorError("overtaken", "W62: only \(count) receipts have preceded the response")
            }
        }
        for number in 0..<receiptCount { _ = try await workflow.next("receipt \(number)", from: \.receipts) }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("orders") { loop in
            let order = try await loop.next("order", from: \.orders).body
            if let auditor = order.auditor { try await Self.audit(by: auditor, in: &loop) }
            var isPaid = true
            do {
                try await loop.call("withdraw", \Bank.account, order.from) { $0.withdraw(order.amount) }
            } catch let error as ActorError where error.code == "overdrawn" { isPaid = false }
            if isPaid {
                switch order.way {
                case .send:
                    try await loop.send("send", order.amount, to: \.deposits, of: \Bank.account, order.to)
                case .call:
                    try await loop.call("deposit", \Bank.account, order.to) { $0.deposit(order.amount) }
                case .slowCall:
                    try await loop.call("slow", \Bank.account, order.to) { $0.slowDeposit(order.amount) }
                }
            }
            try await loop.turn("served") { $0.state.served += 1 }
        }
    }
}

/// Processes jobs that call the mock service, with sleeps, retries and timeouts.
struct Errand: DurableActor {
    let port: MockServicePort

    struct State: DurableState {
        var done: [Int] = []
        var idleRounds = 0
        /// The number of attempts of each job, by job ID.
        var tries: [Int: Int] = [:]
    }
    struct Job: Codable, Sendable {
        var id: Int
        var restMillis: Int
        /// Whether retries are disabled for the second step.
        var isOnce: Bool
        /// The number of times the job fails and is redelivered.
        var flops: Int
    }
    struct Queues: Declarations {
        let jobs = CompletableQueue<Job, Int>(capacity: 20, attempts: 3, visibility: .milliseconds(100))
    }
    private struct Flop: Error {}

    var options: ActorOptions { ActorOptions(retainedIterations: 2) }

    func run(_ workflow: inout Workflow<Self>) async throws {
        // A failed job throws out of the workflow loop, so start a new loop after each failure.
        var flops = 0
        while true {
            do { try await work("jobs \(flops)", &workflow) } catch is Flop { flops += 1 }
        }
    }

    private func work(_ name: String, _ workflow: inout Workflow<Self>) async throws {
        let (port, key) = (port, workflow.key)
        let retry = RetryPolicy(
            retries: nil, initial: .milliseconds(20), cap: .milliseconds(400), jitter: 0.5,
            retryOnTimeout: true)
        try await workflow.loop(name) { loop in
            guard let message = try await loop.next("job", from: \.jobs, within: .seconds(3)) else {
                return try await loop.turn("idle") { $0.state.idleRounds += 1 }
            }
            let job = message.body
            let tries = try await loop.turn("try") { turn in
                turn.state.tries[job.id, default: 0] += 1
                return turn.state.tries[job.id, default: 0]
            }
            guard tries > job.flops else { throw Flop() }
            let receipt = try await loop.step("pay", retry: retry, timeout: .milliseconds(400)) {
                try await port.call(for: key)
            }
            port.recordResult(receipt, as: "pay", of: job.id)
            if job.restMillis > 0 { try await loop.sleep("rest", for: .milliseconds(job.restMillis)) }
            var second = 0
            do {
                second = try await loop.step(
                    "tell", retry: job.isOnce ? .never : retry, timeout: .milliseconds(400)
                ) { try await port.call(for: key) }
            } catch is StepFailure {}
            port.recordResult(second, as: "tell", of: job.id)
            let result = receipt
            try await loop.turn("done", answering: message) { turn in
                turn.state.done.append(job.id)
                return result
            }
        }
    }
}

/// A counter that its client occasionally destroys and recreates.
struct Scratch: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let bump = Action<NoInput, Int> { turn in
            turn.state.count += 1
            return try turn.insertRowAndVerifyCount(turn.state.count)
        }
    }

    let migrations = CountedTurns.migrations
}

/// The schema of a SQL table that gets one row for each counter increment. Comparing the row count with the
/// counter reveals lost or duplicated writes.
enum CountedTurns {
    static let migrations: [SQL] = ["CREATE TABLE turns (id INTEGER PRIMARY KEY, text TEXT NOT NULL)"]
}

extension Turn {
    /// Adds a row to the actor's database and returns `count`. If the row count differs, returns a negative
    /// number, so that the client detects the lost or duplicated write.
    fileprivate func insertRowAndVerifyCount(_ count: Int) throws -> Int {
        try db.execute("INSERT INTO turns (text) VALUES (hex(randomblob(20)))")
        let rows = try db.first(Int.self, "SELECT count(*) FROM turns") ?? 0
        return rows == count ? count : -1_000 - rows
    }
}
