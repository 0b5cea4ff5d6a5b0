import ApusBase
import Synchronization

extension PartitionStore {
    /// The format version that the directory is marked with; nil if releases 0.1 and 0.2 may open it.
    package var markedVersion: FormatVersion? { applier.storeSet.markedVersion }

    /// Marks the directory, so that programs that do not support `version` refuse to open it. Call this
    /// before the first record of that version is appended. It waits for the disk only if the mark changes.
    package func mark(with version: FormatVersion) throws(StoreError) {
        guard version >= .v3, version > markedVersion ?? .v1 else { return }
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
            let found = try applier.storeSet[index].read { (file) throws(StoreError) -> Bool? in
                try file.containsVersion2Data()
            }
            if found == true { return true }
        }
        return false
    }
}

extension StoreIdentity {
    /// The identity with its mark raised to `version`. A mark never decreases.
    func marked(with version: FormatVersion) -> StoreIdentity {
        var identity = self
        if version >= .v3 { identity.markedVersion = max(version, markedVersion ?? version) }
        return identity
    }
}

extension StateFile {
    fileprivate func containsVersion2Data() throws(StoreError) -> Bool {
        try mappingErrors { () throws(SQLiteError) in
            // An actor with a pending schedule has a wake time, so this reads the index of wake times only.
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
