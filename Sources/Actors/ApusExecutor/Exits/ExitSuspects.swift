import ApusBase

/// Identifies an actor, or one caller of a hook, in an `ExitLedger`: a hash whose two low bits are zero.
@usableFromInline package typealias ExitMark = UInt64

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
    package var exitMark: ExitMark { ExitMark(name: kind.name, key: key.parts) }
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
/// Direct evidence gives an actor a *strike*. Indirect evidence only makes it a *suspect*, which the next
/// process retries in a short *trial*. A suspect gets strikes only if consecutive exits point to it.
package struct ExitSuspects: Codable, Equatable {
    package struct Strike: Codable, Equatable {
        /// When the process ended, in microseconds since 1970.
        package var time: UInt64
        package var reason: String
    }

    /// The number of strikes that quarantine an actor. The other replica may end once more meanwhile.
    package static let strikesMax: Int = 2
    /// The number of consecutive exits that quarantine the actor to which they point.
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
    /// The number of consecutive exits that point to each actor.
    private var unexplainedExits: [ExitMark: Int] = [:]
    /// The actor that caused the last exit, if it is known.
    package private(set) var culprit: ExitMark?

    /// Whether the evidence shows that actor code may end the next process too.
    package var expectsAnotherExit: Bool {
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
            judgeSuspects(of: exit, event: event, after: earlier)
        case .lowMemory:
            judgeSuspects(of: exit, event: "memory ran out", after: earlier)
            if culprit == nil { countAllocators(exit, after: earlier) }
        case .unknown: countUnexplained(exit, after: earlier)
        }
    }

    private mutating func removeEvidence(outside period: ClosedRange<UInt64>) {
        for (mark, all) in strikes {
            let kept = all.filter { period.contains($0.time) }
            strikes[mark] = kept.isEmpty ? nil : kept
        }
        suspects = suspects.filter { period.contains($0.value) }
    }

    /// Counts an exit against each actor that was on a thread. Code can kill its own process, whereas an
    /// outside signal does not keep hitting the same short call.
    private mutating func countUnexplained(_ exit: ExitEvidence, after earlier: Self) {
        for (mark, activity) in exit.actors where activity.isOnThread {
            let limit = activity == .blocking ? Self.blockingExitsMax : .max
            countExit(of: mark, at: exit.time, after: earlier, limit: limit)
        }
    }

    /// Counts an exit against each actor that was on a thread, because filling the memory can outlast a
    /// trial. No actor gets a strike while several continue their series.
    private mutating func countAllocators(_ exit: ExitEvidence, after earlier: Self) {
        let running = exit.actors.filter(\.value.isOnThread).keys
        let isAmbiguous = running.count { earlier.unexplainedExits[$0] != nil } > 1
        let limit = isAmbiguous ? Self.unexplainedExitsMax - Self.strikesMax : .max
        for mark in running { countExit(of: mark, at: exit.time, after: earlier, limit: limit) }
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

    /// Adds the active actors to the suspects. The exit points to the only actor on trial, or else the only
    /// active actor. If one actor is both, and the previous exit also pointed to it, both exits are strikes.
    private mutating func judgeSuspects(of exit: ExitEvidence, event: String, after earlier: Self) {
        let active = Set(exit.actors.keys)
        suspects = earlier.suspects
        for mark in active {
            suspects[mark] = exit.time
        }
        firstSuspects = exit.trial
        let candidates = exit.trial.count == 1 ? exit.trial : active
        guard candidates.count == 1, let mark = candidates.first else { return }
        let isReproduced = exit.trial == active && earlier.unexplainedExits[mark] != nil
        if isReproduced, let previousTime = earlier.suspects[mark] {
            for time in [previousTime, exit.time] {
                blame(mark, with: Strike(time: time, reason: "\(event) while its code was running"))
            }
        } else {
            countExit(of: mark, at: exit.time, after: earlier)
        }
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
    /// How long a trial lasts. A later exit is no evidence against its suspects.
    static let trialMicros: UInt64 = 3_000_000
    /// The age of the process at which no suspect waits any longer. A cluster rebalances ownership to a
    /// restarted node only after this time, so actors that have run elsewhere do not wait when they return.
    private static let isolationMicros: UInt64 = 30_000_000
    /// The number of groups that fit into `isolationMicros`.
    private static let groupsMax: Int = 8

    private let history: ExitSuspects
    private let isolationEnd: UInt64
    /// The suspects that have not run yet.
    private var waiting: Set<ExitMark>
    /// The group that was admitted last.
    private(set) var trial: Set<ExitMark> = []
    private var nextTrialTime: UInt64?

    init(_ history: ExitSuspects, processStart: UInt64) {
        self.history = history
        isolationEnd = processStart + Self.isolationMicros
        waiting = Set(history.suspects.keys)
    }

    /// Returns whether an actor may run. A suspect that is admitted becomes part of the `trial`.
    mutating func admit(_ mark: ExitMark, now: UInt64) -> Bool {
        guard waiting.contains(mark) else { return true }
        let mayDelay = now < isolationEnd
        let due = nextTrialTime ?? (now + Self.quietMicros)
        nextTrialTime = due
        if now < due {
            if mayDelay, !canJoinTrial(mark) { return false }
            trial.insert(mark)
        } else {
            // Reserve the trial for the first suspects, but only briefly, because they may be idle.
            if mayDelay, now < due + Self.trialMicros, yieldsToFirstSuspects(mark) { return false }
            trial = [mark]
        }
        waiting.remove(mark)
        nextTrialTime = now + Self.trialMicros
        return true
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
