import ActorDatabase
import ApusIdentifiers
import ByteCoding
import Logging

/// Writes a database change that spans many records (see `StagingMarker`), at the pace of the state store.
///
/// The actor stays in a turn until the driver is done, but no thread is held. If the epoch ends or the node
/// stops, the driver simply stops: the next activation finds the marker and cleans up.
final class StagingDriver {
    /// The driver writes one batch while the state store applies the previous one.
    private static let recordsPerBatch = 4

    private let actor: LiveActor
    private let pagesPerRecord: Int
    private let done: (_ failure: (any Error)?) -> Void

    /// - Parameter done: called when the turn has ended. After a failure the database must not be used until
    ///   another driver has recovered it.
    init(for actor: LiveActor, done: @escaping (_ failure: (any Error)?) -> Void) {
        self.actor = actor
        self.done = done
        pagesPerRecord = actor.shard.settings.stagedPagesPerRecord
        actor.beginTurnWithoutThread(.hook("a large database change"))
    }

    /// - Parameter commit: must put the operations into one record, or handle the error that left the
    ///   database unchanged.
    func write(_ change: StagedChange, commit: @escaping (Result<[TurnOperation], any Error>) -> Void) {
        let next = { [pagesPerRecord] in try change.nextRecord(pagesMax: pagesPerRecord) }
        writeRecords(from: next) { [self] failure in
            commit(failure.map { .failure($0) } ?? .success(change.commit()))
            recover()
        }
    }

    /// Completes a committed change, or removes an uncommitted one.
    func recover() {
        whenApplied(actor.lastPosition) { [self] in
            do {
                guard let marker = try actor.pages.stagingMarker() else { return finish(nil) }
                var cleanup = StagingCleanup(marker)
                let (pages, pagesPerRecord) = (actor.pages, pagesPerRecord)
                let next = { try cleanup.nextRecord(pagesMax: pagesPerRecord, read: pages.items) }
                writeRecords(from: next) { [self] failure in
                    whenApplied(actor.lastPosition) { [self] in finish(failure) }
                }
            } catch { finish(error) }
        }
    }

    private func finish(_ failure: (any Error)?) {
        if let failure {
            actor.shard.logger.error("cannot finish a database change of \(actor.address): \(failure)")
        }
        actor.database.reload()
        actor.touch()
        actor.endTurnWithoutThread { done(failure) }
    }

    private func writeRecords(
        from next: @escaping () throws -> [TurnOperation]?, then: @escaping ((any Error)?) -> Void
    ) {
        let previousBatch = actor.lastPosition
        for _ in 0..<Self.recordsPerBatch {
            do {
                guard let operations = try next() else { return then(nil) }
                try actor.append(operations, of: actor.id, wake: actor.commit.wake)
            } catch { return then(error) }
        }
        actor.whenCommitted { [self] in
            whenApplied(previousBatch) { [self] in writeRecords(from: next, then: then) }
        }
    }

    /// Continues in a later round of the shard, once the state store has applied the position.
    private func whenApplied(_ position: LogPosition, _ body: @escaping () -> Void) {
        let shard = actor.shard
        // Used on the shard only, like the actor.
        nonisolated(unsafe) let (driver, body) = (self, body)
        shard.executor.postToNextRound {
            let actor = driver.actor
            guard actor.phase != .lost, shard.live[actor.address] === actor, !shard.isStopping else { return }
            guard shard.store.appliedPosition(of: actor.partition) < position else { return body() }
            actor.log.awaitingApply.append { driver.whenApplied(position, body) }
            actor.whenCommitted { shard.appliedWanted.insert(actor.partition) }
        }
    }
}
