import ApusBase

/// Remembers which workers of a task have failed which steps, so that a broken worker cannot use up their
/// retries (W122). It exists only in memory, and only ever delays an offer.
struct WorkerHealth: Sendable {
    /// How well a worker suits a step. A lower value is better.
    enum Suitability: Comparable {
        case good
        case hasFailedStep
        case isFailing
        case isFailingAndHasFailedStep
    }

    /// Identifies a step across its attempts.
    private struct Step: Hashable {
        let address: ActorAddress
        let path: String

        init(_ entry: LimitEntry) {
            address = entry.address
            path = entry.step
        }
    }

    /// The failures of a worker since its last success.
    private struct Streak {
        var count: Int = 0
        /// The first different steps that failed. One bad input does not make a worker failing.
        var steps: Set<Step> = []
        /// The time of the worker's last failure or offer.
        var activeAt: UInt64 = 0

        var isFailing: Bool { steps.count >= WorkerHealth.failingStepCount }
    }

    private static let failingStepCount: Int = 3
    /// The size at which a table is emptied.
    private static let entriesMax: Int = 10_000
    /// The interval between the offers to a failing worker.
    private static let offerIntervalMicros: ClosedRange<UInt64> = 1_000_000...30_000_000
    /// The time for which a retry waits for a better worker.
    private static let retryWaitMicros: ClosedRange<UInt64> = 5_000_000...600_000_000

    private var streaks: [String: Streak] = [:]
    private var failedWorkers: [Step: Set<String>] = [:]

    /// The workers that have failed several different steps since their last success.
    private(set) var failingWorkers: Set<String> = []

    func consecutiveFailures(of worker: String) -> Int { streaks[worker]?.count ?? 0 }

    mutating func record(_ end: JobEnd, of job: LimitEntry, on worker: String, at now: UInt64) {
        switch end {
        case .finished:
            streaks[worker] = nil
            failingWorkers.remove(worker)
            failedWorkers[Step(job)] = nil
        case .failed, .timedOut: recordFailure(of: Step(job), on: worker, at: now)
        case .workerLost, .cancelled, .declined: break
        }
    }

    private mutating func recordFailure(of step: Step, on worker: String, at now: UInt64) {
        if streaks.count >= Self.entriesMax { self = WorkerHealth() }
        if failedWorkers.count >= Self.entriesMax { failedWorkers = [:] }
        failedWorkers[step, default: []].insert(worker)
        var streak = streaks[worker] ?? Streak()
        streak.count += 1
        streak.activeAt = now
        if !streak.isFailing { streak.steps.insert(step) }
        if streak.isFailing { failingWorkers.insert(worker) }
        streaks[worker] = streak
    }

    mutating func recordOffer(to worker: String, at now: UInt64) { streaks[worker]?.activeAt = now }

    /// Returns when a failing worker may receive its next offer, or nil for any other worker.
    func nextOfferTime(of worker: String) -> UInt64? {
        guard let streak = streaks[worker], streak.isFailing else { return nil }
        let doublings = streak.count - Self.failingStepCount
        return streak.activeAt + Self.delay(in: Self.offerIntervalMicros, doublings: doublings)
    }

    func isRetry(_ job: LimitEntry) -> Bool { !failedWorkers.isEmpty && failedWorkers[Step(job)] != nil }

    func suitability(of worker: String, for retry: LimitEntry) -> Suitability {
        let hasFailedStep = failedWorkers[Step(retry)]?.contains(worker) == true
        if failingWorkers.contains(worker) { return hasFailedStep ? .isFailingAndHasFailedStep : .isFailing }
        return hasFailedStep ? .hasFailedStep : .good
    }

    /// Returns how long a retry waits for a better worker before it is offered to this one.
    func retryWaitMicros(before worker: String) -> UInt64 {
        Self.delay(in: Self.retryWaitMicros, doublings: max(0, consecutiveFailures(of: worker) - 1))
    }

    private static func delay(in range: ClosedRange<UInt64>, doublings: Int) -> UInt64 {
        // Limit the shift, so that it cannot overflow.
        min(range.lowerBound << min(doublings, 16), range.upperBound)
    }
}
