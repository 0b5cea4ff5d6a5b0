import ApusBase

/// Identifies an actor, or one caller of a hook, in an `ExitLedger`: a hash whose two low bits are zero.
typealias ExitMark = UInt64

extension ExitMark {
    /// Creates the FNV-1a hash of a name and a key. It needs no allocation, and is the same in every process.
    init(name: String, key: some Sequence<String>) {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        func add(_ text: String) {
            for byte in text.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
            hash = (hash ^ 0xFF) &* 0x100_0000_01b3
        }
        add(name)
        for part in key { add(part) }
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
    private static let retentionMicros: UInt64 = 3_600_000_000

    /// The strikes that are not yet stored in their actors' records.
    var strikes: [ExitMark: [Strike]] = [:]
    /// The time of each suspect's last exit.
    private(set) var suspects: [ExitMark: UInt64] = [:]
    /// The suspects that are retried before the others.
    private(set) var firstSuspects: Set<ExitMark> = []
    /// The strike of a suspect that was retried beside equally active actors. The next exit may confirm it.
    private var unconfirmed: [ExitMark: Strike] = [:]
    private var unexplainedExits: [ExitMark: Int] = [:]
    /// The actor that caused the last exit, if it is known.
    private(set) var culprit: ExitMark?

    /// Whether the evidence shows that actor code may end the next process too.
    var expectsAnotherExit: Bool {
        culprit != nil || !suspects.isEmpty || unexplainedExits.values.contains { $0 > 1 }
    }

    /// Accounts for one exit, and forgets evidence that is older than an hour.
    mutating func add(_ exit: ExitEvidence, now: UInt64) {
        let recent = now - min(now, Self.retentionMicros)...now + Self.retentionMicros
        let earlier = exchange(&self, with: ExitSuspects())
        strikes = earlier.strikes.mapValues { $0.filter { recent ~= $0.time } }.filter { !$0.value.isEmpty }
        switch exit.cause {
        case .actor(let mark, let reason): add(Strike(time: exit.time, reason: reason), to: mark)
        case .foreignThread, .lowMemory:
            suspects = earlier.suspects.filter { recent ~= $0.value }
            addSuspects(of: exit, unconfirmed: earlier.unconfirmed.filter { recent ~= $0.value.time })
            // On a busy node, other actors are equally active during every retry, but not the same ones.
            for mark in unconfirmed.keys { countExit(of: mark, at: exit.time, after: earlier) }
        case .unknown:
            // Code can kill its own process. But an outside signal does not keep hitting the same short call.
            for (mark, activity) in exit.actors where activity.isOnThread {
                countExit(of: mark, at: exit.time, after: earlier, limit: activity == .running ? .max : 2)
            }
        }
    }

    /// Extends an actor's series of exits, up to `limit`. The last exits of a complete series are strikes.
    private mutating func countExit(
        of mark: ExitMark, at time: UInt64, after earlier: Self, limit: Int = .max
    ) {
        let count = min(min(earlier.unexplainedExits[mark, default: 0], Self.unexplainedExitsMax) + 1, limit)
        unexplainedExits[mark] = count
        guard count > Self.unexplainedExitsMax - Self.strikesMax else { return }
        add(Strike(time: time, reason: "its code ran during \(count) exits"), to: mark)
    }

    private mutating func addSuspects(of exit: ExitEvidence, unconfirmed earlier: [ExitMark: Strike]) {
        let rank = exit.actors.values.map(\.rank).max()
        let closest = Set(exit.actors.filter { $0.value.rank == rank }.keys)
        let event =
            exit.cause == .lowMemory
            ? "memory ran out" : "a detached task or another thread trapped or called exit()"
        let strike = Strike(time: exit.time, reason: "\(event) while its code was running")
        if exit.trial.count == 1, let mark = exit.trial.first {
            if closest == exit.trial {
                if let confirmed = earlier[mark] { add(confirmed, to: mark) }
                add(strike, to: mark)
            } else {
                unconfirmed[mark] = strike
            }
        } else if exit.cause == .foreignThread, exit.trial.isEmpty, let mark = closest.first,
            suspects[mark] == nil, exit.actors[mark]?.isOnThread == true,
            exit.actors.values.count(where: { $0 != .returned }) == 1
        {
            // The first strike needs no retry, because no other actor had code in progress.
            add(strike, to: mark)
        }
        firstSuspects = exit.trial.isEmpty && closest.count == 1 ? closest : exit.trial
        for mark in exit.actors.keys { suspects[mark] = exit.time }
    }

    private mutating func add(_ strike: Strike, to mark: ExitMark) {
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
    mutating func admit(_ mark: ExitMark, now: UInt64, isOnThread: (Set<ExitMark>) -> Bool) -> Bool {
        guard waiting.contains(mark) else { return true }
        let start = start ?? now
        self.start = start
        let opening = trialEnd ?? start + Self.quietMicros
        let isOverdue = now >= start + Self.isolationMicros
        let first = history.firstSuspects
        let isFirst = first.contains(mark)
        let wasFirst = trial.isSubset(of: first)
        if now >= opening, !isOnThread(trial) {
            // Reserve the turn for the first suspects, but only briefly, because they may be idle.
            let yields = !isFirst && wasFirst && !waiting.isDisjoint(with: first)
            if yields, !isOverdue, now < opening + Self.trialMicros { return false }
            trial = []
        } else if !isOverdue {
            let hasRoom = trial.count * Self.groupsMax < (isFirst ? first.count : history.suspects.count)
            guard !trial.isEmpty, isFirst == wasFirst, hasRoom else { return false }
        }
        waiting.remove(mark)
        trial.insert(mark)
        trialEnd = now + Self.trialMicros
        return true
    }
}
