import ApusReplicationCore
import Foundation
import Synchronization

/// The temporary file to which a received snapshot's chunks are written. Thread-safe.
final class IncomingFile: Sendable {
    private struct State {
        var nextChunkIndex = 0
        var hash: SnapshotHash
        var descriptor: Int32?
        var unsyncedBytes = 0
    }

    /// The number of bytes written between syncs. Syncing only once at the end would stall the journal's
    /// commits.
    private static let bytesPerSync = 8 << 20

    private let header: SnapshotHeader
    private let path: String
    private let state: Mutex<State>

    init(_ header: SnapshotHeader, path: String) {
        self.header = header
        self.path = path
        state = Mutex(State(hash: SnapshotHash(header)))
    }

    deinit { close() }

    /// Verifies and writes the next chunk. Syncs the file after the last chunk.
    /// - Returns: the number of chunks written so far.
    func append(_ chunk: SnapshotChunk) throws(SnapshotError) -> Int {
        try state.withLock { (state) throws(SnapshotError) in
            guard chunk.index == state.nextChunkIndex, chunk.index < header.chunkCount else {
                throw .wrongChunk(found: chunk.index, expected: state.nextChunkIndex)
            }
            let range = header.range(of: chunk.index)
            guard chunk.bytes.count == range.count else { throw .wrongLength(chunk: chunk.index) }
            var hash = state.hash
            hash.add(chunk.bytes)
            guard chunk.hash == hash.value else { throw .wrongHash(chunk: chunk.index) }
            do throws(StoreError) {
                try write(chunk.bytes, at: range.lowerBound, &state)
            } catch {
                throw .store(error)
            }
            state.hash = hash
            state.nextChunkIndex += 1
            return state.nextChunkIndex
        }
    }

    func close() {
        guard let descriptor = state.withLock({ $0.descriptor.take() }) else { return }
        StoreFile.close(descriptor)
    }

    private func write(_ bytes: [UInt8], at offset: Int, _ state: inout State) throws(StoreError) {
        if state.descriptor == nil {
            state.descriptor = try StoreFile.open(
                path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, operation: "creating")
        }
        guard let descriptor = state.descriptor else { return }
        try StoreFile.writeAll(descriptor, bytes, at: offset, path: path)
        state.unsyncedBytes += bytes.count
        let isLast = offset + bytes.count == header.byteCount
        guard isLast || state.unsyncedBytes >= Self.bytesPerSync else { return }
        try StoreFile.sync(descriptor, path: path)
        state.unsyncedBytes = 0
    }
}
