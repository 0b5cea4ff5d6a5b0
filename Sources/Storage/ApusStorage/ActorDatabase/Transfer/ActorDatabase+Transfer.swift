import ApusBase

/// Export and import of the database as an ordinary SQLite file, one chunk at a time.
extension ActorDatabase {
    /// An unfinished export or import is discarded after this many microseconds without a request.
    package static let transferIdleMicros: UInt64 = 60_000_000
    private static let snapshotsMax = 4

    /// Whether an export or an import is in progress, so that the object must stay in memory.
    package var isTransferring: Bool { upload != nil || pages?.snapshots.isEmpty == false }

    func discardIdleTransfers() {
        func isIdle(_ lastUse: UInt64) -> Bool {
            transactionContext.nowMicros > lastUse &+ Self.transferIdleMicros
        }
        if let upload, isIdle(upload.lastUse) { self.upload = nil }
        pages?.snapshots.removeAll { isIdle($0.lastUse) }
    }

    // MARK: Export

    /// Returns the committed content of a page. Concatenating all pages gives an ordinary SQLite file.
    package func page(_ number: UInt32) throws(DatabaseError) -> [UInt8] {
        let pages = try loadedPages()
        var bytes = PageChange.zeros
        do {
            try bytes.withUnsafeMutableBytes { try pages.read(number, into: $0) }
        } catch {
            throw DatabaseError(pageFailure: error)
        }
        return bytes
    }

    /// Reads one chunk of the database file.
    package func readChunk(
        at place: DatabaseDocuments.ChunkRequest
    ) throws(DatabaseError) -> DatabaseDocuments.Chunk {
        let pages = try loadedPages()
        let snapshot = pages.snapshots.first { $0.version == place.version }
        let version = snapshot?.version ?? pages.version
        let pageCount = snapshot?.pageCount ?? pages.pageCount
        let size = Int(pageCount) * PageDelta.pageBytes
        if let wanted = place.version, wanted != version {
            return DatabaseDocuments.Chunk(offset: place.offset, size: size, version: version, bytes: [])
        }
        guard place.offset >= 0, place.offset % PageDelta.pageBytes == 0, place.offset <= size else {
            throw DatabaseError(.value, "offset \(place.offset) is not a valid chunk offset in \(size) bytes")
        }
        let end = min(size, place.offset + DatabaseDocuments.chunkBytesMax)
        var bytes: [UInt8] = []
        bytes.reserveCapacity(end - place.offset)
        for offset in stride(from: place.offset, to: end, by: PageDelta.pageBytes) {
            let number = UInt32(offset / PageDelta.pageBytes + 1)
            if let saved = try snapshot?.savedPage(number) {
                bytes += saved
            } else {
                bytes += try page(number)
            }
        }
        if end == size {
            pages.snapshots.removeAll { $0 === snapshot }
        } else if let snapshot {
            snapshot.lastUse = transactionContext.nowMicros
        } else if place.snapshot == true {
            let made = try ExportSnapshot(
                version: version, pageCount: pageCount, scratchDirectory: scratchDirectory)
            made.lastUse = transactionContext.nowMicros
            pages.snapshots = pages.snapshots.suffix(Self.snapshotsMax - 1) + [made]
        }
        return DatabaseDocuments.Chunk(offset: place.offset, size: size, version: version, bytes: bytes)
    }

    // MARK: Import

    /// Stores one chunk of a file. The database is unchanged until `replaceWithUpload`.
    /// - Returns: whether the file is complete.
    package func receive(_ piece: DatabaseDocuments.Chunk) throws(DatabaseError) -> Bool {
        // If this upload has already failed validation, repeat the error. The client may have timed out and
        // resent its last chunk.
        if piece.offset > 0, let rejectedUpload, rejectedUpload.version == piece.version {
            throw rejectedUpload.error
        }
        if piece.offset == 0 {
            upload = nil
            rejectedUpload = nil
            upload = try DatabaseUpload(
                version: piece.version, size: piece.size, limits: limits, scratchDirectory: scratchDirectory)
        }
        guard let upload, upload.version == piece.version, upload.size == piece.size else {
            throw DatabaseUpload.outOfOrderError(piece.offset, expected: 0)
        }
        upload.lastUse = transactionContext.nowMicros
        do {
            try upload.add([UInt8](piece.bytes), at: piece.offset)
        } catch {
            if piece.offset == 0 { self.upload = nil }
            throw error
        }
        return upload.receivedBytes == upload.size
    }

    /// Replaces the database with the received file, checks it and migrates it. The open transaction must be
    /// a bulk transaction that has run no statement.
    package func replaceWithUpload(migrations: [SQL]) throws(DatabaseError) {
        guard let upload, upload.receivedBytes == upload.size else {
            throw DatabaseError(.value, "no complete file has been received")
        }
        self.upload = nil
        let pageCount = UInt32(upload.size / PageDelta.pageBytes)
        try loadedPages().replace(with: PageSpool(upload.file, pageCount: pageCount))
        do throws(DatabaseError) {
            let problem = try first(String.self, "PRAGMA quick_check(1)") ?? "ok"
            guard problem == "ok" else {
                throw DatabaseError(.damaged, "the database file is corrupt: \(problem)")
            }
            try migrateImported(migrations)
            // Other tools write files without enforcing foreign keys.
            try withConnection { (connection, _) throws(DatabaseError) in try connection.checkForeignKeys() }
        } catch {
            rejectedUpload = (upload.version, error)
            throw error
        }
    }

    private func migrateImported(_ migrations: [SQL]) throws(DatabaseError) {
        let version = try first(Int.self, "PRAGMA user_version") ?? 0
        do {
            try migrate(migrations)
        } catch {
            var failure = error
            failure.message += """
                 (the file's PRAGMA user_version is \(version); it must be the number of migrations that the \
                file already contains)
                """
            throw error.reason == .statement || error.reason == .refused ? failure : error
        }
    }
}
