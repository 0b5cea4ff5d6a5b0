/// Records the requests and outcomes of a load test, and derives the expected final state.
package struct LoadModel: Sendable {
    /// The outcome of one call.
    package enum Outcome: Hashable, Sendable {
        /// The call succeeded. For a counter, `total` is the new value.
        case acknowledged(total: Int)
        /// The account had insufficient funds.
        case overdrawn
        /// The node rejected the call, so it must have no effect.
        case refused(String)
        /// The actor is parked or its code trapped, so the call had no effect. A queued message may still be
        /// processed after the actor is released.
        case halted
        /// No attempt got a response. The call was applied either once or not at all.
        case unknown(String)
    }

    /// The final state of an order.
    package struct FinalOrderState: Hashable, Sendable {
        package var runStatus: String
        package var status: String
        package var messagesLeft: Int
    }

    /// The first part of every actor's key.
    package let keyPrefix: String
    package private(set) var acknowledgedCount = 0
    package private(set) var rejectedCount = 0
    package private(set) var unknownCount = 0
    package private(set) var haltedCount = 0
    /// The latencies of acknowledged calls.
    package private(set) var latencies = Latencies()
    /// The latencies of the acknowledged calls that do not wait for a run.
    package private(set) var turnLatencies = Latencies()
    package private(set) var firstRejection: String?
    package private(set) var counters = CounterTotalsModel()
    package var transfers: TransferModel
    package var alarms = AlarmModel()
    /// The violations found during the load and during the final read.
    package var violations = LoadFindings()
    /// Whether each acknowledged order was approved, by order number.
    private var approvalByOrder: [Int: Bool] = [:]

    package init(name: String = "load", settings: LoadSettings = LoadSettings()) {
        self.keyPrefix = name
        transfers = TransferModel(
            accountsPerBank: settings.accountsPerBank, transfersPerBank: settings.transfersPerBank)
    }

    package var callCount: Int { acknowledgedCount + rejectedCount + unknownCount + haltedCount }
    package var orderNumbers: [Int] { approvalByOrder.keys.sorted() }

    package func address(_ kind: String, _ number: Int) -> String { "\(kind)/\(keyPrefix)/\(number)" }

    /// Records the start of an operation. For a counter, it returns the highest total acknowledged so far,
    /// which the caller passes to `record` as `lowerBound`. For other operations, it returns 0.
    package mutating func begin(_ operation: LoadOperation) -> Int {
        switch operation {
        case .increment(let counter, _), .request(let counter, _), .keyed(let counter, _, _):
            return counters.lowerBound(of: counter)
        case .transfer(let transfer):
            transfers.begin(transfer)
            return 0
        case .decide, .alarm: return 0
        }
    }

    package mutating func record(
        _ operation: LoadOperation, _ outcome: Outcome, latency took: Duration, lowerBound: Int = 0
    ) {
        switch outcome {
        case .acknowledged, .overdrawn:
            acknowledgedCount += 1
            latencies.add(took)
            if operation.completesInOneTurn { turnLatencies.add(took) }
        case .refused(let reason):
            rejectedCount += 1
            firstRejection = firstRejection ?? reason
        case .halted: haltedCount += 1
        case .unknown(let reason):
            unknownCount += 1
            firstRejection = firstRejection ?? reason
        }
        switch operation {
        case .request(let counter, let amount) where outcome == .halted:
            counters.recordUnknown(counter, by: amount)
        case .increment(let counter, let amount), .request(let counter, let amount),
            .keyed(let counter, let amount, _):
            switch outcome {
            case .acknowledged(let total):
                counters.acknowledge(
                    counter, address("counter", counter), by: amount, total: total, lowerBound: lowerBound,
                    &violations)
            case .unknown: counters.recordUnknown(counter, by: amount)
            // Record nothing, so that the final check fails if a rejected change took effect.
            case .refused, .overdrawn, .halted: break
            }
        case .decide(let order, let isApproved):
            if case .acknowledged = outcome { approvalByOrder[order] = isApproved }
        case .transfer(let transfer):
            let isQueued = transfer.mechanism != .byMessage && outcome == .halted
            transfers.end(transfer.number, isQueued ? .unknown : .init(outcome))
        case .alarm(let number, let delay): alarms.recordOutcome(number, delayMillis: delay, .init(outcome))
        }
    }

    // MARK: Verification

    /// Checks the final values of the given counters. `totals` omits the counters whose actor does not exist.
    package mutating func judge(counters numbers: Range<Int>, _ totals: [Int: Int]) {
        for number in numbers {
            counters.judge(number, address("counter", number), final: totals[number], &violations)
        }
    }

    /// Checks the final states of orders. `effects` is `nil` if the mock services were not queried.
    package mutating func judge(orders ends: [Int: FinalOrderState], _ effects: inout EffectModel?) {
        for (number, isApproved) in approvalByOrder.sorted(by: { $0.key < $1.key }) {
            let name = address("order", number)
            let expected = isApproved ? "fulfilled" : "cancelled"
            guard let end = ends[number] else {
                violations.recordLost("\(name): expected \(expected), found nothing")
                continue
            }
            guard end.runStatus == "completed" else {
                violations.recordUndecided("\(name): expected a completed run, found \(end.runStatus)")
                continue
            }
            if end.status != expected {
                violations.recordLost("\(name): expected \(expected), found \(end.status)")
            }
            if end.messagesLeft > 0 {
                violations.recordDuplicate("\(name): expected no decision left, found \(end.messagesLeft)")
            }
            let path = "/orders/\(self.keyPrefix)/\(number)"
            effects?.judge("\(path)/validate", happens: true, &violations)
            effects?.judge("\(path)/fulfill", happens: isApproved, &violations)
            effects?.judge("\(path)/cancel", happens: !isApproved, &violations)
        }
    }
}

extension TransferModel.Outcome {
    fileprivate init(_ outcome: LoadModel.Outcome) {
        switch outcome {
        case .acknowledged: self = .paid
        case .overdrawn: self = .overdrawn
        case .refused, .halted: self = .refused
        case .unknown: self = .unknown
        }
    }
}

extension AlarmModel.Outcome {
    fileprivate init(_ outcome: LoadModel.Outcome) {
        switch outcome {
        case .acknowledged: self = .set
        case .refused, .overdrawn, .halted: self = .refused
        case .unknown: self = .unknown
        }
    }
}
