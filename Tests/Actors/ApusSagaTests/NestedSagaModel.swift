/// The rules of scopes, applied to the facts that a `NestedSagaProgram` has observed. It reads no history.
///
/// An interruption can hide whether a part gave its result. Each question therefore has a *possible* and a
/// *certain* answer.
struct NestedSagaModel {
    typealias Operation = NestedSaga.Operation
    typealias Part = NestedSaga.Part

    enum Place: Equatable {
        case queued(attempt: UInt64)
        case deadLetter
    }

    private enum Degree { case possibly, certainly }

    /// A part in its scope.
    private struct Position {
        let kind: NestedSaga.Scope
        let part: Part
        let index: Int
        /// The parts that begin after this one has ended.
        let successors: [Part]

        var isFallback: Bool { kind.hasFallback && kind != .consumer && index > 0 }
    }

    let saga: NestedSaga
    let observed: NestedSagaProgram.Observations
    let isShipped: Bool
    /// Whether code has destroyed the actor at the moment of the observations.
    var isDestroyed: Bool = false

    /// Returns the positions around an operation, innermost first, or nil if `part` does not contain it.
    private func positions(of name: String, in part: Part) -> [Position]? {
        guard case .scope(let kind, let scopeName, var parts) = part else {
            return part.name == name ? [] : nil
        }
        if scopeName == saga.changedJoin { parts.append(.operation(NestedSaga.replacement)) }
        for (index, child) in parts.enumerated() {
            guard let inner = positions(of: name, in: child) else { continue }
            let successors: [Part] = kind.isConcurrent ? [] : Array(parts.dropFirst(index + 1))
            return inner + [Position(kind: kind, part: child, index: index, successors: successors)]
        }
        return nil
    }

    private func positions(of name: String) -> [Position] { positions(of: name, in: saga.root) ?? [] }

    private func gaveResult(_ position: Position, _ degree: Degree) -> Bool {
        if position.kind == .sequence || position.isFallback { return true }
        let name: String = position.part.name
        if let verdict = observed.verdicts[name] { return verdict == .result }
        let hasSuccessor: Bool = position.successors.contains { observed.begun.contains($0.name) }
        let isLoop: Bool = position.kind == .loop || position.kind == .finalLoop
        if isLoop, hasSuccessor { return true }
        return degree == .possibly && observed.returned.contains(name)
    }

    // MARK: Effects

    /// An operation with a rollback is in effect once if its scopes keep it, and otherwise not at all.
    func violations(ofEffects effects: [String: Int]) -> [String] {
        (saga.operations + [NestedSaga.replacement]).compactMap { operation in
            if isDestroyed, outlastsModel(operation) { return nil }
            let count: Int = effects[operation.name] ?? 0
            let least: Int = operation.kind.hasRollback && stays(operation, .certainly) ? 1 : 0
            let most: Int = operation.kind == .plainStep || stays(operation, .possibly) ? 1 : 0
            if count >= least, count <= most { return nil }
            return "\(operation.name) has \(count) effects, instead of \(least) to \(most)"
        }
    }

    private func stays(_ operation: Operation, _ degree: Degree) -> Bool {
        guard observed.returned.contains(operation.name) else { return false }
        for position in positions(of: operation.name) {
            guard keepsWork(position, degree) else { return false }
            let finishesWork: Bool = position.kind == .finalLoop || position.kind == .consumer
            if finishesWork, gaveResult(position, degree) { return true }
            if position.successors.contains(where: { hasCheckpoint($0, degree) }) { return true }
        }
        return isDestroyed ? !hasFailed : isShipped
    }

    /// The effect of a turn disappears with the actor, and an unfinished child continues without it.
    private func outlastsModel(_ operation: Operation) -> Bool {
        operation.kind == .turn || (operation.kind == .child && !observed.returned.contains(operation.name))
    }

    private var hasFailed: Bool { observed.thrown.contains(saga.root.name) || observed.hasShipmentThrown }

    /// Whether a scope may have ended unobserved, because its code still waits for a rollback.
    private var mayHideEnds: Bool {
        let isRefundDelayed: Bool =
            saga.hasRefundOutage || saga.isNodeSmall || saga.refundsFailOnce
            || saga.operations.contains { $0.kind == .limitedStep }
        return isRefundDelayed || !observed.thrown.isEmpty
            || observed.verdicts.values.contains { $0 != .result }
    }

    private func keepsWork(_ position: Position, _ degree: Degree) -> Bool {
        let name: String = position.part.name
        let isUndecided: Bool = observed.verdicts[name] == nil && !observed.thrown.contains(name)
        // A destruction keeps the completed work of a join's branch, but not of a race or a deadline.
        if isDestroyed, isUndecided, position.kind == .join || position.kind == .caughtJoin {
            return degree == .possibly || !mayHideEnds
        }
        switch position.kind {
        case .loop, .finalLoop, .plainAttempt: return true
        case .stoppable where !position.isFallback:
            if let verdict = observed.verdicts[position.part.name] { return verdict != .noResult }
            return degree == .possibly || !observed.thrown.contains(position.part.name)
        default: return gaveResult(position, degree)
        }
    }

    /// Whether a part has passed a checkpoint that no concurrent branch confines.
    private func hasCheckpoint(_ part: Part, _ degree: Degree) -> Bool {
        switch part {
        case .operation(let operation):
            let passed: Set<String> = degree == .possibly ? observed.begun : observed.returned
            return operation.kind == .checkpoint && passed.contains(operation.name)
        case .scope(let kind, _, let parts):
            return !kind.isConcurrent && parts.contains { hasCheckpoint($0, degree) }
        }
    }

    // MARK: Messages

    /// A message is in at most one place, disappears only if it is used, and repeats no work that stays.
    func violations(ofMessage body: String, in places: [Place], effects: [String: Int]) -> [String] {
        guard places.count <= 1 else { return ["\(body) is in \(places)"] }
        let deliveries: [NestedSagaProgram.Delivery] = observed.deliveries.filter { $0.body == body }
        var violations: [String] = []
        // The failure of a run consumes the messages of its finished scopes.
        if places.isEmpty, isShipped, deliveries.last.map({ mayBeUsed(by: $0.taker, effects) }) != true {
            violations.append("\(body) has disappeared")
        }
        var laterAttempts: [UInt64] = deliveries.dropFirst().map(\.attempt)
        if case .queued(let attempt)? = places.first { laterAttempts.append(attempt) }
        for (delivery, attempt) in zip(deliveries, laterAttempts) {
            let remaining: [Operation] = work(after: delivery.taker).filter { effects[$0.name] != 0 }
            let isFree: Bool = attempt == delivery.attempt
            guard let repeated = remaining.first(where: { $0.kind.hasRollback || isFree }) else { continue }
            violations.append("\(body) is delivered again, although \(repeated.name) stays in effect")
        }
        let isUsed: Bool = deliveries.dropLast(places.isEmpty ? 1 : 0).contains { delivery in
            positions(of: delivery.taker).allSatisfy { gaveResult($0, .certainly) }
        }
        if isUsed, isShipped {
            violations.append("\(body) is used, and also delivered again or a dead letter")
        }
        return violations
    }

    /// Returns the operations that follow a message in the innermost scope that may have given no result.
    private func work(after taker: String) -> [Operation] {
        var operations: [Operation] = []
        for position in positions(of: taker) {
            guard gaveResult(position, .certainly) else { break }
            operations += position.successors.flatMap(\.operations)
        }
        return operations
    }

    /// Whether all scopes around a message gave results, or an iteration has processed it without a refund.
    private func mayBeUsed(by taker: String, _ effects: [String: Int]) -> Bool {
        var following: [Operation] = []
        for position in positions(of: taker) {
            guard gaveResult(position, .possibly) else { return false }
            if position.kind == .consumer { return true }
            let isLoop: Bool = position.kind == .loop || position.kind == .finalLoop
            if isLoop, !position.successors.isEmpty, !following.contains(where: { isRefunded($0, effects) }) {
                return true
            }
            following += position.successors.flatMap(\.operations)
        }
        return true
    }

    /// Whether an operation was reversed, although each of its scopes inside the nearest loop gave a result.
    private func isRefunded(_ operation: Operation, _ effects: [String: Int]) -> Bool {
        guard operation.kind.hasRollback, observed.returned.contains(operation.name) else { return false }
        let inner: [Position] = positions(of: operation.name).prefix {
            ![.loop, .finalLoop].contains($0.kind)
        }
        return effects[operation.name] == 0 && inner.allSatisfy { keepsWork($0, .certainly) }
    }
}
