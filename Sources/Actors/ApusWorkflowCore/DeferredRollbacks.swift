/// An index of the rollbacks that a run has left behind as owed, and retries in the background (W281).
///
/// A deferred rollback is a failed rollback with a reserved failure type, so every rule for owed rollbacks
/// applies to it. It keeps that state during its attempts.
struct DeferredRollbacks: Sendable {
    /// The node indexes of the rollbacks.
    private(set) var all: Set<Int32> = []
    /// The rollback that has an open step.
    var retried: Int32?
    private var countsByScope: [Int32: Int] = [:]

    func contains(_ index: Int32) -> Bool { all.contains(index) }
    func exist(under scope: Int32) -> Bool { countsByScope[scope] != nil }

    mutating func insert(_ index: Int32, under scopes: [Int32]) {
        all.insert(index)
        for scope in scopes { countsByScope[scope, default: 0] += 1 }
    }

    mutating func remove(_ index: Int32, under scopes: [Int32]) {
        all.remove(index)
        for scope in scopes {
            let remaining: Int = countsByScope[scope, default: 1] - 1
            countsByScope[scope] = remaining > 0 ? remaining : nil
        }
    }
}

extension StepState {
    /// It is not the name of a Swift type.
    fileprivate static let deferredType: String = "(deferred)"

    /// The state of a deferred rollback whose last attempt ended with `failure`.
    package static func deferred(after failure: FailureRecord?) -> StepState {
        let cause: String = failure.map { "; last error: \($0.abridged.summary)" } ?? ""
        let message: String = "the rollback is owed, and is retried in the background" + cause
        return .failed(FailureRecord(type: deferredType, message: message), timedOut: false)
    }
}

extension HistoryOperation {
    var isDeferredRollback: Bool {
        guard case .rollback(.failed(let failure, _), _, _, _) = self else { return false }
        return failure.type == StepState.deferredType
    }
}
