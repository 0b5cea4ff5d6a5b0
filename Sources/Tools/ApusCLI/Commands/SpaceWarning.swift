import ApusStorage

/// Warns before a command writes one copy of all data to a disk that appears too small.
///
/// The command still continues, because the size is an estimate and a file system may compress the data.
enum SpaceWarning {
    /// - Parameter directory: The destination, which need not exist yet.
    static func print(needing bytes: Int, in directory: String, advice: String) {
        var existing: String = directory
        while !StoreFile.exists(existing), let slash = existing.lastIndex(of: "/") {
            existing = slash == existing.startIndex ? "/" : String(existing[..<slash])
        }
        guard let space = DiskSpace(of: StoreFile.exists(existing) ? existing : "."), space.freeBytes < bytes
        else { return }
        Console.printError(
            """
            warning: this command needs about \(Phrases.bytes(UInt64(bytes))) in \(directory), which has \
            only \(Phrases.bytes(UInt64(space.freeBytes))) free; \(advice)
            """)
    }
}
