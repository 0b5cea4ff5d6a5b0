import ApusBase
import Foundation
import Synchronization

/// Stores the `ScanPosition`, so that frequent restarts cannot keep the scan from reaching all data (D222).
///
/// The file is not synced, and its errors are ignored, because without it the scan only starts over.
final class ScanPositionFile: Sendable {
    static let roundsPerSave: Int = 30

    private struct State {
        var current: ScanPosition
        var saved: ScanPosition
        var roundCount: Int = 0
    }

    private let path: String
    private let state: Mutex<State>

    init(directory: String, partitionCount: Int) {
        path = directory + "/scan-position"
        let stored = try? ScanPosition.decode(StoreFile.read(path) ?? [], partitionCount: partitionCount)
        let position: ScanPosition = stored ?? ScanPosition()
        state = Mutex(State(current: position, saved: position))
    }

    var current: ScanPosition { state.withLock { $0.current } }
    var isSaveDue: Bool { state.withLock { $0.roundCount.isMultiple(of: Self.roundsPerSave) } }

    /// Records the scan's progress in one round.
    func update(from scan: DamageScan) {
        state.withLock { state in
            state.current.scannedPartition = scan.storeIndex
            state.current.nextPage = scan.nextPage
            state.roundCount += 1
        }
    }

    func update(comparedPartition: PartitionID, cursor: [UInt8]) {
        state.withLock { state in
            state.current.comparedPartition = Int(comparedPartition.rawValue)
            state.current.cursor = cursor
        }
    }

    /// Writes the position if it has changed.
    func save() {
        let position: ScanPosition = current
        let previous: ScanPosition = state.withLock { exchange(&$0.saved, with: position) }
        if position != previous { try? write(position.encoded()) }
    }

    private func write(_ bytes: [UInt8]) throws(StoreError) {
        let descriptor: Int32 = try StoreFile.open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC)
        defer { StoreFile.close(descriptor) }
        try StoreFile.writeAll(descriptor, bytes, at: 0, path: path)
    }
}
