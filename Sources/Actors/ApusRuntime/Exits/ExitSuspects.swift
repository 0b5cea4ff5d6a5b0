import ApusBase

/// Identifies an actor, or one caller of a hook, in an `ExitLedger`: a hash whose two low bits are zero.
typealias ExitMark = UInt64

extension ExitMark {
    /// Creates the FNV-1a hash of a name and a key. It needs no allocation, and is the same in every process.
    init(name: String, key: some Sequence<String>) {
        let offsetBasis: UInt64 = 0xcbf2_9ce4_8422_2325
        let prime: UInt64 = 0x100_0000_01b3
        var hash = offsetBasis
        func add(_ text: String) {
            for byte in text.utf8 {
                hash = (hash ^ UInt64(byte)) &* prime
            }
            // End each part with a byte that UTF-8 never contains, so that ["ab"] and ["a", "b"] differ.
            hash = (hash ^ 0xFF) &* prime
        }
        add(name)
        for part in key {
            add(part)
        }
        // Leave two bits for the activity, and set the third, so that no mark is zero.
        self = hash << 3 | 4
    }
}

extension ActorAddress {
    var exitMark: ExitMark { ExitMark(name: kind.name, key: key.parts) }
}

/// The facts that a process left behind when it ended without a graceful stop.
struct ExitEvidence {
    /// The state of an actor's code. The raw values are the `APUS_CODE` constants of `CApusTraps.h`.
    enum Activity: UInt64 {
        /// The code was the last to run on a thread, and may have started a detached task.
        case returned
        /// A step or an asynchronous action was awaiting something.
        case suspended
        case running
        /// The code had run for so long that the watchdog had detached its thread.
        case blocking

        var isOnThread: Bool { self == .running || self == .blocking }
        /// How strongly this activity points to the actor. The length of a call makes no difference.
        var rank: UInt64 { min(rawValue, Self.running.rawValue) }
    }

    enum Cause: Equatable {
        /// Nothing distinguishes the exit from an ordinary SIGKILL.
        case unknown
        /// The actor's own thread called `exit()` or `_exit()`, or was filling the memory.
        case actor(ExitMark, reason: String)
        /// A thread that belongs to no actor trapped or called `exit()`.
        case foreignThread
        case lowMemory
    }

    var cause: Cause
    /// When the process ended, in microseconds since 1970.
    var time: UInt64
    var actors: [ExitMark: Activity]
    /// The suspects that the process was retrying.
    var trial: Set<ExitMark> = []

    /// The actors whose activity has the highest rank.
    var mostActive: Set<ExitMark> {
        let highestRank = actors.values.map(\.rank).max()
        return Set(actors.filter { $0.value.rank == highestRank }.keys)
    }

    /// The actor whose code was on a thread, if no other actor had code in progress.
    var soleRunningActor: ExitMark? {
        let inProgress = actors.filter { $0.value != .returned }
        guard inProgress.count == 1, let (mark, activity) = inProgress.first else { return nil }
        return activity.isOnThread ? mark : nil
    }

    /// The cause for the log; nil if it is unknown.
    var summary: String? {
        let suspects = "the \(actors.count) actors that were active are suspects"
        return switch cause {
        case .unknown: nil
        case .actor(_, let reason): reason
        case .lowMemory: "memory was running out; \(suspects)"
        case .foreignThread: "a thread that belongs to no actor trapped or called exit(); \(suspects)"
        }
    }
}

/// Decides which actors are responsible for the exits of a node's processes (D55). A value without I/O.
///
/// Direct evidence gives an actor a *strike*. Indirect evidence only makes it a *suspect*. The next process
/// retries the suspects in turn, and a suspect gets a strike if the process ends while it is retried alone.
package struct ExitSuspects: Codable, Equatable {
    struct Strike: Codable, Equatable {
        /// When the process ended, in microseconds since 1970.
        var time: UInt64
        var reason: String
    }

    /// The number of strikes that quarantine an actor. The other replica may end once more meanwhile.
    static let strikesMax: Int = 2
    /// The number of consecutive exits during one actor's short calls or retries that quarantine it.
    static let unexplainedExitsMax: Int = 10
    /// The highest count for exits during a blocking call. Outside signals can hit a long call repeatedly, so
    /// such a series sets `expectsAnotherExit`, but never leads to a strike.
    private static let blockingExitsMax: Int = 2
    private static let retentionMicros: UInt64 = 3_600_000_000

    /// The strikes that are not yet stored in their actors' records.
    var strikes: [ExitMark: [Strike]] = [:]
    /// The time of each suspect's last exit.
    private(set) var suspects: [ExitMark: UInt64] = [:]
    /// The suspects that are retried before the others.
    private(set) var firstSuspects: Set<ExitMark> = []
    /// The strike of a suspect that was retried beside equally active actors. The next exit may confirm it.
    private var unconfirmed: [ExitMark: Strike] = [:]
    /// The number of consecutive exits during each actor's calls or retries.
    private var unexplainedExits: [ExitMark: Int] = [:]
    /// The actor that caused the last exit, if it is known.
    private(set) var culprit: ExitMark?

    /// Whether the evidence shows that actor code may end the next process too.
    var expectsAnotherExit: Bool {
        culprit != nil || !suspects.isEmpty || unexplainedExits.values.contains { $0 > 1 }
    }

    /// Accounts for one exit. Strikes are kept for an hour. Suspicion and series of exits are kept only if
    /// this exit continues them.
    mutating func add(_ exit: ExitEvidence, now: UInt64) {
        // The range extends into the future, because the clock may have been set back.
        let recent = (now - min(now, Self.retentionMicros))...(now + Self.retentionMicros)
        // Start afresh: only the evidence that is copied below survives this exit.
        var earlier = exchange(&self, with: ExitSuspects())
        earlier.removeEvidence(outside: recent)
        strikes = earlier.strikes
        switch exit.cause {
        case .actor(let mark, let reason): blame(mark, with: Strike(time: exit.time, reason: reason))
        case .foreignThread:
            let event = "a detached task or another thread trapped or called exit()"
            let strike = Strike(time: exit.time, reason: "\(event) while its code was running")
            blameSoleRunningActor(in: exit, with: strike, after: earlier)
            judgeTrial(of: exit, with: strike, after: earlier)
            updateSuspects(for: exit, after: earlier)
        case .lowMemory:
            let strike = Strike(time: exit.time, reason: "memory ran out while its code was running")
            judgeTrial(of: exit, with: strike, after: earlier)
            updateSuspects(for: exit, after: earlier)
        case .unknown: countUnexplained(exit, after: earlier)
        }
    }

    private mutating func removeEvidence(outside period: ClosedRange<UInt64>) {
        for (mark, all) in strikes {
            let kept = all.filter { period.contains($0.time) }
            strikes[mark] = kept.isEmpty ? nil : kept
        }
        suspects = suspects.filter { period.contains($0.value) }
        unconfirmed = unconfirmed.filter { period.contains($0.value.time) }
    }

    /// Counts an exit against each actor that was on a thread. Code can kill its own process, whereas an
    /// outside signal does not keep hitting the same short call.
    private mutating func countUnexplained(_ exit: ExitEvidence, after earlier: Self) {
        for (mark, activity) in exit.actors where activity.isOnThread {
            let limit = activity == .blocking ? Self.blockingExitsMax : .max
            countExit(of: mark, at: exit.time, after: earlier, limit: limit)
        }
    }

    /// Extends an actor's series of exits, up to `limit`. The last exits of a complete series are strikes.
    private mutating func countExit(
        of mark: ExitMark, at time: UInt64, after earlier: Self, limit: Int = .max
    ) {
        let earlierCount = min(earlier.unexplainedExits[mark, default: 0], Self.unexplainedExitsMax)
        let count = min(earlierCount + 1, limit)
        unexplainedExits[mark] = count
        guard count > Self.unexplainedExitsMax - Self.strikesMax else { return }
        blame(mark, with: Strike(time: time, reason: "its code ran during \(count) exits"))
    }

    /// Gives a new suspect a strike without a retry, if no other actor had code in progress or was on trial.
    private mutating func blameSoleRunningActor(
        in exit: ExitEvidence, with strike: Strike, after earlier: Self
    ) {
        guard exit.trial.isEmpty, let mark = exit.soleRunningActor else { return }
        if earlier.suspects[mark] == nil { blame(mark, with: strike) }
    }

    /// Gives a strike to a suspect that was retried alone, and confirms its strike from the previous exit.
    /// If another actor was at least as active, the strike stays unconfirmed instead.
    private mutating func judgeTrial(of exit: ExitEvidence, with strike: Strike, after earlier: Self) {
        guard exit.trial.count == 1, let retried = exit.trial.first else { return }
        if exit.mostActive == [retried] {
            if let previousStrike = earlier.unconfirmed[retried] { blame(retried, with: previousStrike) }
            blame(retried, with: strike)
        } else {
            unconfirmed[retried] = strike
            // A busy node may never confirm a strike, so a long series of failed retries also counts.
            countExit(of: retried, at: exit.time, after: earlier)
        }
    }

    /// Adds every active actor to the earlier suspects, and chooses the suspects to retry first.
    private mutating func updateSuspects(for exit: ExitEvidence, after earlier: Self) {
        suspects = earlier.suspects
        for mark in exit.actors.keys {
            suspects[mark] = exit.time
        }
        // Narrow the search: begin with the group that was being retried, or else with a clear favorite.
        let mostActive = exit.mostActive
        let hasFavorite = exit.trial.isEmpty && mostActive.count == 1
        firstSuspects = hasFavorite ? mostActive : exit.trial
    }

    /// Attributes the exit to an actor, and keeps the actor's latest `strikesMax` strikes.
    private mutating func blame(_ mark: ExitMark, with strike: Strike) {
        strikes[mark] = strikes[mark, default: []].suffix(Self.strikesMax - 1) + [strike]
        culprit = mark
    }
}

/// Admits the suspects of one process in turn: one at a time, or in groups if there are too many for that.
/// Each further exit narrows the search to one group. Times are microseconds of `RunningClock`.
struct SuspectQueue {
    /// How long the node runs without any suspect, which shows whether the cause is elsewhere.
    private static let quietMicros: UInt64 = 2_000_000
    private static let trialMicros: UInt64 = 3_000_000
    /// The time after which the remaining suspects run together.
    static let isolationMicros: UInt64 = 60_000_000
    /// The number of groups that fit into `isolationMicros`.
    private static let groupsMax: Int = 12

    private enum Admission { case wait, beginTrial, joinTrial }

    private let history: ExitSuspects
    /// The suspects that have not run yet.
    private var waiting: Set<ExitMark>
    private var start: UInt64?
    /// The group that was admitted last.
    private(set) var trial: Set<ExitMark> = []
    private var trialEnd: UInt64?

    init(_ history: ExitSuspects) {
        self.history = history
        waiting = Set(history.suspects.keys)
    }

    /// Returns whether an actor may run. A suspect that is admitted becomes part of the `trial`.
    /// `isOnThread` returns whether any of the given actors is running code now.
    mutating func admit(_ mark: ExitMark, now: UInt64, isOnThread: (Set<ExitMark>) -> Bool) -> Bool {
        guard waiting.contains(mark) else { return true }
        // The isolation period begins when the first suspect asks to run.
        let start = start ?? now
        self.start = start
        switch admission(of: mark, now: now, isolationStart: start, isOnThread: isOnThread) {
        case .wait: return false
        case .beginTrial: trial = [mark]
        case .joinTrial: trial.insert(mark)
        }
        waiting.remove(mark)
        trialEnd = now + Self.trialMicros
        return true
    }

    /// Decides how to treat a waiting suspect. A new trial can begin once the previous trial's time is over
    /// and its code has left the threads. After the isolation period, no suspect waits.
    private func admission(
        of mark: ExitMark, now: UInt64, isolationStart: UInt64, isOnThread: (Set<ExitMark>) -> Bool
    ) -> Admission {
        let nextTrialTime = trialEnd ?? (isolationStart + Self.quietMicros)
        let canBeginTrial = now >= nextTrialTime && !isOnThread(trial)
        let isIsolating = now < isolationStart + Self.isolationMicros
        guard isIsolating else { return canBeginTrial ? .beginTrial : .joinTrial }
        guard canBeginTrial else { return canJoinTrial(mark) ? .joinTrial : .wait }
        // Reserve the trial for the first suspects, but only briefly, because they may be idle.
        let isReserved = now < nextTrialTime + Self.trialMicros
        return isReserved && yieldsToFirstSuspects(mark) ? .wait : .beginTrial
    }

    /// Whether the trial contains only first suspects, or no trial has begun.
    private var isRetryingFirstSuspects: Bool { trial.isSubset(of: history.firstSuspects) }

    /// Whether an ordinary suspect would overtake first suspects that have not run yet.
    private func yieldsToFirstSuspects(_ mark: ExitMark) -> Bool {
        guard !history.firstSuspects.contains(mark), isRetryingFirstSuspects else { return false }
        return !waiting.isDisjoint(with: history.firstSuspects)
    }

    /// Whether a suspect may run beside the current trial. First suspects and ordinary suspects are never
    /// mixed, and each class is divided into at most `groupsMax` groups.
    private func canJoinTrial(_ mark: ExitMark) -> Bool {
        let isFirstSuspect = history.firstSuspects.contains(mark)
        guard !trial.isEmpty, isFirstSuspect == isRetryingFirstSuspects else { return false }
        let classSize = isFirstSuspect ? history.firstSuspects.count : history.suspects.count
        return trial.count * Self.groupsMax < classSize
    }
}
