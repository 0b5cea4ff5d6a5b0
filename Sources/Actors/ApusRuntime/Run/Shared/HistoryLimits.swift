import Apus
import ApusWorkflowCore

/// Compares a history with `historyMax` and `historyBytesMax`.
struct HistoryLimits {
    let options: ActorOptions

    /// Takes the totals instead of the history, so that the check of each operation copies nothing.
    func isReached(entryCount: Int, valueBytes: Int) -> Bool {
        entryCount >= options.historyMax || valueBytes >= options.historyBytesMax
    }

    /// Explains why a history that cannot be trimmed has no room for another operation.
    /// - Parameter declared: The kind's options, before the node has fitted them to its memory.
    func stallReason(for history: WorkflowCore, declared: ActorOptions) -> String {
        let smaller: String = "use a loop with small iterations or a paged forEach"
        let bytesMax: Int = options.historyBytesMax
        let reason: String =
            if history.entryCount >= options.historyMax {
                """
                the history has reached the kind's limit of \(options.historyMax) operations (historyMax); \
                \(smaller), or raise the limit
                """
            } else if bytesMax < declared.historyBytesMax {
                """
                the history has reached \(bytesMax) bytes, a quarter of the node's memory, which caps \
                historyBytesMax; store large values in blobs, \(smaller), or give the node more memory
                """
            } else {
                """
                the history has reached the kind's limit of \(bytesMax) bytes (historyBytesMax); store large \
                values in blobs, \(smaller), or raise the limit
                """
            }
        guard history.lastRollback(under: .root) != nil else { return reason }
        return reason + "; iterations with rollbacks are kept until a rollbackCheckpoint"
    }

    /// Returns the finding of a deploy check for a history that has reached `historyBytesMax`.
    func finding(for history: WorkflowCore) -> DeployFinding? {
        let bytesMax: Int = options.historyBytesMax
        guard history.valueBytes >= bytesMax else { return nil }
        let excess: String = "the history has reached the limit of \(bytesMax) bytes (historyBytesMax)"
        var trimmed: WorkflowCore = history
        _ = HistoryTrimmer.trim(&trimmed, capacity: .max, bytesMax: bytesMax)
        guard trimmed.valueBytes >= bytesMax else {
            return DeployFinding("\(excess), so the run will delete its oldest finished iterations", .warning)
        }
        // The stored data cannot show whether the run will start another operation.
        return DeployFinding(
            "\(excess), so the run will stall if it starts another operation, unless you raise the limit",
            .undecided("historyBytesMax"))
    }
}
