/// Checks, from the record of the mock services, that every charge is used or refunded exactly once.
///
/// A charge is a call that has a compensation. Like a real provider, the ledger counts the calls with one
/// idempotency key as one charge or one refund.
struct Ledger {
    typealias Call = MockServices.Effect

    /// The state of the run that has made the calls.
    enum RunState {
        /// The run has ended, and has compensated all of its work.
        case reversed
        /// The run has completed, or continues.
        case successful
        /// A command may have reversed any part of the run's work.
        case unknown
    }

    /// The service that an order calls when it has used its payment.
    static let receiptStep: String = "receipt"
    /// The service that an order calls when it continues without its payment.
    static let voidStep: String = "void"

    let calls: [Call]

    /// No charge has two refunds, the refund of another job, or another attempt after its refund.
    func checkRefunds() throws {
        var refunds: [String: Call] = [:]
        for call in calls {
            guard let reversedKey = call.reversedKey else {
                try verify(
                    refunds[call.key] == nil, "a refunded charge is not repeated", "\(call.workID): \(text)")
                continue
            }
            let earlier: Call = refunds[reversedKey] ?? call
            try verify(earlier.key == call.key, "a charge has one refund", "\(call.workID): \(text)")
            refunds[reversedKey] = call
            guard let charge = calls.first(where: { $0.key == reversedKey }) else { continue }
            try verify(
                call.workID == "\(ServiceClient.compensationStep) \(charge.workID)",
                "a refund belongs to the job of its charge", "\(call.workID): \(text)")
        }
    }

    /// A charge has a refund exactly if the run has not used it. The calls must belong to one execution.
    func checkBalance(of run: RunState) throws {
        if run == .reversed {
            for charge in calls where charge.needsCompensation { try expect(charge, isRefunded: true) }
            return
        }
        let end: Int? = calls.firstIndex { [Self.receiptStep, Self.voidStep].contains($0.step) }
        guard let end else { return }
        let payment = Ledger(calls: Array(calls[..<end]))
        for charge in payment.calls where charge.compensation != .never {
            let isVoid: Bool = calls[end].step == Self.voidStep && charge.step == "charge"
            try payment.expect(charge, isRefunded: isVoid)
            if run == .successful { try expect(charge, isRefunded: isVoid) }
        }
    }

    private func expect(_ charge: Call, isRefunded: Bool) throws {
        let hasRefund: Bool = calls.contains { $0.reversedKey == charge.key && $0.outcome != .rejected }
        try verify(
            hasRefund == isRefunded, "a charge is either used or refunded",
            "\(charge.workID) is \(hasRefund ? "used and refunded" : "unused and not refunded"): \(text)")
    }

    private var text: String {
        calls.suffix(12).map { "\($0.workID) is \($0.outcome) under \($0.key)" }.joined(separator: ", ")
    }
}
