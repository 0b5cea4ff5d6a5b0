import ApusReplicationCore
import Synchronization

/// Reads a consistent snapshot of a partition's state store in chunks. Chunks can be reread until `end()` is
/// called.
package final class SnapshotReader: Sendable {
    package let header: SnapshotHeader
    /// Keeps the records that follow the snapshot in the journal. It is not released by `end()`, because the
    /// replica needs those records after installing the snapshot.
    package let journalPin: JournalPin
    private let image: StateImage
    private let stateStore: StateStore
    private let queue: SnapshotQueue
    /// The hashes of the chunks that were read so far.
    private let hashes = Mutex<[UInt64]>([])
    private let isEnded = Atomic<Bool>(false)

    init(
        header: SnapshotHeader, journal: JournalPin, image: StateImage, tables: StateStore,
        queue: SnapshotQueue
    ) {
        self.header = header
        self.journalPin = journal
        self.image = image
        self.stateStore = tables
        self.queue = queue
    }

    deinit { end() }

    /// Reads one chunk. It can be called from any thread and does not block on the disk.
    /// - Parameters:
    ///   - index: the index of the next unread chunk, or of an earlier chunk.
    ///   - reply: called once, on a store thread.
    package func read(
        _ index: Int, reply: @escaping @Sendable (Result<SnapshotChunk, SnapshotError>) -> Void
    ) {
        queue.async { [self] in
            do throws(SnapshotError) {
                reply(.success(try chunk(index)))
            } catch {
                reply(.failure(error))
            }
        }
    }

    /// Closes the reader, which allows the state store to checkpoint again. This does not release
    /// `journalPin`.
    package func end() {
        guard !isEnded.exchange(true, ordering: .acquiringAndReleasing) else { return }
        image.removeReader()
    }

    /// Reads one chunk on the snapshot thread.
    func chunk(_ index: Int) throws(SnapshotError) -> SnapshotChunk {
        guard !isEnded.load(ordering: .acquiring) else { throw .ended }
        guard journalPin.isHeld else { throw .outgrown }
        let known = hashes.withLock { $0 }
        guard 0..<header.chunkCount ~= index, index <= known.count else {
            throw .wrongChunk(found: index, expected: known.count)
        }
        let bytes = try stateStore.read(header.range(of: index), of: image)
        var hash = index == 0 ? SnapshotHash(header) : SnapshotHash(after: known[index - 1])
        hash.add(bytes)
        if index == known.count {
            hashes.withLock { $0.append(hash.value) }
        } else if known[index] != hash.value {
            // A reread chunk differs from its first read, so the file has changed and the snapshot is
            // invalid.
            throw .wrongHash(chunk: index)
        }
        return SnapshotChunk(index: index, hash: hash.value, bytes: bytes)
    }
}
