import ApusBase
import Synchronization

/// Tracks the applied records that the journal retains for replicas. Pins are broken if the journal grows too
/// large.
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

    /// Breaks the pins that prevent the deletion of rows with these end positions.
    func breakPins(keeping ends: [PartitionID: LogPosition]) {
        state.withLock { state in
            state.pins.removeAll { pin in ends[pin.partition].map { $0 > pin.position } ?? false }
        }
    }
}

/// Retains a partition's records after a position in the journal, until the pin is released, deallocated or
/// broken.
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
