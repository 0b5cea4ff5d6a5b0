import ApusBase
import Foundation
import Synchronization

/// Finds damage, takes the state store out of service, and returns it to service if the damage has passed.
extension StateStore {
    /// Takes the state store out of service until it is replaced or the node restarts.
    func markDamaged(_ detail: String) {
        contents.withLock { contents in
            _ = isolate(damage(detail), &contents)
            contents.mayRecover = false
        }
    }

    /// Takes the state store out of service if `error` reports damage, and returns the error for the caller.
    func isolate(_ error: StoreError, _ contents: inout Contents) -> StoreError {
        guard case .damaged(_, let detail) = error, !CachedReads.hasMissed else { return error }
        sharedUsage.damage.add(partition, reason: detail)
        assessDamage(&contents)
        closeAfterFailure(&contents)
        return .partitionDamaged(partition, detail: detail)
    }

    /// Decides whether the damage may pass, and stores its marker.
    private func assessDamage(_ contents: inout Contents) {
        let isTorn: Bool = contents.file?.isPartlyCheckpointed == true
        // A recovery repeats the opening and all reads, but would not notice wrong contents in valid pages.
        let isRetested: Bool = contents.file?.hasFailedRead ?? true
        contents.mayRecover = isRetested && !isTorn
        let marker: DamageMarker = isTorn ? .torn : .damaged
        guard !marker.exists(in: directory) else { return }
        // The write may fail, because the disk is faulty or the directory is missing.
        try? StoreFile.replace(marker.path(in: directory), with: [])
    }

    private func closeAfterFailure(_ contents: inout Contents) {
        if let failure = contents.file?.checkpointFailure, failure != .damagedLog {
            contents.needsWholeLog = true
        }
        closeAndSaveLedger(&contents)
    }

    /// Preserves the ledger for the next start and for salvage. Both work without it, so errors are ignored.
    func closeAndSaveLedger(_ contents: inout Contents) {
        release(&contents)
        try? contents.ledger.save(beside: path)
    }

    func damage(_ detail: String) -> StoreError { .damaged(what: errorSubject, detail: detail) }

    /// Throws if the file is missing or empty. SQLite would delete the write-ahead log of an empty file.
    func requireFile() throws(StoreError) {
        var status = stat()
        let isLost: Bool = stat(path, &status) == 0 ? status.st_size == 0 : errno == ENOENT
        if isLost { throw damage("its file is missing or empty") }
    }

    /// Verifies some pages, and returns the file's number of pages, or 0 if it cannot be read now.
    func scan(_ pages: Range<Int>) throws(StoreError) -> Int {
        try access { (contents) throws(StoreError) in
            guard contents.isPresent, !contents.isFrozen else { return 0 }
            try requireFile()
            try closeIfFileIsLost(&contents)
            let wasClosed: Bool = contents.file == nil
            let wasLocked: Bool = contents.lock != nil
            defer {
                if wasClosed, contents.file?.checkpointFailure == nil {
                    close(&contents, staysLocked: wasLocked)
                }
            }
            if pages.lowerBound == 0 {
                // Reopen an idle file to verify its write-ahead log. Checkpoints verify that of a busy one.
                let position: LogPosition? = contents.file?.appliedEnd.position
                if position == contents.scannedPosition { closeAndSaveLedger(&contents) }
                contents.scannedPosition = position
            }
            do throws(StoreError) {
                return try ensureOpen(&contents)?.verifyPages(pages) ?? 0
            } catch {
                if error.isTransient { return 0 }
                guard let file = contents.file else { throw error }
                try file.checkpoint()
                return try file.verifyPages(pages)
            }
        }
    }

    /// Saves the changes in a deleted write-ahead log, which is still readable while it is open (D106). The
    /// next access reopens the file, and detects any loss.
    private func closeIfFileIsLost(_ contents: inout Contents) throws(StoreError) {
        guard let file = contents.file, contents.openFiles?.firstLostPath() != nil else { return }
        _ = try checkpointAndSync(file, &contents)
        close(&contents)
    }

    // MARK: Recovery

    /// Opens the file again, and checks that its write-ahead log belongs to it.
    func reopen(_ contents: inout Contents) throws(StoreError) -> StateFile? {
        close(&contents)
        if try StoreFile.isPresent(DamageMarker.torn.path(in: directory)) {
            throw damage(DamageMarker.tornDetail)
        }
        // SQLite ends the log at its first damaged frame. The journal has the records of the later frames.
        if !contents.needsWholeLog { contents.closedPosition = .zero }
        let checkpointed: LogPosition? = StateFile.checkpointedPosition(at: path)
        let file: StateFile? = try ensureOpen(&contents)
        try file?.verifyLog(continues: checkpointed)
        if file?.hasChecksums == true, checkpointed != .zero, contents.ledger.isEmpty {
            sharedUsage.damage.recordMissingLedger(of: partition)
        }
        return file
    }

    var mayRecover: Bool { contents.withLock { $0.mayRecover } }
    var isUnknownToJournal: Bool { contents.withLock { $0.isUnknownToJournal } }

    /// Reopens a damaged state store, and checkpoints it if it still reaches `applied`. Otherwise the
    /// log's later frames must stay until the journal has supplied their records.
    func beginRecovery(applied: LogPosition) throws(StoreError) {
        try accessDamaged { (contents) throws(StoreError) in
            guard let file = try reopen(&contents) else { throw .closed }
            contents.counts = nil
            guard file.appliedEnd.position >= applied else { return }
            try file.checkpoint(emptying: true)
            contents.needsWholeLog = false
        }
    }

    /// Runs `body` on the file of a damaged state store, after `beginRecovery`.
    func withRecoveringFile<Result: Sendable>(
        _ body: (StateFile) throws(StoreError) -> Result
    ) throws(StoreError) -> Result {
        try accessDamaged { (contents) throws(StoreError) in
            guard let file = try ensureOpen(&contents) else { throw .closed }
            return try body(file)
        }
    }

    /// Syncs the state store, calls `willServe`, and returns the store to service.
    func finishRecovery(willServe: () -> Void) throws(StoreError) {
        try accessDamaged { (contents) throws(StoreError) in
            guard let file = try ensureOpen(&contents) else { throw .closed }
            _ = try checkpointAndSync(file, &contents)
            try DamageMarker.removeAll(in: directory)
            contents.needsWholeLog = false
            willServe()
            sharedUsage.damage.recordRecovery(of: partition, at: file.appliedEnd)
        }
    }

    /// Runs `body` under the lock, and closes the file after any error.
    private func accessDamaged<Result: Sendable>(
        _ body: (inout Contents) throws(StoreError) -> Result
    ) throws(StoreError) -> Result {
        try contents.withDiskLock { (contents) throws(StoreError) in
            do throws(StoreError) { return try body(&contents) } catch {
                if case .damaged = error { assessDamage(&contents) }
                closeAfterFailure(&contents)
                throw error
            }
        }
    }

    // MARK: Differences between replicas

    var differenceMarkerPath: String { directory + "/" + OldCopies.disputeMarker }

    /// Records whether the contents differ from those of another replica.
    func setDiffers(_ differs: Bool) throws(StoreError) {
        try contents.withDiskLock { (contents) throws(StoreError) in
            guard contents.isPresent, !contents.isShutDown else { return }
            sharedUsage.damage.setDiffers(differs, partition)
            if differs {
                try StoreFile.replace(differenceMarkerPath, with: [])
            } else {
                try StoreFile.remove(differenceMarkerPath)
            }
        }
    }
}
