import ApusBase
import ApusStorage
import Logging

/// Writes a database change that spans many records (see `StagingMarker`), no faster than the state store
/// applies them.
///
/// The actor stays in a turn until the driver finishes, but no thread is blocked. If the epoch ends or the
/// node stops first, the next activation finds the marker and cleans up.
final class StagingDriver {
    /// The number of records in a batch. One batch is written while the state store applies the previous
    /// batch.
    private static let recordsPerBatch = 4

    private let database: DatabasePart
    private let host: any DatabaseHost
    private let pagesPerRecord: Int
    private let completion: (_ failure: (any Error)?) -> Void

    /// Creates a driver and begins a turn, which blocks the actor's other work.
    /// - Parameter done: Called when the turn has ended. After a failure, do not use the database until
    ///   another driver has run `recover`.
    init(
        _ database: DatabasePart, _ host: any DatabaseHost, done: @escaping (_ failure: (any Error)?) -> Void
    ) {
        self.database = database
        self.host = host
        self.completion = done
        pagesPerRecord = host.settings.stagedPagesPerRecord
        host.beginTurnWithoutThread(.hook("a large database change"))
    }

    /// Stages a change in several records, and then commits it.
    /// - Parameter commit: receives the final operations, which it must write as one record, or an error, in
    ///   which case the database is unchanged.
    func write(_ change: StagedChange, commit: @escaping (Result<[TurnOperation], any Error>) -> Void) {
        let next = { [pagesPerRecord] in try change.nextRecord(pagesMax: pagesPerRecord) }
        writeRecords(from: next) { [self] failure in
            commit(failure.map { .failure($0) } ?? .success(change.commitOperations()))
            recover()
        }
    }

    /// Recovers from an interrupted multi-record database change: completes the change if it was committed,
    /// and removes it otherwise.
    func recover() {
        host.whenApplied(host.lastPosition) { [self] in
            do {
                guard let marker = try database.pages.stagingMarker() else { return finish(nil) }
                var cleanup = StagingCleanup(marker)
                let pages = database.pages
                let pagesPerRecord = pagesPerRecord
                let next = { try cleanup.nextRecord(pagesMax: pagesPerRecord, read: pages.items) }
                writeRecords(from: next) { [self] failure in
                    host.whenApplied(host.lastPosition) { [self] in finish(failure) }
                }
            } catch { finish(error) }
        }
    }

    private func finish(_ failure: (any Error)?) {
        if let failure {
            host.logger.error("cannot finish a database change of \(host.address): \(failure)")
        }
        database.connection.reload()
        host.touch()
        host.endTurnWithoutThread { completion(failure) }
    }

    private func writeRecords(
        from next: @escaping () throws -> [TurnOperation]?, then: @escaping ((any Error)?) -> Void
    ) {
        let previousBatch = host.lastPosition
        for _ in 0..<Self.recordsPerBatch {
            do {
                guard let operations = try next() else { return then(nil) }
                try host.append(operations)
            } catch { return then(error) }
        }
        host.whenCommitted { [self] in
            host.whenApplied(previousBatch) { [self] in writeRecords(from: next, then: then) }
        }
    }
}
