import ActorDatabase
import Apus
import ApusIdentifiers
import ClientProtocol
import Logging
import WorkflowCore

/// Brings an actor's database up to date with its code. If that fails, the actor runs no code until
/// it is released or activated again.
struct DatabaseMigrator {
    let actor: LiveActor

    /// Runs the migrations in the turn that creates the actor. Called in that turn, so it leaves the shard
    /// alone.
    func migrateNewActor() throws(ActorError) {
        do { try actor.database.migrate(actor.kind.migrations) } catch {
            actor.shard.logger.error("\(actor.address): the database migration failed: \(error)")
            throw .databaseUnreadable
        }
    }

    /// Wakes an actor that has just been loaded, once its database is ready or has failed.
    func wakeWhenMigrated(isInterrupted: Bool) {
        guard !actor.isParked else { return actor.wake() }
        run(isInterrupted: isInterrupted) { failure in
            if failure == nil { actor.shard.counters.wakes += 1 }
            actor.wake()
        }
    }

    /// - Parameters:
    ///   - isInterrupted: whether the stored database has a `StagingMarker`.
    ///   - isRetry: whether the actor is in memory, so that the state store may lag behind its database.
    ///   - done: called at once, or later if the change spans many records. It gets the reason for a failure.
    func run(isInterrupted: Bool, isRetry: Bool = false, done: @escaping (_ failure: ActorError?) -> Void) {
        guard !isInterrupted else {
            return StagingDriver(for: actor) { failure in
                if let failure { done(fail(failure)) } else { run(isInterrupted: false, done: done) }
            }.recover()
        }
        let (database, migrations) = (actor.database, actor.kind.migrations)
        do {
            guard !migrations.isEmpty, try isRetry || !database.isMigrated(migrations.count) else {
                return done(succeed())
            }
            let threshold = actor.stagingThreshold
            let (staged, turn) = try actor.performDatabaseTurn(.hook("the migrations")) {
                let (_, staged) = try database.bulk(.migration, stagingOver: threshold) {
                    (database) throws(DatabaseError) in try database.migrate(migrations)
                }
                return (staged, TurnEffects())
            }
            guard let staged else {
                actor.commit.add(turn.operations)
                return done(succeed())
            }
            write(staged, done: done)
        } catch { done(fail(error)) }
    }

    private func write(_ change: StagedChange, done: @escaping (_ failure: ActorError?) -> Void) {
        actor.shard.logger.info("storing a large migration of \(actor.address)")
        var writeFailure: (any Error)?
        let driver = StagingDriver(for: actor) { failure in
            done((writeFailure ?? failure).map(fail) ?? succeed())
        }
        driver.write(change) { result in
            do { try actor.append(try result.get(), of: actor.id, wake: actor.commit.wake) } catch {
                writeFailure = error
            }
        }
    }

    private func succeed() -> ActorError? {
        actor.shard.unreadable[actor.timerKey] = nil
        return nil
    }

    private func fail(_ error: any Error) -> ActorError {
        let pending = error as? ActorError
        let reason = "the database migration failed: \(pending?.message ?? "\(error)")"
        // A migration that was cancelled at the end of the epoch says nothing about the next attempt.
        if actor.phase != .lost, actor.shard.unreadable[actor.timerKey]?.reason != reason {
            actor.shard.logger.error("\(actor.address): \(reason)")
            actor.shard.unreadable[actor.timerKey] = Parking(
                cause: .byHand, reason: reason, since: actor.now.rawValue)
        }
        actor.awaitUpgrade(after: error)
        let refusal = pending.flatMap { $0.isUpgradePending ? $0 : nil } ?? .databaseUnreadable
        actor.instance = ParkedInstance(state: actor.instance.encodedState, refusal: refusal)
        actor.refusal = refusal
        return refusal
    }
}

extension ActorError {
    var isUpgradePending: Bool { group == "cluster" && code == "upgrade_pending" }
}
