import ApusBase

/// A money transfer between two accounts.
package struct LoadTransfer: Hashable, Sendable {
    /// The mechanism that performs the transfer.
    package enum Mechanism: Hashable, Sendable, CaseIterable {
        /// The source account debits itself and sends a message in one turn.
        case byMessage
        /// A workflow calls both accounts.
        case byCalls
        /// A workflow calls the source account and sends a message to the destination.
        case byCallAndMessage
    }

    package var number: Int
    package var from: Int
    package var to: Int
    package var amount: Int
    package var mechanism: Mechanism

    package init(number: Int, from: Int, to: Int, amount: Int, way: Mechanism) {
        self.number = number
        self.from = from
        self.to = to
        self.amount = amount
        self.mechanism = way
    }
}

/// One operation of a load test.
package enum LoadOperation: Hashable, Sendable {
    /// An action that increments a counter and returns the total.
    case increment(counter: Int, by: Int)
    /// An increment that sends a message and awaits its reply.
    case request(counter: Int, by: Int)
    /// An increment over HTTP, with a unique idempotency key.
    case keyed(counter: Int, by: Int, number: Int)
    /// Approves or rejects an order.
    case decide(order: Int, isApproved: Bool)
    case transfer(LoadTransfer)
    /// A workflow that sleeps for a time, and records when it woke.
    case alarm(number: Int, delayMillis: Int)

    /// Whether one turn produces the response, without waiting for the steps of a run.
    var completesInOneTurn: Bool {
        switch self {
        case .increment, .keyed, .decide, .alarm: true
        case .request, .transfer: false
        }
    }
}

/// The workload mix and duration of a load test.
package struct LoadSettings: Sendable {
    package var seed: UInt64 = 1
    package var counterCount = 100
    /// The number of accounts per bank, which is a group of accounts that transfer money among themselves.
    /// The test moves to a new bank after 50 transfers per account, which bounds the size of each ledger.
    package var accountsPerBank = 50
    /// The percentage of operations that increment a counter by sending a message and awaiting its reply. If
    /// the four percentages total less than 100, the remaining operations call the `increment` action.
    package var requestsPercent = 20
    package var keyedPercent = 0
    package var ordersPercent = 0
    package var transfersPercent = 0
    /// The number of timers, which are all set at the start.
    package var timerCount = 0
    /// The range of the timers' due times, relative to the start.
    package var timersDue: ClosedRange<Duration> = .zero ... .seconds(10)
    package var concurrency = 64
    /// The maximum number of calls per second, excluding timers, or `nil` for no limit.
    package var rate: Int?
    /// The maximum number of operations, or `nil` for no limit. The test ends at this limit or after
    /// `duration`, whichever comes first.
    package var operationsMax: Int?
    package var duration: Duration?
    /// How long to retry a call before its outcome counts as unknown, and how long to wait for runs to
    /// finish.
    package var timeout: Duration = .seconds(60)

    package init() {}

    package var transfersPerBank: Int { accountsPerBank * 50 }
}

/// Generates the operations of a load test deterministically from its settings.
///
/// Each counter's sequence depends only on the seed and the counter's number. Counters are first visited in
/// order, so that all are used, and then chosen at random.
package struct LoadProgram: Sendable {
    /// The maximum numbers of orders and transfers, which bound the model's memory use. After a limit is
    /// reached, counter increments are generated instead.
    static let ordersMax = 1_000_000
    static let transfersMax = 1_000_000

    private let settings: LoadSettings
    private var random: SplitMix64
    private var alarmsRandom: SplitMix64
    /// The number of operations generated for each counter.
    private var operationCounts: [UInt32]
    private var count = 0
    private var changeCount = 0
    private var orderCount = 0
    private var transferCount = 0
    private var alarmCount = 0

    /// The number of operations generated so far, including timers.
    package var generatedCount: Int { count + alarmCount }

    package init(_ settings: LoadSettings) {
        self.settings = settings
        random = SplitMix64(seed: settings.seed)
        alarmsRandom = SplitMix64(seed: settings.seed ^ 0x616c_6172_6d73)
        operationCounts = Array(repeating: 0, count: settings.counterCount)
    }

    /// Returns the next operation, or `nil` after the last one.
    package mutating func next() -> LoadOperation? {
        if let limit = settings.operationsMax, count >= limit { return nil }
        count += 1
        let roll = Int.random(in: 0..<100, using: &random)
        if roll < settings.ordersPercent, orderCount < Self.ordersMax {
            orderCount += 1
            return .decide(order: orderCount - 1, isApproved: Int.random(in: 1...9, using: &random) > 3)
        }
        let other = settings.ordersPercent + settings.transfersPercent
        if roll >= settings.ordersPercent, roll < other, transferCount < Self.transfersMax {
            return nextTransfer()
        }
        return nextChange(among: max(1, 100 - other))
    }

    private mutating func nextChange(among share: Int) -> LoadOperation {
        let isFirst = changeCount < settings.counterCount
        let counter = isFirst ? changeCount : Int.random(in: 0..<settings.counterCount, using: &random)
        changeCount += 1
        let index = operationCounts[counter]
        operationCounts[counter] += 1
        let place = UInt64(counter) << 32 | UInt64(index)
        var own = SplitMix64(seed: settings.seed &* 0x9E37_79B9_7F4A_7C15 ^ place)
        let amount = Int.random(in: 1...9, using: &own)
        let way = Int.random(in: 0..<share, using: &own)
        if way < settings.requestsPercent { return .request(counter: counter, by: amount) }
        return way < settings.requestsPercent + settings.keyedPercent
            ? .keyed(counter: counter, by: amount, number: changeCount - 1)
            : .increment(counter: counter, by: amount)
    }

    private mutating func nextTransfer() -> LoadOperation {
        let first = transferCount / settings.transfersPerBank * settings.accountsPerBank
        let from = Int.random(in: 0..<settings.accountsPerBank, using: &random)
        let further = Int.random(in: 1..<settings.accountsPerBank, using: &random)
        let amount = Int.random(in: 1...VerifiedAccount.openingBalance, using: &random)
        let ways = LoadTransfer.Mechanism.allCases
        let way = ways[Int.random(in: 0..<ways.count, using: &random)]
        transferCount += 1
        return .transfer(
            LoadTransfer(
                number: transferCount - 1, from: first + from,
                to: first + (from + further) % settings.accountsPerBank,
                amount: amount, way: way))
    }

    /// Returns the next timer, or `nil` after the last one. `elapsed` is the time since the test started.
    package mutating func nextAlarm(after elapsed: Duration) -> LoadOperation? {
        guard alarmCount < settings.timerCount else { return nil }
        alarmCount += 1
        let first = Int(settings.timersDue.lowerBound.wholeMicroseconds / 1_000)
        let last = Int(settings.timersDue.upperBound.wholeMicroseconds / 1_000)
        let due = Int.random(in: first...last, using: &alarmsRandom)
        return .alarm(
            number: alarmCount - 1, delayMillis: max(0, due - Int(elapsed.wholeMicroseconds / 1_000)))
    }
}
