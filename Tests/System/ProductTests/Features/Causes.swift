import Apus
import Logging

/// A step in a branch throws a typed error, with a value that middleware has bound. For an odd ID, the step
/// succeeds and its middleware throws the error. An action waits for the workflow's verdict.
struct Causes: Feature {
    enum Operation: Codable {
        case decline(Int)
        case awaitVerdict
        /// Random scripts omit this operation, because the other features' models do not expect its failures.
        case lasting(LastingFailure)
    }

    /// Fails the steps named `commit-ID` after they have succeeded.
    struct Transaction: StepMiddleware {
        func handle(_ step: RunningStep, next: NextStepHandler) async throws {
            try await next()
            guard step.name.hasPrefix("commit-"), let id = Int(step.name.trimmingPrefix("commit-")) else {
                return
            }
            throw Declined(id: id, tenant: Tenant.current)
        }
    }

    private struct Declined: Codable, Equatable, RetryAdvising {
        var id: Int
        var tenant: String?
        var retryAdvice: RetryAdvice { .never }
    }

    static var targets: [String] { ActorKeys.workers }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        dice.oneIn(3) ? .awaitVerdict : .decline(dice.nextID())
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .decline: try await actor.enqueue("jobs", Call(Self.self, operation).json)
        case .lasting(let failure): try await failure.perform(on: actor)
        case .awaitVerdict:
            guard actor.exists, !actor.isParked else { return }
            let response = try await actor.post("actions/hasEntries", "\"\(Self.name)\"")
            try verify(
                response.body["output"]?.boolean == true || actor.list(Self.name).isEmpty,
                "an action's condition sees the state", "\(response)")
        }
    }

    func check(_ actor: TestActor) async throws {
        try verify(
            actor.list(Self.name).allSatisfy { $0 > 0 }, "an error keeps its value and its tenant",
            "\(actor.list(Self.name))")
    }

    static func needsCurrentFormat(_ operation: Operation) -> Bool {
        guard case .lasting(.doubtTransfer) = operation else { return false }
        return true
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        if case .lasting(let failure) = operation { failure.runTurn(&turn) }
    }

    static func onWake(_ turn: inout Turn<Subject>) throws { try LastingFailure.onWake(&turn) }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        if case .lasting(let failure) = operation { try await failure.run(&workflow) }
        guard case .decline(let id) = operation else { return 0 }
        do {
            try await workflow.forEach("charges", over: [id]) { branch, id in
                try await branch.step(id.isMultiple(of: 2) ? "decline" : "commit-\(id)") { () -> Void in
                    if id.isMultiple(of: 2) { throw Declined(id: id, tenant: Tenant.current) }
                }
            }
            try await workflow.turn("dropped") { $0.append(-id, to: name) }
        } catch let error as BranchesFailed {
            workflow.logger.debug("declined", error: error)
            let isIntact = error.cause(as: Declined.self) == Declined(id: id, tenant: workflow.key.parts[0])
            // The name differs, so a replay that loses the value stalls the run.
            try await workflow.turn(isIntact ? "intact" : "lost") { $0.append(isIntact ? id : -id, to: name) }
        }
        return 0
    }
}
