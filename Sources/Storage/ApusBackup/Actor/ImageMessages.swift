import ApusActorCore
import ApusBase
import ApusStorage
import ApusWorkflowCore
import Foundation

/// The queued and consumed messages in an actor image, used to check whether a restore would lose any.
struct ImageMessages {
    private struct Identity: Hashable {
        var number: UInt64
        var body: [UInt8]
    }

    let queuedMessages: [QueuedMessage]
    private let history: [HistoryEntry]
    let run: RunRecord?
    /// The highest message number that the image covers. A restore replaces all messages up to and including
    /// this number. It is 0 for an actor that does not exist.
    let lastNumber: UInt64

    /// Skips items that cannot be decoded, because a damaged actor must remain restorable.
    init(_ image: ActorImage) {
        queuedMessages = image.items.filter { $0.space == .message }.compactMap {
            try? QueuedMessage.decode($0.body)
        }
        history = image.items.filter { $0.space == .history }.compactMap { try? HistoryEntry.decode($0.body) }
        run = image.run
        lastNumber = image.head.map { QueuedMessage.lastNumber(at: $0.position) } ?? 0
    }

    /// - Parameter current: Nil for an actor that does not exist.
    init(_ current: CurrentRun?) {
        queuedMessages = current?.queuedMessages ?? []
        history = current?.entries ?? []
        run = current?.record
        lastNumber = 0
    }

    /// Counts the unprocessed messages that are newer than `backup` but that restoring it would delete.
    ///
    /// Such messages exist only if the whole deployment has since been restored from an earlier backup, which
    /// causes message numbers to be reused.
    func countLost(byRestoring backup: ImageMessages, createdAt: Date) -> Int {
        let newer = queuedMessages.filter { Double($0.enqueuedAt) / 1e6 > createdAt.timeIntervalSince1970 }
        let unprocessed =
            newer.map { Identity(number: $0.firstNumber, body: $0.body) }
            + heldMessages.map { Identity(number: $0.firstNumber, body: $0.body) }
        let known = backup.allIdentities
        return unprocessed.count { $0.number <= backup.lastNumber && !known.contains($0) }
    }

    /// Whether no restart, rewind or deletion is known to separate the two runs.
    func hasLineage(of other: ImageMessages) -> Bool {
        guard let old = other.run, let new = run else { return true }
        return old.startedAt == new.startedAt && old.lineage.rewinds == new.lineage.rewinds
    }

    /// The history since the run's last restart.
    var currentEntries: [HistoryEntry] {
        let firstSequence: UInt64 = run?.lineage.firstSequence ?? 0
        return history.filter { $0.sequence >= firstSequence }
    }

    var heldMessages: [TakenMessage] {
        guard let run, !run.hasWorkflowEnded else { return [] }
        var core = run.emptyHistory
        core.restore(all: currentEntries)
        return HeldMessages(in: core).all
    }

    private var allIdentities: Set<Identity> {
        var all = Set(queuedMessages.map { Identity(number: $0.firstNumber, body: $0.body) })
        for entry in history {
            guard case .next(_, let taken?) = entry.operation else { continue }
            all.formUnion(taken.map { Identity(number: $0.firstNumber, body: $0.body) })
        }
        return all
    }
}
