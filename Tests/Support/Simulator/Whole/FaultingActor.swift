import ApusBase
import ApusWorkflowCore

/// Checks that the `Poison` actor is quarantined before its traps terminate too many processes or threads
/// (I21). A strike is the stored record of one trap.
struct FaultingActor {
    /// The maximum number of processes or threads that the actor may terminate.
    static let strikesMax = 3

    let address = WholeRun.address("poison", 0)
    /// The number of processes that exited after the actor's strike was committed.
    private(set) var exitCount = 0
    /// The number of processes that exited before the strike was committed. They do not count against the
    /// limit.
    private(set) var earlyExitCount = 0

    /// Returns a violation message if another actor trapped, or if this actor trapped after it should have
    /// been quarantined. `strikes` is the number of earlier traps whose records are committed. The quarantine
    /// check applies only if `isOwner` is true, because a former owner may not know of those traps.
    func checkTrap(_ place: String, strikes: Int, isOwner: Bool) -> String? {
        guard place.hasSuffix(" of \(address)") else { return "I21: \(place) has trapped" }
        guard isOwner, strikes >= Self.strikesMax else { return nil }
        return "I21: \(place) traps again, after \(strikes) strikes that are committed"
    }

    /// Records a process exit and returns any violation. `isWritten` means that the strike was committed.
    mutating func recordExit(isWritten: Bool) -> String? {
        if isWritten { exitCount += 1 } else { earlyExitCount += 1 }
        return exitCount > Self.strikesMax ? "I21: \(address) has ended \(exitCount) processes" : nil
    }
}

/// Buffers the traps of one process until the simulation collects them.
///
/// `@unchecked Sendable`: the simulation is serial, even if host rounds use a separate thread.
final class TrapPort: @unchecked Sendable {
    struct Entry {
        var location: String
        var isFatal: Bool
    }

    private var entries: [Entry] = []
    private var random: SplitMix64
    /// Whether the process has committed its final records and must now exit.
    private(set) var mustExit = false

    init(seed: UInt64) { random = SplitMix64(seed: seed) }

    var hasPendingEvents: Bool { mustExit || !entries.isEmpty }

    /// Records a trap, and returns whether it is fatal to the process.
    func recordTrap(_ place: String) -> Bool {
        let isFatal = random.next() % 100 < 60
        entries.append(Entry(location: place, isFatal: isFatal))
        return isFatal
    }

    func requestExit() { mustExit = true }

    func takeEntries() -> [Entry] {
        defer { entries = [] }
        return entries
    }
}
