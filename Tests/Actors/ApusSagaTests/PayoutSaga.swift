import Apus
import ApusBase
import ApusProtocol
import ApusRuntime

@testable import WorkflowTrials

/// Random payouts in one kind of scope, with the bank's faults and the events that disturb them.
struct PayoutSaga {
    enum Form: CaseIterable { case sequence, attempts, consumer, join, failFast, stoppable, stoppableJoin }
    enum Event: CaseIterable { case wait, cancel, pause, stop, retry, outage, lateRequests, responses }

    /// Each digit of the wallet belongs to one payout.
    static let amounts: [Int] = [1, 10, 100]

    let form: Form
    let retry: RetryPolicy
    let looksUp: Bool
    let isLimited: Bool
    let failingLookUps: Int
    let events: [Event]
    private(set) var behaviors: [Int: [Bank.Behavior]] = [:]

    init(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        func choose<Value>(_ values: [Value]) -> Value { values[Int(random.next() % UInt64(values.count))] }
        form = Form.allCases[seed % Form.allCases.count]
        retry = choose([.default, .default, .upTo(2), .never])
        looksUp = choose([true, true, false])
        isLimited = choose([true, false, false])
        failingLookUps = choose([0, 0, 2])
        events = (0..<4).map { _ in choose(Event.allCases + [.cancel, .stop]) }
        for cents in Self.amounts {
            let faults: [Bank.Behavior] = (0..<choose([0, 1, 2, 3])).map { _ in choose(Bank.Behavior.allCases)
            }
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
            case .stoppable, .stoppableJoin:
                _ = try await workflow.run("day", until: \.never) { try await payAll(at: bank, in: &$0) }
            default: try await payAll(at: bank, in: &workflow)
            }
        }
    }

    private func payAll(at bank: Bank, in workflow: inout Workflow<Payer>) async throws {
        guard [.sequence, .attempts, .stoppable].contains(form) else {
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
        try await workflow.payOut(cents, at: bank, retry: retry, looksUp: looksUp, limit: limit)
    }
}

/// Performs a `PayoutSaga`, and compares the wallet with the bank's ledger.
final class PayoutTrial {
    private static let roundsMax: Int = 12

    private let saga: PayoutSaga
    private let bank: Bank
    private let billing: Billing
    private(set) var violations: [String] = []

    var recordCount: Int { billing.node.store.recordCount }

    init(_ saga: PayoutSaga, crashAfterRecords records: Int?) throws {
        self.saga = saga
        bank = Bank(saga.behaviors)
        bank.change { $0.failingLookUps = saga.failingLookUps }
        let script: Payer.Script = saga.script(at: bank)
        // The payouts begin after the crash is armed.
        billing = try Billing(
            { workflow, service in
                _ = try await workflow.next("prepared", from: \.retried)
                _ = try await workflow.next("begin", from: \.retried)
                try await script(&workflow, service)
            }, queue: "retried")
        for cents in PayoutSaga.amounts {
            try billing.node.send("\"\(cents)\"", to: "orders", of: Billing.payer)
        }
        billing.node.restart(crashingAfter: records)
    }

    func run() throws {
        try billing.node.send(#""begin""#, to: "retried", of: Billing.payer)
        for event in saga.events {
            try perform(event)
            try checkPayments(after: "\(event)")
        }
        try billing.send(.resume)
        for _ in 0..<Self.roundsMax {
            try billing.node.run(for: .minutes(2))
            try checkPayments(after: "a wait")
            let hasSettled: Bool = try settleDoubts()
            if try hasEnded || (!hasSettled && billing.status == "waiting") { break }
        }
        try checkEnd()
    }

    private var hasEnded: Bool {
        get throws { try ["completed", "failed", "cancelled"].contains(billing.status) }
    }

    private func perform(_ event: PayoutSaga.Event) throws {
        switch event {
        case .wait: try billing.node.run(for: .milliseconds(300))
        case .cancel: if try !hasEnded { try billing.send(.cancel(rollback: true)) }
        case .pause:
            do {
                try billing.send(.pause(reason: ""))
            } catch let error as ActorError where error.is(.notPausable) {
                // A single attempt is running.
            }
        case .stop: try billing.node.submit(Self.stop, to: Billing.payer)
        case .retry: try billing.send(.retryNow)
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
        let isIdle: Bool =
            try saga.form == .consumer && !saga.events.contains(.cancel)
            && billing.status == "waiting"
        if try !hasEnded && !isIdle {
            violations.append(
                "the run has not ended: \(try billing.node.json("run", "detail", of: Billing.payer) ?? "")")
        }
    }
}
