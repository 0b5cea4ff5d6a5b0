import ApusBase
import Synchronization

extension PartitionStore {
    /// The format version in the directory's identity file, or nil if the directory is still compatible with
    /// releases 0.1 and 0.2.
    package var markedVersion: FormatVersion? { applier.storeSet.markedVersion }

    /// Raises the directory's format version, so that releases that do not support `version` cannot open it.
    /// Call this before appending the first record in that version. It blocks on disk I/O only if the version
    /// changes.
    package func mark(with version: FormatVersion) throws(StoreError) {
        guard version.supports(.markedDirectories), version > markedVersion ?? .v1 else { return }
        try currentIdentity.withLock { (current) throws(StoreError) in
            guard lifecycle.withLock({ !$0.isClosed }) else { throw .closed }
            let next = current.marked(with: version)
            try StoreFile.replace(StoreOpener.identityPath(in: directory), with: IdentityFile.encode(next))
            current = next
            applier.storeSet.markedVersion = next.markedVersion
        }
    }

    /// Whether any partition contains a database or a pending schedule.
    ///
    /// Release 0.2 wrote both without raising the format version of a cluster that release 0.1 had created.
    package func containsVersion2Data() throws(StoreError) -> Bool {
        for index in 0..<applier.storeSet.count {
            defer { applier.storeSet.closeIdle() }
            let found: Bool? = try unlessDamaged { () throws(StoreError) in
                try applier.storeSet[index].read { (file) throws(StoreError) in
                    try file.containsVersion2Data()
                } ?? false
            }
            if found == true { return true }
        }
        return false
    }
}

extension StoreIdentity {
    /// Returns a copy whose `markedVersion` is at least `version`. Versions below 3 are not recorded.
    func marked(with version: FormatVersion) -> StoreIdentity {
        var identity = self
        if version.supports(.markedDirectories) {
            identity.markedVersion = max(version, markedVersion ?? version)
        }
        return identity
    }
}

extension StateFile {
    fileprivate func containsVersion2Data() throws(StoreError) -> Bool {
        try mappingErrors { () throws(SQLiteError) in
            // Look for schedules only among actors with a wake time, which avoids scanning all actors.
            let row = try connection.statement(
                """
                SELECT 1 FROM sqlite_schema WHERE name = 'database' UNION ALL \
                SELECT 1 FROM actor WHERE wake IS NOT NULL \
                AND EXISTS(SELECT 1 FROM item WHERE item.actor = actor.id AND space = ?1) LIMIT 1
                """)
            defer { row.reset() }
            try row.bind(Int64(ItemSpace.schedule.rawValue), at: 1)
            return try row.step()
        }
    }
}
