import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import PartitionStore
import ScheduleCore
import TimeAndChance
import WorkflowCore

/// Actions that come by themselves (A50).
extension LiveActor {
    /// A schedule's input may be as long as a message.
    static let scheduleBytesMax = 64 << 10

    // MARK: What turns say

    /// Fails if one of the schedules that a turn sets cannot be had.
    func check(_ changes: [ScheduleChange]) throws(ActorError) {
        guard !changes.isEmpty else { return }
        var names: Set<[UInt8]> = []
        for case .set(let schedule) in changes {
            guard schedule.input.count <= Self.scheduleBytesMax else {
                throw .tooLarge("the input of a scheduled action", limit: Self.scheduleBytesMax)
            }
            do { try schedules.check(schedule, besides: names) } catch {
                throw ActorError(
                    "too_many", "an actor can have at most \(ScheduleBook.schedulesMax) schedules",
                    group: "schedule", metadata: ["limit": String(ScheduleBook.schedulesMax)])
            }
            try ScheduleReview.admit(schedule, to: self)
            names.insert(Array(schedule.name.utf8))
        }
    }

    /// Takes over what was checked.
    func take(_ changes: [ScheduleChange]) -> [TurnOperation] {
        changes.flatMap { change in
            switch change {
            case .set(let schedule): schedules.set(schedule)
            case .cancel(let name): schedules.cancel(name)
            }
        }.map(TurnOperation.init)
    }

    // MARK: Firing

    /// Whether actions may come by themselves now.
    private var firesSchedules: Bool {
        // Of a run that ends processes nothing begins without being asked for.
        !isParked && !shard.isStopping && !shard.holdsSteps && !log.holdsSteps
            && !(run.record.status == .stalled && run.wake(after: commit.wake) == .never)
    }

    /// When the next action comes by itself while the actor is in memory.
    var scheduleTimer: Timestamp? { schedules.isEmpty || !firesSchedules ? nil : schedules.timer }

    /// Performs one action that is due. Others have their turn before the next one.
    func fireSchedule(_ time: Timestamp) {
        guard !schedules.isEmpty, firesSchedules, let due = schedules.next(at: time) else { return }
        touch()
        switch due {
        case .pass(let changes): record(changes.map(TurnOperation.init)) {}
        case .fire(let firing, let changes):
            shard.counters.firings += 1
            if asyncActions.contains(firing.action) {
                begin(firing, changes.map(TurnOperation.init))
            } else {
                perform(firing, changes.map(TurnOperation.init))
            }
        }
    }

    /// One record has what the action does, that it came, and when it comes next. What the action says of its
    /// own schedule stands behind that.
    private func perform(_ firing: Firing, _ advance: [TurnOperation]) {
        do {
            var output: [UInt8] = []
            var (_, turn) = try performTurn(.action(firing.action)) {
                let (value, effects) = try instance.perform(
                    firing.action, input: firing.input, now: now, scheduledAt: firing.due)
                output = value
                return ((), effects ?? TurnEffects())
            }
            turn.operations = advance + turn.operations
            record(turn, also: end(firing, .completed(output: output))) {}
        } catch {
            record(advance + end(firing, .failed(failure(error, of: firing)))) {}
        }
    }

    private func failure(_ error: any Error, of firing: Firing) -> String {
        let failure = failureRecord(of: error)
        shard.logger.error(
            """
            action "\(firing.action)" of \(address), started by schedule "\(firing.schedule)", failed: \
            \(failure.type): \(failure.message)
            """)
        return "\(failure.type): \(failure.message)"
    }

    private func end(_ firing: Firing, _ outcome: Firing.Outcome) -> [TurnOperation] {
        schedules.end(firing, outcome, at: now).map(TurnOperation.init)
    }

    /// An asynchronous action takes its time, so it is recorded that it has begun. It then is a request of
    /// the actor to itself: begun again after a crash, it goes on behind its turns (A13).
    private func begin(_ firing: Firing, _ advance: [TurnOperation]) {
        let started = schedules.started(firing).map(TurnOperation.init)
        let request = ActorRequest(
            target: address, operation: .action(firing.action, input: Payload(firing.input)),
            identity: .key("\0firing \(id.rawValue) \(firing.number)"))
        let executor = shard.executor
        // No client has this token, so nobody abandons it.
        let work = ShardRequest(
            token: RequestToken(rawValue: 0), request: request, partition: partition, deadline: nil
        ) { [self] result in
            executor.perform { self.whenFree { self.ended(firing, result) } }
        }
        work.scheduledAt = firing.due
        work.begin(in: log)
        record(advance + started) { [self] in
            whenFree { if self.phase == .awake { self.perform(work) } else { work.abandon() } }
        }
    }

    private func ended(_ firing: Firing, _ result: Result<ActorReply, ActorError>) {
        guard phase == .awake, !shard.isStopping else { return schedules.interrupt(firing) }
        switch result {
        case .success(.output(let output)):
            record(end(firing, .completed(output: output.bytes))) {}
        case .failure(let error) where error == .moved || error == .stopping:
            schedules.interrupt(firing)
        case .failure(let error):
            record(end(firing, .failed("\(error.group).\(error.code): \(error.message)"))) {}
        case .success: record(end(firing, .failed("the action returned no output"))) {}
        }
        arm()
    }

    // MARK: People

    func unschedule(_ steering: Steering, _ name: String, _ request: ShardRequest) {
        let operations = schedules.cancel(name).map(TurnOperation.init)
        guard !operations.isEmpty else { return answer(request, "schedule \"\(name)\" does not exist") }
        let (memory, tell) = note(steering, request, "schedule \"\(name)\" was cancelled")
        record(operations + memory, tell)
        arm()
    }
}

extension TurnOperation {
    init(_ change: ScheduleBook.Change) {
        switch change {
        case .put(let id, let value): self = .put(.schedule, id: id, value)
        case .delete(let id): self = .delete(.schedule, id: id)
        }
    }
}

extension HostStore {
    /// The schedules of an actor that is not in memory.
    func schedules(of actor: ActorID, in partition: PartitionID) throws -> ScheduleBook {
        var book = ScheduleBook()
        for item in try items(of: actor, in: partition, space: .schedule) {
            try book.restore(id: item.id, value: item.body)
        }
        return book
    }
}
