import ApusStorage
import Foundation

/// Measures a disk that has no journal writes, by syncing a temporary file. A slow node loses its replicas,
/// and would otherwise appear to have recovered (D46).
enum DiskProbe {
    private static let queue: DispatchQueue = DispatchQueue(label: "apus.disk-probe")

    /// Writes and syncs one byte in `directory` on another thread, and reports whether that succeeded.
    static func sync(in directory: String, done: @escaping @Sendable (Bool) -> Void) {
        queue.async {
            let url: URL = URL(fileURLWithPath: directory + "/disk-probe")
            let synced: Void? = try? {
                try StoreFile.createFile(url.path)
                try Data([0]).write(to: url)
                try FileHandle(forWritingTo: url).synchronize()
            }()
            try? FileManager.default.removeItem(at: url)
            done(synced != nil)
        }
    }
}
