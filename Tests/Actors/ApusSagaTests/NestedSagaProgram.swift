import ApusBase
import ApusProtocol
import Synchronization

@testable import Apus

/// The workflow of a `NestedSaga`, and the facts that only its code can observe.
final class NestedSagaProgram: Sendable {
    typealias Operation = NestedSaga.Operation
    typealias Part = NestedSaga.Part

    enum Request: Equatable {
        case charge(String)
        case refund(String)
    }

    /// What the code around a part has learned about it.
    enum Verdict { case result, noResult, stopped }

    struct Delivery: Hashable {
        let taker: String
        let body: String
        let attempt: UInt64
    }

    /// The parts are identified by their names.
    struct Observations {
        var begun: Set<String> = []
        var returned: Set<String> = []
        var thrown: Set<String> = []
        var verdicts: [String: Verdict] = [:]
        /// A rejected shipment throws only after its own rollback.
        var hasShipmentThrown: Bool = false
        var hasShipmentReturned: Bool = false
        /// The deliveries in their order.
        var deliveries: [Delivery] = []
        /// The requests of local steps, in their order.
        var requests: [Request] = []
    }

    private struct LoopState: Codable {
        var index: Int = 0
        var used: String
    }

    /// The bodies of the messages of a consumer. The last one ends it if both of its parts have failed.
    static let jobs: [String] = ["job 0", "job 1", "job 2"]
    private static let deadline: Duration = .minutes(30)

    private let saga: NestedSaga
    let observations: Mutex<Observations> = Mutex(Observations())

    init(_ saga: NestedSaga) { self.saga = saga }

    var script: Sale.Script {
        { [self] workflow, provider in
            let used: String = try await perform(saga.root, provider, in: &workflow)
            do {
                try await workflow.use("ship", of: provider, for: used)
                observe { $0.hasShipmentReturned = true }
            } catch let failure as StepFailure {
                observe { $0.hasShipmentThrown = true }
                throw failure
            }
            if saga.destroysActor { try await workflow.turn("destroy") { $0.destroy() } }
        }
    }

    private func observe(_ change: (inout Observations) -> Void) { observations.withLock { change(&$0) } }

    private func judge(_ part: Part, _ verdict: Verdict) { observe { $0.verdicts[part.name] = verdict } }

    private func note(_ message: Message<String, Never>, takenBy taker: String) {
        let delivery = Delivery(taker: taker, body: message.body, attempt: message.takenMessage.deliveryCount)
        observe { if !$0.deliveries.contains(delivery) { $0.deliveries.append(delivery) } }
    }

    /// - Returns: The names of the operations whose results the part has used.
    private func perform(
        _ part: Part, _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws -> String {
        observe { $0.begun.insert(part.name) }
        do {
            let used: String =
                switch part {
                case .operation(let operation): try await perform(operation, provider, in: &workflow)
                case .scope(let kind, let name, let parts):
                    try await perform(kind, name, parts, provider, in: &workflow)
                }
            observe { $0.returned.insert(part.name) }
            return used
        } catch  where !(error is RunClosed) {
            observe { $0.thrown.insert(part.name) }
            throw error
        }
    }

    private func perform(
        _ kind: NestedSaga.Scope, _ name: String, _ parts: [Part], _ provider: SagaProvider,
        in workflow: inout Workflow<Sale>
    ) async throws -> String {
        switch kind {
        case .sequence:
            var used: String = ""
            for part in parts { used += try await perform(part, provider, in: &workflow) }
            return used
        case .loop, .finalLoop:
            return try await workflow.loop(name, state: LoopState(used: ""), rollback: kind == .loop) {
                [self] (loop, state) -> LoopStep<String> in
                state.used += try await perform(parts[state.index], provider, in: &loop)
                state.index += 1
                return state.index == parts.count ? .done(state.used) : .again
            }
        case .join, .caughtJoin:
            return try await join(name, parts, failFast: kind == .join, provider, in: &workflow)
        case .race: return try await race(name, parts, provider, in: &workflow)
        case .consumer: return try await consume(name, parts, provider, in: &workflow)
        case .deadline, .attempt, .plainAttempt, .stoppable:
            do {
                if let used = try await first(parts[0], of: kind, name, provider, in: &workflow) {
                    judge(parts[0], .result)
                    return used
                }
                judge(parts[0], .stopped)
            } catch  where !(error is RunClosed) {
                judge(parts[0], .noResult)
                if parts.count == 1 { throw error }
            }
            return parts.count == 1 ? "" : try await perform(parts[1], provider, in: &workflow)
        }
    }

    /// Returns nil if a message has stopped the part.
    private func first(
        _ part: Part, of kind: NestedSaga.Scope, _ name: String, _ provider: SagaProvider,
        in workflow: inout Workflow<Sale>
    ) async throws -> String? {
        let body = branch(part, provider)
        switch kind {
        case .deadline: return try await workflow.withDeadline(name, in: Self.deadline, body)
        case .stoppable:
            let outcome = try await workflow.run(name, until: \.stops, where: { $0 == name }, body)
            guard case .finished(let used) = outcome else { return nil }
            return used
        default: return try await workflow.attempt(name, rollback: kind == .attempt, body).get()
        }
    }

    private func branch(
        _ part: Part, _ provider: SagaProvider
    ) -> @Sendable (inout Workflow<Sale>) async throws -> String {
        { [self] in try await perform(part, provider, in: &$0) }
    }

    private func race(
        _ name: String, _ parts: [Part], _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws -> String {
        let branches = parts.map { part in
            Branch<Sale, [String]>(part.name) { [self] in
                [part.name, try await perform(part, provider, in: &$0)]
            }
        }
        let winner: [String] = try await workflow.race(name, branches[0], branches[1])
        for part in parts { judge(part, part.name == winner[0] ? .result : .noResult) }
        return winner[1]
    }

    private func join(
        _ name: String, _ parts: [Part], failFast: Bool, _ provider: SagaProvider,
        in workflow: inout Workflow<Sale>
    ) async throws -> String {
        let isChanged: Bool = name == saga.changedJoin && provider.state.isDeployed
        let items: [Part] = isChanged ? [parts[0], .operation(NestedSaga.replacement)] : parts
        do {
            let used: [String] = try await workflow.forEach(name, over: items.map(\.name), failFast: failFast)
            {
                [self] (branch, item) -> String in
                try await perform(item == items[0].name ? items[0] : items[1], provider, in: &branch)
            }
            for item in items { judge(item, .result) }
            return used.joined()
        } catch let failure as BranchesFailed where !failFast {
            let failed: [String] = failure.branches.map(\.name)
            for (index, item) in items.enumerated() {
                judge(item, failed.contains("\(index)") ? .noResult : .result)
            }
            return ""
        }
    }

    private func consume(
        _ name: String, _ parts: [Part], _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws -> String {
        let handled: LoopState = try await workflow.consume(name, from: \.jobs) {
            [self] (scope, job) -> LoopStep<LoopState> in
            let index: Int = Self.jobs.firstIndex(of: job.body) ?? parts.count
            guard index < parts.count else { return .done(LoopState(index: index, used: "")) }
            note(job, takenBy: parts[index].operations[0].name)
            return .done(LoopState(index: index, used: try await perform(parts[index], provider, in: &scope)))
        }
        for (index, part) in parts.enumerated() { judge(part, index == handled.index ? .result : .noResult) }
        return handled.used
    }

    private func perform(
        _ operation: Operation, _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws -> String {
        let name: String = operation.name
        let amount: Int = operation.amount
        switch operation.kind {
        case .step, .limitedStep: try await charge(operation, provider, in: &workflow)
        case .remoteStep:
            _ = try await workflow.reversible(name, on: Sale.task, input: .init(order: name)) {
                try await provider.reverse($0, key: $1.idempotencyKey)
            }
        case .child:
            try await workflow.start(name, \Sales.sale, "child-\(name)", input: name, rollback: true)
            try await workflow.awaitRun("\(name) ends", \Sales.sale, "child-\(name)")
        case .turn:
            try await workflow.turn(name) {
                $0.state.paid += amount
            } rollback: {
                $0.state.paid -= amount
            }
        case .call:
            try await workflow.call(name, \Sales.sale, "ledger") {
                $0.add(amount)
            } rollback: { turn, _ in
                turn.call(\Sales.sale, "ledger") { $0.add(-amount) }
            }
        case .plainStep:
            try await workflow.step(name, timeout: SagaCase.tick) { attempt in
                try await provider.perform(name, .init(order: name), key: attempt.idempotencyKey)
            }
        case .message:
            note(try await workflow.next(name, from: \.orders), takenBy: name)
            return ""
        case .job: return ""
        case .checkpoint:
            try await workflow.rollbackCheckpoint(name)
            return ""
        case .sleep:
            try await workflow.sleep(name, for: SagaCase.tick * operation.ticks)
            return ""
        }
        return name
    }

    /// All items of a join use one name for their steps, and each rollback refunds the amount of its own
    /// item. A rollback that runs with another item therefore refunds a wrong amount.
    private func charge(
        _ operation: Operation, _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws {
        let name: String = operation.name
        let request = SagaProvider.Request(order: name, cents: operation.amount)
        let isItem: Bool = saga.root.scopes.contains {
            $0.kind.isConcurrent && $0.kind != .race && $0.parts.contains { $0.name == name }
        }
        let step: String = isItem || name == NestedSaga.replacement.name ? "item" : name
        let limit: StepLimit? = operation.kind == .limitedStep ? .concurrency("provider", 1) : nil
        let _: Int = try await workflow.reversible(step, input: 0, limit: limit, timeout: SagaCase.tick) {
            [self] _, attempt in
            observations.withLock { $0.requests.append(.charge(name)) }
            return try await provider.perform(name, request, key: attempt.idempotencyKey)
        } rollback: { [self] _, step in
            observations.withLock { $0.requests.append(.refund(name)) }
            try await provider.reverse(request, key: step.idempotencyKey)
        }
    }
}
