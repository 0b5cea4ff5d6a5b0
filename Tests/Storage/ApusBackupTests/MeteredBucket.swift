#if SYSTEM_TIER
import ApusBackup
import ApusTransport
import Synchronization

/// A bucket with versioning in memory. It counts requests, and can delay or reject uploads.
final class MeteredBucket: BackupStore {
    struct State {
        /// The uploads of each key. As in a bucket with versioning, a deletion does not remove them.
        var versions: [String: Int] = [:]
        var versionsMax: Int = .max
        /// The last segment of each listed directory.
        var listings: [String] = []
        var attributeReads: Int = 0
        /// Uploads to this directory wait until it is reset.
        var hangingDirectory: String?
        /// Whether deletions wait until this is reset.
        var hangsDeletions: Bool = false
    }

    let folder: MemoryBackupStore
    let state: Mutex<State> = Mutex(State())
    var location: String { folder.location }
    var scratchDirectory: String { folder.scratchDirectory }

    init(_ folder: MemoryBackupStore = MemoryBackupStore()) { self.folder = folder }

    func create() {}
    func sync(_ directory: String) {}

    func delete(_ name: String) async {
        while state.withLock({ $0.hangsDeletions }), !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(2))
        }
        folder.delete(name)
    }

    func read(_ name: String, range: Range<Int>?) throws(OperatorFailure) -> [UInt8]? {
        try folder.read(name, range: range)
    }

    func attributes(of name: String) -> StoredFile? {
        state.withLock { $0.attributeReads += 1 }
        return folder.attributes(of: name)
    }

    func list(_ directory: String) -> [String: StoredFile] {
        state.withLock { $0.listings.append(String(directory.split(separator: "/").last ?? "")) }
        return folder.list(directory)
    }

    func write(_ bytes: [UInt8], to name: String) async throws(OperatorFailure) {
        while let directory = state.withLock({ $0.hangingDirectory }), name.contains(directory) {
            do {
                try await Task.sleep(for: .milliseconds(2))
            } catch {
                throw .ended("the upload was cancelled")
            }
        }
        let isFull = state.withLock { $0.versions[name, default: 0] >= $0.versionsMax }
        if isFull { throw .ended("\(name) has too many versions") }
        state.withLock { $0.versions[name, default: 0] += 1 }
        folder.write(bytes, to: name)
    }
}
#endif
