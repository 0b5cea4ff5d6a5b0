import Apus

/// A workflow with compensation and a race. `Effects` checks its calls to services.
struct Orders: Feature {
    enum Payment: String, Codable, CaseIterable {
        case plain
        /// The payment step returns a value, and is compensated even if it fails before returning.
        case withResult
        /// The payment races with a signal.
        case racing
        /// The payment returns a value that JSON cannot represent.
        case unstorable
    }

    enum Operation: Codable {
        case place(Int, payment: Payment)
        /// Restarts the run with the given order ID as input, or creates the actor if it does not exist.
        case replace(Int, payment: Payment)
        /// Sends a signal. It aborts a racing payment if one is pending. Otherwise, `approved` decides
        /// whether the order completes or fails.
        case signal(approved: Bool)
    }

    private static let headStart = Duration.milliseconds(1)

    static var targets: [String] { [ActorKeys.order] }

    static func openingOperations(_ dice: inout Dice) -> [Operation] {
        [.place(dice.nextID(), payment: dice.pick(Payment.allCases))]
    }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        guard dice.oneIn(2) else { return .signal(approved: dice.oneIn(2)) }
        return .replace(dice.nextID(), payment: dice.pick(Payment.allCases))
    }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .place(let id, let payment), .replace(let id, let payment):
            let order = Operation.place(id, payment: payment)
            guard actor.exists else { return try await actor.create(Self.self, order) }
            let input = try Call(Self.self, order).json
            try await actor.sendCommand("restart", #"{"input":\#(input)}"#, event: .restarted)
        case .signal(let approved):
            try await actor.deployment.advance(by: Self.headStart)
            try await actor.enqueue("signals", "\(approved)")
        }
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        guard case .place(let id, let payment) = operation else { return 0 }
        try await workflow.reversible("reserve", input: id, timeout: nil) { id, _ in
            try await services.call("reserve", id, compensation: .always)
        } rollback: { _, _ in
            try await services.compensate("reserve", id)
        }
        var isPaid: Bool = true
        switch payment {
        case .plain: try await charge(id, &workflow, services)
        case .withResult:
            let _: Int = try await workflow.reversible("charge", input: NoInput(), timeout: nil) {
                _, _ async throws -> Int in
                try await services.call("charge", id, compensation: .always)
                return id
            } rollback: { _, _ in
                try await services.compensate("charge", id)
            }
        case .racing:
            let pay = Branch<Subject, Bool>("pay") { branch in
                try await charge(id, &branch, services)
                return true
            }
            let abort = Branch<Subject, Bool>("abort") { branch in
                // The delay ensures that the payment wins the race, unless its service hangs.
                try await branch.sleep("head-start", for: headStart)
                _ = try await branch.next("wait", from: \.signals)
                return false
            }
            isPaid = try await workflow.race("race", pay, abort)
        case .unstorable:
            let _: Double = try await workflow.reversible("charge", input: NoInput(), timeout: nil) {
                _, _ async throws -> Double in
                try await services.call("charge", id, compensation: .always)
                return .nan
            } rollback: { _, _ in
                try await services.compensate("charge", id)
            }
        }
        let notice: String = isPaid ? Ledger.receiptStep : Ledger.voidStep
        try await workflow.step(notice, timeout: nil) { try await services.call(notice, id) }
        guard try await workflow.next("approval", from: \.signals).body else {
            throw ActorError("declined", "the order was not approved")
        }
        return id
    }

    private static func charge(
        _ id: Int, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws {
        try await workflow.reversible("charge", input: id, timeout: nil) { id, _ in
            try await services.call("charge", id, compensation: .always)
        } rollback: { _, _ in
            try await services.compensate("charge", id)
        }
    }
}
