import ApusBase
import Synchronization

/// The active `JournalPin`s of a store. A pin keeps applied records in the journal so that a replica can
/// still read them. If the journal grows too large, pins are revoked ("broken").
final class JournalPins: Sendable {
    private struct Pin {
        var id: UInt64
        var partition: PartitionID
        var position: LogPosition
    }
    private struct State {
        var pins: [Pin] = []
        var nextID: UInt64 = 1
    }
    private let state = Mutex(State())

    func pin(_ partition: PartitionID, after position: LogPosition) -> JournalPin {
        let id = state.withLock { state in
            defer { state.nextID += 1 }
            state.pins.append(Pin(id: state.nextID, partition: partition, position: position))
            return state.nextID
        }
        return JournalPin(self, id: id)
    }

    func contains(_ id: UInt64) -> Bool { state.withLock { state in state.pins.contains { $0.id == id } } }

    func remove(_ id: UInt64) { state.withLock { $0.pins.removeAll { $0.id == id } } }

    /// For each pinned partition, the position after which records are retained.
    var oldestPinned: [PartitionID: LogPosition] {
        state.withLock { state in
            var oldestPinned: [PartitionID: LogPosition] = [:]
            for pin in state.pins {
                oldestPinned[pin.partition] = min(oldestPinned[pin.partition] ?? pin.position, pin.position)
            }
            return oldestPinned
        }
    }

    /// Revokes the pins that prevent deleting a group of rows. `ends` has each partition's last position in
    /// those rows.
    func breakPins(keeping ends: [PartitionID: LogPosition]) {
        state.withLock { state in
            state.pins.removeAll { pin in ends[pin.partition].map { $0 > pin.position } ?? false }
        }
    }
}

/// Prevents the journal from deleting a partition's records after a given position. The pin lasts until it is
/// released, deallocated, or revoked because the journal is too large.
package final class JournalPin: Sendable {
    private let pins: JournalPins
    private let id: UInt64

    init(_ pins: JournalPins, id: UInt64) {
        self.pins = pins
        self.id = id
    }

    deinit { release() }

    /// Whether the records are still retained. False after `release`, or if the pin was broken because the
    /// journal exceeded its size limit by more than `StoreConfiguration.pinnedJournalBytesMax`.
    package var isHeld: Bool { pins.contains(id) }

    /// Allows the journal to delete the records.
    package func release() { pins.remove(id) }
}
