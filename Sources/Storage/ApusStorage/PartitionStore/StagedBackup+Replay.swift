import ApusBase

extension StagedBackup {
    /// Returns the file contents of an empty state store. It uses an unnamed file in `scratchDirectory`.
    package static func emptyStateStore(scratchDirectory: String) throws(StoreError) -> [UInt8] {
        let file = try UnnamedFile(in: scratchDirectory)
        defer { StoreFile.close(file.descriptor) }
        do {
            let connection = try Connection(verifying: file.path)
            try StateFile.createTables(on: connection, hasChecksums: false)
            return try connection.readFile(0..<connection.fileBytes())
        } catch {
            throw StoreError(error, what: "an empty state store", path: scratchDirectory)
        }
    }

    /// Applies the next records to a downloaded state store. The file is not synced until it is staged.
    package static func replay(
        _ records: [SealedRecord], into path: String, version: FormatVersion?
    ) throws(StoreError) {
        defer { try? StoreFile.remove(path + "-wal") }
        let file = try StateFile(path: path, what: path)
        try file.mappingErrors { () throws(SQLiteError) in
            file.managesPageCache = false
            try file.connection.execute("PRAGMA synchronous=OFF; PRAGMA cache_size=-16384")
        }
        if let version { try file.raiseVersion(to: Int(version.rawValue)) }
        for start in stride(from: 0, to: records.count, by: 4_096) {
            try file.apply(Array(records[start...].prefix(4_096)))
        }
        try file.checkpoint(emptying: true)
    }
}
