import ApusBase

extension StagedBackup {
    /// Returns the file contents of an empty state store. `scratch` is an unused path for a temporary file.
    package static func emptyStateStore(scratch: String) throws(StoreError) -> [UInt8] {
        try StateFile.template(scratch: scratch)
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
