import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// An estimate of the memory that loading stored data takes.
struct LoadSize: Equatable {
    /// A state is in memory as stored, as decoded, and twice more while a turn encodes it.
    private static let copiesOfState: Int = 4
    /// The memory of a decoded item besides its values.
    private static let bytesPerItem: Int = 384
    /// Bounds the cost of measuring a long queue, of which only the first messages are loaded.
    private static let measuredMessagesMax: Int = 1_024

    private(set) var bytes: Int

    init(bytes: Int) { self.bytes = bytes }

    /// Measures the history of the current run.
    init(historyIn storage: StoredItems, _ lineage: RunLineage) throws {
        bytes = 0
        add(try storage.totals(from: TurnOperation.itemID(lineage.firstSequence), in: .history))
    }

    /// Measures the data that `Activation.load` keeps in memory.
    /// - Parameter queueWindowBytes: The size to which a paged mailbox is loaded.
    init(
        of actor: StoredActor, _ kind: any ActorKindDefinition, in storage: StoredItems, queueWindowBytes: Int
    ) throws {
        let run: RunRecord? = try actor.runRecord()
        // An ended run still replays to retry its deferred rollbacks.
        if run?.status.hasEnded != true || run?.rollbackRetryTime != nil {
            try self.init(historyIn: storage, run?.lineage ?? RunLineage())
        } else {
            self.init(bytes: 0)
        }
        bytes += Self.copiesOfState * ((actor.state?.count ?? 0) + (actor.input?.count ?? 0))
        add(try storage.totals(in: .schedule))
        if !kind.queues.isEmpty {
            var messages: ItemTotals = try storage.totals(limit: Self.measuredMessagesMax, in: .message)
            if messages.byteCount > queueWindowBytes, try storage.hasItems(in: .queueIndex) {
                messages.byteCount = queueWindowBytes
            }
            add(messages)
        }
        if kind.connectionRules != nil { add(try storage.totals(in: .connection)) }
        if !kind.retainedEventCounts.isEmpty {
            var events: ItemTotals = try storage.totals(in: .event)
            events.byteCount = min(events.byteCount, kind.retainedEventCounts.count * RetainedEvents.bytesMax)
            add(events)
        }
    }

    /// Adds half of the size again, for the values that the actor's code decodes and keeps.
    private mutating func add(_ totals: ItemTotals) {
        bytes += totals.byteCount + totals.byteCount / 2 + totals.count * Self.bytesPerItem
    }
}
