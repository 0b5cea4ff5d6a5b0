import Synchronization

/// Keeps a state store's database file unchanged while snapshots read it.
///
/// In WAL mode, SQLite modifies the database file only during a checkpoint. With checkpoints suspended, the
/// file is a consistent snapshot, and new records go to the write-ahead log.
final class StateImage: Sendable {
    /// The last record that the file includes.
    let end: LogEnd
    let byteCount: Int
    private let pin: JournalPin
    private struct State {
        var readerCount = 1
        var isInvalidated = false
    }
    private let state = Mutex(State())

    init(end: LogEnd, byteCount: Int, pin: JournalPin) {
        self.end = end
        self.byteCount = byteCount
        self.pin = pin
    }

    /// Whether the snapshot is still valid and has readers. Checkpoints are suspended while this is true.
    var isHeld: Bool { pin.isHeld && state.withLock { $0.readerCount > 0 && !$0.isInvalidated } }

    /// Registers another reader. Returns false if the snapshot was invalidated or its last reader has
    /// finished.
    func addReader() -> Bool {
        guard pin.isHeld else { return false }
        return state.withLock { state in
            guard state.readerCount > 0, !state.isInvalidated else { return false }
            state.readerCount += 1
            return true
        }
    }

    func removeReader() {
        let isLast = state.withLock { state in
            state.readerCount -= 1
            return state.readerCount == 0
        }
        if isLast { pin.release() }
    }

    func invalidate() {
        state.withLock { $0.isInvalidated = true }
        pin.release()
    }
}
