import ApusActorCore
import ApusBase
import DequeModule

/// Selects waiting claims to recheck with their limiter, because the forced promotion of a replica can lose a
/// slot request or its grant.
///
/// A limiter grants slots within each group in order of arrival, so a lost claim eventually becomes the
/// partition's oldest for its key and group. Only the oldest claim is checked regularly. If it was lost, all
/// claims for the key are checked.
struct ClaimAudit {
    /// The range of the audit interval. It doubles while no claim is lost, so that long waits cost little.
    private static let intervalMicros: ClosedRange<UInt64> = 60_000_000...480_000_000
    private static let batchIntervalMicros: UInt64 = 1_000_000
    /// The maximum number of claims in a batch. It leaves most of the outbox's capacity for actors' messages.
    private static let batchMax = 512

    private var intervalMicros = Self.intervalMicros.lowerBound
    private var pending = Deque<StepClaim>()
    private var keysWithLostClaims: Set<ExactString> = []
    /// The position of the current audit among the paged claims, or nil if it has passed them all.
    private var cursor: [UInt8]?
    /// Whether the current audit checks every paged claim, or only the first of each queue.
    private var pagedStride: ClaimPager.Stride = .queue

    /// The time until the next call of `takeBatch`.
    var delayMicros: UInt64 {
        let isComplete: Bool = pending.isEmpty && cursor == nil && keysWithLostClaims.isEmpty
        return isComplete ? intervalMicros : Self.batchIntervalMicros
    }

    mutating func recordLostClaim(at key: String) { keysWithLostClaims.insert(key.exact) }

    /// Returns the next claims to check: first those in memory, then paged ones. Begins a new audit of
    /// `claims` if the last one is complete.
    mutating func takeBatch(of claims: some Sequence<StepClaim>, pager: ClaimPager) -> [StepClaim] {
        if pending.isEmpty, cursor == nil { begin(with: claims) }
        var batch = Array(pending.prefix(Self.batchMax)).filter { $0.phase == .waitingForLimit }
        pending.removeFirst(min(pending.count, Self.batchMax))
        while batch.count < Self.batchMax {
            guard let claim = pager.loadNextLimitWaiter(at: &cursor, stride: pagedStride) else { break }
            batch.append(claim)
        }
        return batch
    }

    /// Begins an audit. After a lost claim, it checks more claims, and the interval returns to its minimum.
    private mutating func begin(with claims: some Sequence<StepClaim>) {
        let hasLostClaims = !keysWithLostClaims.isEmpty
        pending = Deque(selectUnpaged(from: claims))
        cursor = [ClaimBacklog.limitQueues]
        pagedStride = hasLostClaims ? .claim : .queue
        keysWithLostClaims = []
        if hasLostClaims {
            intervalMicros = Self.intervalMicros.lowerBound
        } else {
            intervalMicros = min(2 * intervalMicros, Self.intervalMicros.upperBound)
        }
    }

    /// Returns all waiting claims of the keys that lost a claim, and the oldest in each group of other keys.
    private func selectUnpaged(from claims: some Sequence<StepClaim>) -> [StepClaim] {
        var oldest: [ExactString: [LimitDemand.Group: StepClaim]] = [:]
        var selected: [StepClaim] = []
        for claim in claims where claim.phase == .waitingForLimit && !claim.isPaged {
            guard let key = claim.record.limitKey?.exact else { continue }
            if keysWithLostClaims.contains(key) {
                selected.append(claim)
                continue
            }
            if let known = oldest[key]?[claim.group], known.sequence <= claim.sequence { continue }
            oldest[key, default: [:]][claim.group] = claim
        }
        selected += oldest.values.flatMap(\.values)
        return selected.sorted { $0.sequence < $1.sequence }
    }
}
