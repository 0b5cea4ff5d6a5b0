import ApusBase

/// Identifies an actor in an `ExitLedger`: a hash of its address whose two low bits are zero.
typealias ExitMark = UInt64

extension ActorAddress {
    /// The FNV-1a hash of the address. It needs no allocation, and is the same in every process.
    var exitMark: ExitMark {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        func add(_ text: String) {
            for byte in text.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
            hash = (hash ^ 0xFF) &* 0x100_0000_01b3
        }
        add(kind.name)
        for part in key.parts { add(part) }
        return hash << 3 | 4
    }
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
        /// The actor's own thread called `exit()` or was filling the memory.
        case actor(ExitMark, reason: String)
        /// A thread that belongs to no actor trapped or called `exit()`.
        case foreignThread
        case lowMemory
    }

    var cause: Cause
    /// When the process ended, in microseconds since 1970.
    var time: UInt64
    var actors: [ExitMark: Activity]
    /// The suspect that the process was retrying.
    var trial: ExitMark?
}

/// Decides which actors are responsible for the exits of a node's processes (D55). A value without I/O.
///
/// Direct evidence gives an actor a *strike*. Indirect evidence only makes it a *suspect*. The next process
/// retries the suspects one at a time, and a suspect gets a strike if the process ends during its retry.
struct ExitSuspects: Codable, Equatable {
    struct Strike: Codable, Equatable {
        /// When the process ended, in microseconds since 1970.
        var time: UInt64
        var reason: String
    }

    struct Suspect: Codable, Equatable {
        var time: UInt64
        /// Whether the actor must wait for its turn to run.
        var isIsolated: Bool
        /// Whether the actor is retried before the other suspects.
        var isFirst: Bool
    }

    /// The number of strikes that quarantine an actor. The other replica may end once more meanwhile.
    static let strikesMax: Int = 2
    /// The number of consecutive unexplained exits during short calls of one actor that quarantine it.
    static let unexplainedExitsMax: Int = 10
    /// The largest group of suspects that is isolated after its first exit.
    private static let smallGroupMax: Int = 8
    private static let retentionMicros: UInt64 = 3_600_000_000

    /// The strikes that are not yet stored in their actors' records.
    var strikes: [ExitMark: [Strike]] = [:]
    private(set) var suspects: [ExitMark: Suspect] = [:]
    private var unexplainedExits: [ExitMark: Int] = [:]
    /// The actor that caused the last exit, if it is known.
    private(set) var culprit: ExitMark?

    /// Whether the evidence shows that actor code may end the next process too.
    var expectsAnotherExit: Bool {
        culprit != nil || !suspects.isEmpty || unexplainedExits.values.contains { $0 > 1 }
    }

    /// Accounts for one exit, and forgets evidence that is older than an hour.
    mutating func add(_ exit: ExitEvidence, now: UInt64) {
        let oldest = now - min(now, Self.retentionMicros)
        strikes = strikes.mapValues { $0.filter { $0.time >= oldest } }.filter { !$0.value.isEmpty }
        suspects = suspects.filter { $0.value.time >= oldest }
        let earlierExits = exchange(&unexplainedExits, with: [:])
        culprit = nil
        switch exit.cause {
        case .actor(let mark, let reason):
            suspects = [:]
            strike(mark, reason, at: exit.time)
        case .foreignThread, .lowMemory: addSuspects(of: exit)
        case .unknown:
            suspects = [:]
            // `_exit()` leaves no trace. But an outside signal does not keep hitting the same short call.
            for (mark, activity) in exit.actors where activity == .running {
                let count = earlierExits[mark, default: 0] + 1
                unexplainedExits[mark] = count
                guard count > Self.unexplainedExitsMax - Self.strikesMax else { continue }
                strike(mark, "its code was running at \(count) consecutive exits", at: exit.time)
            }
        }
    }

    private mutating func addSuspects(of exit: ExitEvidence) {
        let rank = exit.actors.values.map(\.rank).max()
        let closest = exit.actors.filter { $0.value.rank == rank }
        if closest.count == 1, let (mark, activity) = closest.first {
            // No retry is needed if no other actor had code in progress. That shortcut applies only once.
            let isEvident =
                exit.cause == .foreignThread && activity.isOnThread && exit.trial == nil
                && suspects[mark] == nil && exit.actors.values.count { $0 != .returned } == 1
            if exit.trial == mark || isEvident {
                let event =
                    exit.cause == .lowMemory
                    ? "memory ran out" : "a detached task or another thread trapped or called exit()"
                strike(mark, "\(event) while its code was running", at: exit.time)
            }
        }
        for mark in suspects.keys { suspects[mark]?.isFirst = false }
        for (mark, activity) in exit.actors {
            suspects[mark] = Suspect(
                time: exit.time,
                isIsolated: activity.isOnThread || suspects[mark] != nil
                    || exit.actors.count <= Self.smallGroupMax,
                isFirst: exit.trial.map { $0 == mark } ?? (closest.count == 1 && closest[mark] != nil))
        }
    }

    private mutating func strike(_ mark: ExitMark, _ reason: String, at time: UInt64) {
        let earlier = strikes[mark, default: []].suffix(Self.strikesMax - 1)
        strikes[mark] = earlier + [Strike(time: time, reason: reason)]
        culprit = mark
    }
}

/// Admits the suspects of one process one at a time. Times are microseconds of `RunningClock`.
struct SuspectQueue {
    /// How long the node runs without any suspect, which shows whether the cause is elsewhere.
    private static let quietMicros: UInt64 = 2_000_000
    private static let trialMicros: UInt64 = 3_000_000
    /// The time after which the remaining suspects run together.
    static let isolationMicros: UInt64 = 60_000_000

    /// The suspects that have not run yet, and whether each one goes first.
    private var waiting: [ExitMark: Bool]
    private var start: UInt64?
    private(set) var trial: (mark: ExitMark, start: UInt64)?

    init(_ suspects: ExitSuspects) {
        waiting = suspects.suspects.filter(\.value.isIsolated).mapValues(\.isFirst)
    }

    /// Returns whether an actor may run. A suspect that is admitted becomes the `trial`.
    mutating func admit(_ mark: ExitMark, now: UInt64, isOnThread: (ExitMark) -> Bool) -> Bool {
        guard let isFirst = waiting[mark] else { return true }
        let start = start ?? now
        self.start = start
        if now < start + Self.isolationMicros {
            let yields = !isFirst && waiting.values.contains(true)
            guard now >= start + Self.quietMicros + (yields ? Self.trialMicros : 0) else { return false }
            if let trial, now < trial.start + Self.trialMicros || isOnThread(trial.mark) { return false }
        }
        (waiting[mark], trial) = (nil, (mark, now))
        return true
    }
}
