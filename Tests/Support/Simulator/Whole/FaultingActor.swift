import ApusBase
import ApusWorkflowCore

/// Checks that the actor that traps terminates only a limited number of processes and threads (I21).
struct FaultingActor {
    /// The maximum number of processes or threads that the actor may terminate.
    static let strikesMax = 3

    let address = WholeRun.address("poison", 0)
    /// The number of processes that exited after the actor's strike was committed.
    private(set) var ends = 0
    /// The number of processes that exited before the strike was committed. They do not count against the
    /// limit.
    private(set) var earlyEnds = 0

    /// Checks a trap and returns any violation. `strikes` is the number of earlier committed strikes, which
    /// only the current owner is sure to know.
    func trap(_ place: String, strikes: Int, isOwner: Bool) -> String? {
        guard place.hasSuffix(" of \(address)") else { return "I21: \(place) has trapped" }
        guard isOwner, strikes >= Self.strikesMax else { return nil }
        return "I21: \(place) traps again, after \(strikes) strikes that are committed"
    }

    /// Records a process exit and returns any violation. `isWritten` means that the strike was committed.
    mutating func end(isWritten: Bool) -> String? {
        if isWritten { ends += 1 } else { earlyEnds += 1 }
        return ends > Self.strikesMax ? "I21: \(address) has ended \(ends) processes" : nil
    }
}

/// Buffers the traps of one process until the simulation collects them.
///
/// `@unchecked Sendable`: the simulation is serial, even if host rounds use a separate thread.
final class TrapPort: @unchecked Sendable {
    struct Entry {
        var place: String
        var isFatal: Bool
    }

    private var entries: [Entry] = []
    private var random: SplitMix64
    /// Whether the process has committed its final records and must now exit.
    private(set) var isOver = false

    init(seed: UInt64) { random = SplitMix64(seed: seed) }

    var hasNews: Bool { isOver || !entries.isEmpty }

    /// Records a trap, and returns whether it is fatal to the process.
    func trap(_ place: String) -> Bool {
        let isFatal = random.next() % 100 < 60
        entries.append(Entry(place: place, isFatal: isFatal))
        return isFatal
    }

    func end() { isOver = true }

    func take() -> [Entry] {
        defer { entries = [] }
        return entries
    }
}
