import ApusBase
import ApusStorage
import Foundation

/// The `witness` file, which stores a second copy of the Raft state's digest (`Seal`). Comparing it with the
/// copy in the database detects transactions that SQLite has lost.
final class CommitMarkerFile {
    private let descriptor: Int32
    private let path: String

    init(path: String) throws(ConsensusStoreError) {
        self.path = path
        descriptor = try ConsensusFile.open(path, O_WRONLY | O_CLOEXEC)
    }

    deinit { ConsensusFile.close(descriptor) }

    /// Overwrites the file with `seal`, and syncs it to disk.
    func write(_ seal: Seal) throws(ConsensusStoreError) {
        try ConsensusFile.writeAll(descriptor, seal.encoded(), at: 0, path: path)
        try ConsensusFile.sync(descriptor, path: path)
    }

    /// Creates or replaces the file. The caller must sync the directory.
    static func create(path: String, _ seal: Seal) throws(ConsensusStoreError) {
        try ConsensusFile.replace(path, with: seal.encoded(), syncName: false)
    }

    /// Reads the seal. Returns nil if the file does not exist.
    static func read(path: String) throws(ConsensusStoreError) -> Seal? {
        guard let bytes = try ConsensusFile.read(path) else { return nil }
        do {
            return try Seal.decode(bytes)
        } catch {
            if case .version = error { throw .newerFormat(path: path, detail: "\(error)") }
            throw .damaged(path: path, detail: "\(error)")
        }
    }
}
