/// The scopes of the program `outer(inner(a, b), c)`, the order of its responses, and its faults.
///
/// The operations have the indexes 0, 1 and 2. A `SagaCase` adds their kinds.
struct SagaScenario: Hashable, Sendable {
    /// A deadline or an attempt performs its second part only as a fallback.
    enum Scope: CaseIterable {
        case sequence, join, race, deadline, attempt, loop

        var isConcurrent: Bool { self == .join || self == .race }
    }

    enum Failure: Hashable {
        case none, shipment
        case operation(Int)
    }

    struct Shape: Hashable {
        let outer: Scope
        let inner: Scope
        let hasB: Bool
        let hasC: Bool

        var isPresent: [Bool] { [true, hasB, hasC] }
        var operationCount: Int { isPresent.count { $0 } }

        static let all: [Shape] = Scope.allCases.flatMap { outer in
            Scope.allCases.flatMap { inner in
                [false, true].flatMap { hasB in
                    [false, true].map { Shape(outer: outer, inner: inner, hasB: hasB, hasC: $0) }
                }
            }
        }
    }

    /// The tick of a response that misses a deadline.
    private static let late: Int = 4
    /// Immediate responses, a tie, every order, and every late response.
    private static let schedules: [[Int]] = [
        [0, 0, 0], [1, 1, 1], [1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1],
        [late, 1, 1], [1, late, 1], [1, 1, late],
    ]
    private static let failures: [Failure] = [.none, .shipment, .operation(0), .operation(1), .operation(2)]

    let shape: Shape
    /// The tick at which each operation responds.
    let responseTicks: [Int]
    let failure: Failure
    /// Whether the provider is unable to refund until the run has had time to end.
    var hasRefundOutage: Bool

    static func all(of shape: Shape) -> [SagaScenario] {
        let combinations: [SagaScenario] = schedules.flatMap { ticks in
            failures.flatMap { failure in
                [false, true].map {
                    SagaScenario(shape: shape, responseTicks: ticks, failure: failure, hasRefundOutage: $0)
                }
            }
        }
        return combinations.filter(\.isMeaningful)
    }

    private var lateOperation: Int? { responseTicks.firstIndex(of: Self.late) }
    private var isOrdered: Bool { lateOperation == nil && responseTicks[0] != responseTicks[1] }

    private var failingOperation: Int? {
        guard case .operation(let index) = failure else { return nil }
        return index
    }

    /// Whether the program has the operations and scopes to which the failure and the schedule refer.
    private var isMeaningful: Bool {
        if let failingOperation, !shape.isPresent[failingOperation] { return false }
        if let lateOperation {
            return shape.isPresent[lateOperation] && (shape.outer == .deadline || shape.inner == .deadline)
        }
        guard isOrdered else { return true }
        guard shape.outer.isConcurrent || shape.inner.isConcurrent else { return false }
        // An absent operation comes last.
        return (shape.hasB || responseTicks[1] == 3) && (shape.hasC || responseTicks[2] == 3)
    }

    // MARK: Equivalent scenarios

    /// Whether no other scenario stands for this one.
    var isDistinct: Bool {
        !(hasIdleSequence || isMirrorImage || ordersIndependentResponses || hasUnreachedFallback
            || hasUnreachedFault)
    }

    private var areAAndBConcurrent: Bool { shape.hasB && shape.inner.isConcurrent }

    /// `sequence(scope(a, b))` is the same program as `scope(sequence(a), c)`.
    private var hasIdleSequence: Bool {
        shape.outer == .sequence && !shape.hasC && (shape.hasB || shape.inner != .sequence)
    }

    /// Of two concurrent operations `a` and `b`, `b` responds first. In a tie, `a` is the one that fails.
    private var isMirrorImage: Bool {
        guard areAAndBConcurrent else { return false }
        if isOrdered { return responseTicks[0] < responseTicks[1] }
        return responseTicks[0] == responseTicks[1] && failingOperation == 1
    }

    /// Operations that are not concurrent respond in the order of the program.
    private var ordersIndependentResponses: Bool {
        guard isOrdered else { return false }
        if shape.hasB, !areAAndBConcurrent, responseTicks[1] < responseTicks[0] { return true }
        if shape.hasC, shape.outer.isConcurrent { return false }
        return !areAAndBConcurrent || responseTicks[2] != 3
    }

    /// A fallback that never starts makes no difference to the program without it.
    private var hasUnreachedFallback: Bool {
        if shape.hasB, !mayStartSecondPart(of: shape.inner, after: [0]) { return true }
        return shape.hasC && !mayStartSecondPart(of: shape.outer, after: [0, 1])
    }

    private func mayStartSecondPart(of scope: Scope, after firstPart: [Int]) -> Bool {
        let fails: Bool = firstPart.contains { $0 == failingOperation }
        let isLate: Bool = firstPart.contains { $0 == lateOperation }
        switch scope {
        case .attempt: return fails || (isLate && shape.inner == .deadline)
        // During an outage, the rollback of a failed operation can outlast the deadline.
        case .deadline: return isLate || (fails && hasRefundOutage)
        case .sequence, .join, .race, .loop: return true
        }
    }

    /// A response is late outside a deadline, an operation is cancelled before it would fail, or an outage
    /// meets no rollback.
    private var hasUnreachedFault: Bool {
        if lateOperation == 2 || (lateOperation == 1 && shape.outer != .deadline) { return true }
        let hasInnerRace: Bool = shape.inner == .race && shape.hasB
        let hasOuterRace: Bool = shape.outer == .race && shape.hasC
        if let failing = failingOperation, failing < 2 {
            let tick: Int = responseTicks[failing]
            if failing == lateOperation { return true }
            if hasInnerRace, tick > responseTicks[1 - failing] { return true }
            if hasOuterRace, tick > responseTicks[2] { return true }
        }
        let mayRollBack: Bool = failure != .none || lateOperation != nil || hasInnerRace || hasOuterRace
        return hasRefundOutage && !mayRollBack
    }
}
