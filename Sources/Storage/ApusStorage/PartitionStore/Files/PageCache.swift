import Foundation

/// Observes and fills the operating system's page cache.
enum PageCache {
    private static let readBytes: Int = 256 << 10

    /// Returns a counter that rises when a read of the calling thread reaches the disk. On Apple platforms,
    /// it covers the whole process.
    static func missCount() -> Int {
        var usage = rusage()
        #if canImport(Darwin)
        getrusage(RUSAGE_SELF, &usage)
        #else
        // 1 is `RUSAGE_THREAD`, which Swift does not import.
        getrusage(1, &usage)
        #endif
        return usage.ru_inblock
    }

    /// Reads the first `bytesMax` bytes of a file into the cache. The file's next reader reports any error.
    ///
    /// SQLite must not have the file open, because closing a descriptor releases the process's locks.
    static func load(_ path: String, bytesMax: Int, using workers: ParallelWork) {
        let descriptor: Int32 = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        let end: Int = min(Int(lseek(descriptor, 0, SEEK_END)), bytesMax)
        try? workers.forEach(Array(stride(from: 0, to: end, by: readBytes))) { offset in
            var buffer = [UInt8](repeating: 0, count: readBytes)
            _ = pread(descriptor, &buffer, readBytes, off_t(offset))
        }
    }
}
