import Apus
import ApusBase
import Logging
import Synchronization

/// Bounds the threads that the attribute backfills of a node use and lose.
final class BackfillLimits: Sendable {
    private struct TrapCounts {
        var total: Int = 0
        var repeated: Int = 0
    }

    /// The number of traps after which a kind's backfill stops, because each trap leaks a thread. Actors that
    /// trapped are marked, so that the next process can skip them.
    private static let trapsMax: Int = 500
    /// A hang counts as this many traps toward the limits, because a hung thread also consumes CPU time.
    private static let hangWeight: Int = 200
    /// The number of repeated traps after which the backfill skips actors that trapped in an earlier
    /// backfill. Until then, those actors are retried in case the code was fixed.
    private static let repeatedTrapsMax: Int = 3

    /// Derives one page at a time, so that a trap can be told from a hang.
    let reader: ReaderQuota = ReaderQuota(readersMax: 1)
    private let countsByKind: Mutex<[String: TrapCounts]> = Mutex([:])

    /// Returns nil if the host needs no backfill.
    init?(for kinds: [any ActorKindDefinition], _ settings: HostSettings) {
        let hasAttributes: Bool = kinds.contains { !$0.attributeSchema.isEmpty }
        guard hasAttributes, settings.replayCheck == nil, settings.steppedSeed == nil else { return nil }
    }

    func isAbandoned(_ kind: String) -> Bool { counts(of: kind).total >= Self.trapsMax }
    func skipsMarkedActors(of kind: String) -> Bool { counts(of: kind).repeated >= Self.repeatedTrapsMax }

    private func counts(of kind: String) -> TrapCounts { countsByKind.withLock { $0[kind] ?? TrapCounts() } }

    func countTrap(of actor: ActorAddress, isHang: Bool, isRepeated: Bool, logger: Logger) {
        let kind: String = actor.kind.name
        let weight: Int = isHang ? Self.hangWeight : 1
        countsByKind.withLock { counts in
            counts[kind, default: TrapCounts()].total += weight
            if isRepeated { counts[kind]?.repeated += weight }
        }
        logger.error(
            """
            the code that derives the search attributes of \(actor) trapped or timed out\
            \(isAbandoned(kind) ? "; the backfill of this kind stops until the node restarts" : "")
            """)
    }
}
