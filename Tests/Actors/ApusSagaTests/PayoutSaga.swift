import Apus
import ApusBase
import ApusProtocol
import ApusRuntime

@testable import WorkflowTrials

/// Random payouts in one kind of scope, with the bank's faults and the events that disturb them.
struct PayoutSaga {
    enum Form: CaseIterable {
        case sequence, attempts, loop, consumer, join, failFast, stoppable, stoppableJoin
        /// Each debit precedes the scope that a stop ends.
        case stoppableTransfers
    }

    enum Event: CaseIterable {
        case wait, stop, outage, lateRequests, responses
        case cancel, pause, retry, park, endRetries
        /// The operator lets these commands use messages again, and repeat only unpaid transfers.
        case restart, rewindToDebit, rewindToTransfer, recover, skip, redeliver
    }

    /// Each digit of the wallet belongs to one payout.
    static let amounts: [Int] = [1, 10, 100]

    let form: Form
    let retry: RetryPolicy
    let looksUp: Bool
    let isLimited: Bool
    let failingLookUps: Int
    /// Whether the lookups fail from the beginning, or only after the first request.
    let failsFirstLookUp: Bool
    let events: [Event]
    /// The command that follows when no step is left to settle.
    let repair: Event
    private(set) var behaviors: [Int: [Bank.Behavior]] = [:]

    init(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        func choose<Value>(_ values: [Value]) -> Value { values[Int(random.next() % UInt64(values.count))] }
        form = Form.allCases[seed % Form.allCases.count]
        retry = choose([.default, .default, .upTo(2), .never])
        looksUp = choose([true, true, false])
        isLimited = choose([true, false, false])
        failingLookUps = choose([0, 0, 2])
        failsFirstLookUp = seed.isMultiple(of: 2)
        events = (0..<6).map { _ in choose(Event.allCases + [.wait, .cancel, .stop, .endRetries]) }
        repair =
            form == .consumer ? .redeliver : choose([.restart, .rewindToDebit, .rewindToTransfer, .recover])
        for cents in Self.amounts {
            let faultCount: Int = choose([0, 1, 2, 3])
            let faults: [Bank.Behavior] = (0..<faultCount).map { _ in choose(Bank.Behavior.allCases) }
            behaviors[cents] = faults + [choose([.accepts, .accepts, .rejects])]
        }
    }

    func script(at bank: Bank) -> Payer.Script {
        { workflow, _ in
            switch form {
            case .consumer:
                try await workflow.consume("orders", from: \.orders) { scope, order in
                    try await payOut(Int(order.body) ?? 0, at: bank, in: &scope)
                }
            case .loop:
                try await workflow.loop("payouts", state: 0, rollback: true) { scope, index in
                    try await payOut(Self.amounts[index], at: bank, in: &scope)
                    index += 1
                    return index < Self.amounts.count ? .again : .done
                }
            case .stoppable, .stoppableJoin:
                _ = try await workflow.run("day", until: \.never) { try await payAll(at: bank, in: &$0) }
            default: try await payAll(at: bank, in: &workflow)
            }
        }
    }

    private func payAll(at bank: Bank, in workflow: inout Workflow<Payer>) async throws {
        guard [.sequence, .attempts, .stoppable, .stoppableTransfers].contains(form) else {
            _ = try await workflow.forEach("all", over: Self.amounts, failFast: form == .failFast) {
                try await payOut($1, at: bank, in: &$0)
            }
            return
        }
        for cents in Self.amounts {
            let result = try await workflow.attempt("payout \(cents)", rollback: form != .sequence) {
                try await payOut(cents, at: bank, in: &$0)
            }
            if form == .sequence { try result.get() }
        }
    }

    private func payOut(_ cents: Int, at bank: Bank, in workflow: inout Workflow<Payer>) async throws {
        let limit: StepLimit? = isLimited ? .concurrency("bank", 1) : nil
        guard form == .stoppableTransfers else {
            try await workflow.payOut(cents, at: bank, retry: retry, looksUp: looksUp, limit: limit)
            return
        }
        try await workflow.debit(cents)
        let outcome = try await workflow.run("transfer", until: \.never) {
            try await $0.transfer(cents, at: bank, retry: retry, looksUp: looksUp, limit: limit)
        }
        if case .stopped = outcome { throw Unretryable("the payout was stopped") }
    }
}

/// Performs a `PayoutSaga`, and compares the wallet with the bank's ledger.
final class PayoutTrial {
    private static let roundsMax: Int = 12

    private let saga: PayoutSaga
    private let bank: Bank
    private let billing: Billing
    /// Whether no later command has taken the place of a cancellation.
    private var isCancelled: Bool = false
    private(set) var violations: [String] = []

    var recordCount: Int { billing.node.store.recordCount }

    init(_ saga: PayoutSaga, crashAfterRecords records: Int?) throws {
        self.saga = saga
        bank = Bank(saga.behaviors)
        if saga.failsFirstLookUp { bank.change { $0.failingLookUps = saga.failingLookUps } }
        let script: Payer.Script = saga.script(at: bank)
        // The payouts begin after the crash is armed.
        billing = try Billing(
            { workflow, service in
                _ = try await workflow.next("prepared", from: \.retried)
                _ = try await workflow.next("begin", from: \.retried)
                try await script(&workflow, service)
            }, queue: "retried")
        billing.node.confirmsPlans = false
        for cents in PayoutSaga.amounts {
            try billing.node.send("\"\(cents)\"", to: "orders", of: Billing.payer)
        }
        billing.node.restart(crashingAfter: records)
    }

    func run() throws {
        try billing.node.send(#""begin""#, to: "retried", of: Billing.payer)
        if !saga.failsFirstLookUp { bank.change { $0.failingLookUps = saga.failingLookUps } }
        for event in saga.events {
            try perform(event)
            try checkPayments(after: "\(event)")
        }
        try settle()
        try perform(saga.repair)
        try settle()
        try checkEnd()
    }

    private func settle() throws {
        try billing.send(.resume)
        for _ in 0..<Self.roundsMax {
            try billing.node.run(for: .minutes(2))
            try checkPayments(after: "a wait")
            let hasSettled: Bool = try settleDoubts()
            if try hasEnded || (!hasSettled && billing.status == "waiting") { break }
        }
    }

    private var hasEnded: Bool {
        get throws { try ["completed", "failed", "cancelled"].contains(billing.status) }
    }

    private func perform(_ event: PayoutSaga.Event) throws {
        switch event {
        case .wait: try billing.node.run(for: .milliseconds(300))
        case .cancel: if try !hasEnded, try give(.cancel(rollback: true)) { isCancelled = true }
        case .pause: try give(.pause(reason: ""))
        case .stop: try billing.node.submit(Self.stop, to: Billing.payer)
        case .retry: try billing.send(.retryNow)
        case .park: if try give(.park(reason: "")) { try billing.send(.release) }
        // Only `settleDoubts` knows whether a step in doubt may fail.
        case .endRetries: if try billing.doubtfulTransfers.isEmpty { try endRetries() }
        case .restart:
            if try give(.restart(input: nil), [.rollback, .redeliverMessages]) { isCancelled = false }
        case .rewindToDebit: try rewind(to: "debit")
        case .rewindToTransfer: try rewind(to: "pay")
        case .recover: if try hasEnded, try give(.recover) { isCancelled = false }
        case .skip: try give(.skipMessage(nil, queue: nil))
        case .redeliver: try give(.redeliver(queue: "orders:failed", message: nil, to: nil, body: nil))
        case .outage:
            // No request is under way for a whole day.
            bank.deliverLateRequests()
            billing.node.clock.advance(by: .hours(25))
            bank.forgetKeys()
        case .lateRequests: bank.deliverLateRequests()
        case .responses: bank.respond()
        }
        try billing.node.run()
    }

    /// Returns whether the command has changed the run.
    @discardableResult
    private func give(_ command: ActorCommand, _ options: Steering.Options = []) throws -> Bool {
        var steering = Steering(performing: command, options: options).with(options: [], reason: "by hand")
        if command.acceptsRepeats { steering.repeats = try failedTransfers() }
        do {
            guard case .output(let json) = try billing.node.perform(.steer(steering), on: Billing.payer)
            else { return false }
            return SteeringOutcome(json)?.changed == true
        } catch let error as ActorError
            where error.is(.acceptanceRequired) || error.is(.notRecoverable) || error.is(.runEnded)
            || error.is(.notPausable) || error.code == "validation_error"
        {
            return false
        }
    }

    /// Returns the paths of the failed transfers.
    private func failedTransfers() throws -> [String] {
        let failed: [Payload] = try billing.entries.filter {
            $0["irreversible"] != nil && $0["status"]?.string == "failed"
        }
        return failed.compactMap { $0["path"]?.string }
    }

    private func endRetries() throws {
        let open: Payload? = try billing.entries.first {
            $0["irreversible"] != nil && ["running", "retrying"].contains($0["status"]?.string)
        }
        if let path = open?["path"]?.string { try give(.failStep(path)) }
    }

    private func rewind(to name: String) throws {
        let paths: [String] = try billing.entries.compactMap { $0["path"]?.string }
        guard let path = paths.last(where: { $0.hasSuffix("/" + name) }),
            try give(.rewind(to: path, isPreview: false), [.rollback, .redeliverMessages])
        else { return }
        isCancelled = false
    }

    private static let stop: ActorRequest.Operation = .send(
        queue: "never", body: Payload(#""stop""#), options: MessageOptions())

    /// Acts as an operator who asks the bank once no request can still arrive.
    /// - Returns: Whether a step was in doubt.
    private func settleDoubts() throws -> Bool {
        bank.deliverLateRequests()
        guard let (path, cents) = try billing.doubtfulTransfers.first else { return false }
        let isPaid: Bool = bank.state.payments.contains(cents)
        try billing.settle(isPaid ? .completeStep(path, result: Payload("\(cents)")) : .failStep(path))
        return true
    }

    private func checkPayments(after event: String) throws {
        let payments: [Int] = bank.state.payments
        let debited: Int = try billing.debited
        if Set(payments).count < payments.count { violations.append("\(payments) are paid after \(event)") }
        for cents in payments where debited / cents % 10 != 1 {
            violations.append("\(cents) is paid, but \(debited) is debited after \(event)")
        }
    }

    private func checkEnd() throws {
        bank.deliverLateRequests()
        try checkPayments(after: "the end")
        let paid: Int = bank.state.payments.reduce(0, +)
        let debited: Int = try billing.debited
        let committed: Int? = try billing.state("deliveries")
        if paid != debited || paid != committed {
            violations.append("\(paid) is paid, \(debited) debited and \(committed ?? 0) committed")
        }
        let isIdle: Bool = try saga.form == .consumer && !isCancelled && billing.status == "waiting"
        if try !hasEnded && !isIdle {
            violations.append(
                "the run has not ended: \(try billing.node.json("run", "detail", of: Billing.payer) ?? "")")
        }
    }
}
