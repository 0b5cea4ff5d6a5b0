import ApusProtocol
import ApusWorkflowCore

/// Finds the steps whose results were the inputs of reversed operations.
///
/// A rollback receives its operation's input, and can invalidate it, as when it cancels the payment that an
/// earlier step has created. A rewind that keeps such a step would fail again.
struct InputSources {
    private struct StepResult: Hashable {
        let scope: [PathComponent]
        let json: [UInt8]
    }

    private let history: WorkflowCore
    /// The steps with each result, oldest first.
    private var steps: [StepResult: [HistoryEntry]] = [:]
    /// The sequence number of the latest checkpoint in each scope or its nested scopes.
    private var checkpoints: [[PathComponent]: UInt64] = [:]

    init(in history: WorkflowCore) {
        self.history = history
        for entry in history.entries {
            switch entry.operation {
            case let operation where operation == .checkpoint || operation.hasIrreversibleResult:
                for scope in Self.scopes(around: entry.path) { checkpoints[scope] = entry.sequence }
            case .step(.completed(let json), _, _, _) where json != Payload.null.bytes:
                steps[StepResult(scope: entry.path.components.dropLast(), json: json), default: []].append(
                    entry)
            default: continue
            }
        }
    }

    /// Returns the first of the `reversed` operations, or an earlier step that supplied one of their inputs.
    func firstOperation(toRepeat reversed: [HistoryPath]) -> HistoryPath? {
        let operations: [HistoryEntry] = reversed.compactMap(history.node(at:)).compactMap(history.entry(at:))
        guard let first = operations.first else { return reversed.first }
        let candidates: [HistoryEntry] = [first] + operations.compactMap(source)
        return candidates.min { $0.sequence < $1.sequence }?.path
    }

    /// Returns the step whose result is the input of `operation`, unless a checkpoint has made it final.
    private func source(of operation: HistoryEntry) -> HistoryEntry? {
        guard let input = operation.operation.recordedInput else { return nil }
        for scope in Self.scopes(around: operation.path) {
            let matches: [HistoryEntry] = steps[StepResult(scope: scope, json: input), default: []]
            if let step = matches.last(where: { $0.sequence < operation.sequence }) {
                return step.sequence > checkpoints[scope, default: 0] ? step : nil
            }
            // A result from before a loop serves all of its iterations.
            if case .iteration? = scope.last { return nil }
        }
        return nil
    }

    /// Returns the scopes that contain an operation, innermost first.
    private static func scopes(around path: HistoryPath) -> [[PathComponent]] {
        path.components.indices.reversed().map { Array(path.components[..<$0]) }
    }
}
