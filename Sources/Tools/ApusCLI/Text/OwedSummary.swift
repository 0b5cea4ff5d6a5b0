import ApusProtocol

/// The last line of `apus runs owed`, which advises what to do with the listed rollbacks.
struct OwedSummary {
    private var count: Int = 0
    private var retryableCount: Int = 0
    private var reversedCount: Int = 0
    private var deferredCount: Int = 0
    private var expiredCount: Int = 0

    mutating func add(_ rollback: ListOwedRollbacks.Rollback) {
        count += 1
        if rollback.isReversedByHand {
            reversedCount += 1
        } else if rollback.hasExpiredKey, rollback.canRetry == true {
            expiredCount += 1
        } else if rollback.isDeferred == true {
            deferredCount += 1
        } else if rollback.canRetry == true {
            retryableCount += 1
        }
    }

    var text: String {
        guard count > 0 else { return "no rollbacks are owed" }
        guard deferredCount > 0 else { return "\(count) owed; \(advice)" }
        let deferred: String = """
            \(deferredCount) retried in the background: to finish one by hand, first run its `settle` \
            command, and check that no retry has succeeded
            """
        return "\(count) owed; \(deferred)" + (deferredCount < count ? "; for the others, \(advice)" : "")
    }

    private var advice: String {
        if reversedCount + deferredCount == count {
            return "already reversed by hand, so only run each `settle` command"
        }
        let retry: String = retryableCount > 0 ? "retry \(retryableCount) with `apus runs recover`, or " : ""
        let resend: String =
            expiredCount > 0
            ? "send \(expiredCount) again with `--repeat` if the service lacks them, or " : ""
        return "read each error, then \(retry)\(resend)finish by hand and run its `settle` command"
    }
}
