import Apus
import ByteCoding
import ClientProtocol
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Parks and releases an actor at the command of a person.
extension LiveActor {
    /// What is told of an actor that a person parks.
    static func parking(by steering: Steering, at time: Timestamp) -> Parking {
        Parking(cause: .byHand, reason: steering.describe("parked"), since: time.rawValue)
    }

    /// The command is done, or there was nothing to do: the actor is what it was, and leaves memory.
    func leaveHeld() {
        lifecycle.unblockCode()
        lifecycle.leave()
        log.actors.unload(self)
    }

    func park(_ steering: Steering, _ request: ShardRequest) {
        if let parking = run.record.parking {
            return answer(request, "the actor is already \(parking.statusName): \(parking.reason)")
        }
        let parking = Self.parking(by: steering, at: now)
        let (memory, tell) = note(steering, request, parking.reason)
        guard lifecycle.isCommandOnly else { return park(parking, memory, tell) }
        lifecycle.outlastCommand()
        run.park(parking)
        record(memory, tell)
    }

    func release(_ steering: Steering, _ request: ShardRequest) throws {
        guard run.record.parking != nil else {
            if unreadable == .databaseUnreadable { return try retryMigration(steering, request) }
            if let unreadable { throw unreadable }
            return answer(request, "the actor is not parked")
        }
        try refuseIfHalfRestored()
        let (memory, tell) = note(steering, request, "the actor was released")
        leaveReleased(memory, tell)
    }

    /// Releases the actor if its migrations succeed now.
    private func retryMigration(_ steering: Steering, _ request: ShardRequest) throws {
        let isInterrupted = try pages.stagingMarker() != nil
        if lifecycle.isCommandOnly {
            // It stays in memory while the migration runs, like an actor whose migration has just failed.
            lifecycle.blockCode(.databaseUnreadable)
            lifecycle.outlastCommand()
        }
        migrate(isInterrupted: isInterrupted, isRetry: true) { [self] failure in
            if let failure {
                let error = ActorError(failure.code, parking?.reason ?? failure.message, group: failure.group)
                return shard.answerRead(request, with: .failure(error))
            }
            let (memory, tell) = note(
                steering, request, "the migrations succeeded and the actor was released")
            leaveReleased(memory, tell)
        }
    }

    /// Ends the parking. The actor leaves memory without its code, and comes back with it.
    func leaveReleased(_ operations: [TurnOperation], _ tell: @escaping () -> Void) {
        run.unpark()
        lifecycle.unblockCode()
        log.actors.stalled.remove(id)
        record(operations, tell)
        lifecycle.leave(lifecycle.isCommandOnly ? nil : .release)
        lifecycle.outlastCommand()
        whenCommitted { [self] in log.actors.unload(self) }
    }
}
