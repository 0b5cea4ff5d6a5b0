import Foundation

/// Preallocates the journal's write-ahead log by appending zeros, which SQLite treats as the end of the log.
/// A sync takes about twice as long if the write extended the file or filled a hole, because it must also
/// commit file system metadata.
struct WALPreallocator {
    /// The size of each write of zeros. Linux caches a large write as one folio (a block of page cache), and
    /// later commits are slower in larger folios, so the size is kept small.
    private static let writeBytes: Int = 32 << 10
    private static let zeros: [UInt8] = [UInt8](repeating: 0, count: writeBytes)

    private let path: String
    /// The number of bytes to preallocate at a time. Zero disables preallocation.
    private let stepBytes: Int
    private var size: Int

    /// Creates the log file at `path` if it does not exist.
    init(path: String, step: Int) throws(StoreError) {
        self.path = path
        self.stepBytes = step
        size = try Self.withFile(path) { (_, size) throws(StoreError) in size }
    }

    /// Syncs and rereads the file size after SQLite has truncated the log, which it does without a sync. A
    /// power failure could otherwise undo the truncation, but keep later zeros in place of the old header.
    mutating func syncTruncation() throws(StoreError) {
        size = try Self.withFile(path) { (descriptor, size) throws(StoreError) in
            try StoreFile.sync(descriptor, path: path)
            return size
        }
    }

    /// Returns whether fewer than `stepBytes / 2` preallocated bytes remain.
    func isLowOnSpace(used: Int) -> Bool { stepBytes > 0 && size < used + stepBytes / 2 }

    /// Extends the file with zeros if little preallocated space remains.
    mutating func extend(used: Int) throws(StoreError) {
        guard isLowOnSpace(used: used) else { return }
        let (path, step) = (path, stepBytes)
        size = try Self.withFile(path) { (descriptor, size) throws(StoreError) in
            // Write only after the end of the file, never over SQLite's frames.
            let end = max(size, used) + step
            do throws(StoreError) {
                for offset in stride(from: size, to: end, by: Self.writeBytes) {
                    var zeros: [UInt8] = Self.zeros
                    zeros.removeLast(max(0, offset + Self.writeBytes - end))
                    try StoreFile.writeAll(descriptor, zeros, at: offset, path: path)
                }
            } catch .full {
                // Ignore a full disk, because preallocation is optional. A commit that runs out of space
                // reports the error.
                return end
            }
            try StoreFile.sync(descriptor, path: path)
            return end
        }
    }

    /// Opens the log for the duration of `body`. Closing it is safe because SQLite holds no locks on this
    /// file.
    private static func withFile(
        _ path: String, _ body: (_ descriptor: Int32, _ size: Int) throws(StoreError) -> Int
    ) throws(StoreError) -> Int {
        let descriptor = try StoreFile.open(path, O_WRONLY | O_CREAT | O_CLOEXEC)
        defer { StoreFile.close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw StoreFile.errnoError("reading", path) }
        return try body(descriptor, Int(status.st_size))
    }
}
