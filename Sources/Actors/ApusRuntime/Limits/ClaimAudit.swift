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
    private var checksAllPaged: Bool = false

    /// The time until the next call of `nextBatch`.
    var delayMicros: UInt64 {
        let isComplete: Bool = pending.isEmpty && cursor == nil && keysWithLostClaims.isEmpty
        return isComplete ? intervalMicros : Self.batchIntervalMicros
    }

    mutating func recordLostClaim(at key: String) { keysWithLostClaims.insert(key.exact) }

    mutating func nextBatch(of claims: some Sequence<StepClaim>, _ pager: ClaimPager) -> [StepClaim] {
        if pending.isEmpty, cursor == nil { select(from: claims) }
        var batch = Array(pending.prefix(Self.batchMax)).filter { $0.phase == .waitingForLimit }
        pending.removeFirst(min(pending.count, Self.batchMax))
        while batch.count < Self.batchMax, let claim = pager.next(&cursor, skippingQueue: !checksAllPaged) {
            batch.append(claim)
        }
        return batch
    }

    private mutating func select(from claims: some Sequence<StepClaim>) {
        var oldest: [ExactString: [LimitDemand.Group: StepClaim]] = [:]
        var selected: [StepClaim] = []
        for claim in claims where claim.phase == .waitingForLimit && !claim.isPaged {
            guard let key = claim.record.limitKey else { continue }
            if keysWithLostClaims.contains(key.exact) {
                selected.append(claim)
            } else if claim.sequence < oldest[key.exact]?[claim.group]?.sequence ?? .max {
                oldest[key.exact, default: [:]][claim.group] = claim
            }
        }
        pending = Deque((selected + oldest.values.flatMap(\.values)).sorted { $0.sequence < $1.sequence })
        intervalMicros =
            keysWithLostClaims.isEmpty
            ? min(2 * intervalMicros, Self.intervalMicros.upperBound) : Self.intervalMicros.lowerBound
        (cursor, checksAllPaged) = ([ClaimBacklog.limitQueues], !keysWithLostClaims.isEmpty)
        keysWithLostClaims = []
    }
}
