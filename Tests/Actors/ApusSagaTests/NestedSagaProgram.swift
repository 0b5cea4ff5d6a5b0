import Apus
import ApusBase
import ApusProtocol
import Synchronization

/// The workflow of a `NestedSaga`, and the facts that only its code can observe.
final class NestedSagaProgram: Sendable {
    typealias Operation = NestedSaga.Operation
    typealias Part = NestedSaga.Part

    enum Request: Equatable {
        case charge(String)
        case refund(String)
    }

    struct Observations {
        /// The operations that precede a checkpoint which the code has reached.
        var possiblyFinal: String = ""
        /// The operations that precede a checkpoint which has returned.
        var certainlyFinal: String = ""
        /// The operations and messages of the iterations after which a loop has continued.
        var possiblyProcessed: String = ""
        /// The messages that each operation has taken.
        var messages: [String: String] = [:]
        /// The messages that the inner scopes of a failed `attempt` have taken.
        var possiblyConsumed: String = ""
        /// The requests of local steps, in their order.
        var requests: [Request] = []
    }

    private struct LoopState: Codable {
        var index: Int = 0
        var used: String
    }

    private static let deadline: Duration = .minutes(30)

    private let saga: NestedSaga
    let observations: Mutex<Observations> = Mutex(Observations())

    init(_ saga: NestedSaga) { self.saga = saga }

    var script: Sale.Script {
        { [self] workflow, provider in
            let used: String = try await perform(saga.root, after: "", provider, in: &workflow)
            try await workflow.use("ship", of: provider, for: used)
            if saga.destroysActor { try await workflow.turn("destroy") { $0.destroy() } }
        }
    }

    /// - Parameter used: The names of the operations whose results the branch has used so far, and the digits
    ///   of its messages.
    /// - Returns: `used`, followed by the part's own operations.
    private func perform(
        _ part: Part, after used: String, _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws -> String {
        switch part {
        case .operation(let operation):
            return try await used + perform(operation, after: used, provider, in: &workflow)
        case .scope(.sequence, _, let parts):
            var used: String = used
            for part in parts { used = try await perform(part, after: used, provider, in: &workflow) }
            return used
        case .scope(.loop, let name, let parts):
            return try await workflow.loop(name, state: LoopState(used: used)) {
                [self] (loop, state) -> LoopStep<String> in
                state.used = try await perform(parts[state.index], after: state.used, provider, in: &loop)
                state.index += 1
                if state.index == parts.count { return .done(state.used) }
                observations.withLock { $0.possiblyProcessed += state.used.dropFirst(used.count) }
                return .again
            }
        case .scope(.join, let name, let parts):
            return try await used + join(name, parts, provider, in: &workflow)
        case .scope(.race, let name, let parts):
            let branches = parts.map { Branch<Sale, String>($0.name, branch($0, provider)) }
            return try await used + workflow.race(name, branches[0], branches[1])
        case .scope(.deadline, let name, let parts):
            do {
                let body = branch(parts[0], provider)
                return try await used + workflow.withDeadline(name, in: Self.deadline, body)
            } catch let failure as StepFailure where failure.step.hasSuffix(name) && parts.count == 2 {
                return try await perform(parts[1], after: used, provider, in: &workflow)
            }
        case .scope(.attempt, let name, let parts):
            do {
                return try await workflow.attempt(name, rollback: true) { [self] in
                    try await perform(parts[0], after: used, provider, in: &$0)
                }.get()
            } catch  where !(error is RunClosed) {
                observeInnerMessages(of: parts[0])
                guard parts.count == 2 else { throw error }
                return try await perform(parts[1], after: used, provider, in: &workflow)
            }
        }
    }

    private func observeInnerMessages(of part: Part) {
        let innerParts: [Part] = part.scopes.filter { $0.kind != .sequence }.flatMap(\.parts)
        let names: [String] = innerParts.flatMap(\.operations).map(\.name)
        observations.withLock { observed in
            for name in names { observed.possiblyConsumed += observed.messages[name] ?? "" }
        }
    }

    private func branch(
        _ part: Part, _ provider: SagaProvider
    ) -> @Sendable (inout Workflow<Sale>) async throws -> String {
        { [self] in try await perform(part, after: "", provider, in: &$0) }
    }

    private func join(
        _ name: String, _ parts: [Part], _ provider: SagaProvider, in workflow: inout Workflow<Sale>
    ) async throws -> String {
        let isChanged: Bool = name == saga.changedJoin && provider.state.isDeployed
        let items: [Part] = isChanged ? [parts[0], .operation(NestedSaga.replacement)] : parts
        return try await workflow.forEach(name, over: items.map(\.name), failFast: true) {
            [self] (branch, item) -> String in
            let part: Part = item == items[0].name ? items[0] : items[1]
            return try await perform(part, after: "", provider, in: &branch)
        }.joined()
    }

    private func perform(
        _ operation: Operation, after used: String, _ provider: SagaProvider,
        in workflow: inout Workflow<Sale>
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
        case .message:
            let body: String = try await workflow.next(name, from: \.orders).body
            observations.withLock { $0.messages[name, default: ""] += body }
            return body
        case .checkpoint:
            observations.withLock { $0.possiblyFinal += used }
            try await workflow.rollbackCheckpoint(name)
            observations.withLock { $0.certainlyFinal += used }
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
            $0.kind == .join && $0.parts.contains { $0.name == name }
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
