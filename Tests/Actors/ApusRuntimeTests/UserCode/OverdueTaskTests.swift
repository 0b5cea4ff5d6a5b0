import ApusStorage
import TestSupport
import Testing

@testable import ApusExecutor
@testable import ApusRuntime

@Suite("Tasks that outlast their cancellation")
struct OverdueTaskTests {
    private final class Code: UserCode {
        var blamedActor: any UserCode { self }
        func enqueue(_ job: consuming ExecutorJob) {}
        func describe(isTurn: Bool) -> String { "the step" }
        func blockingTimeLimit(isTurn: Bool) -> Duration? { nil }
        func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) {}
    }

    private let tasks: OverdueTasks = OverdueTasks()
    private let executor: ShardExecutor = ShardExecutor()
    private let culprit: Code = Code()
    private let victim: Code = Code()

    private func suspendedTask() -> Task<Void, Never> { Task { try? await Task.sleep(for: .seconds(3_600)) } }

    @Test("A task counts only after a trap inside a Swift actor, and after the confirmation time")
    func taskCountsOnlyAfterTrap() {
        let task = suspendedTask()
        defer { task.cancel() }
        tasks.noteTrap(in: culprit, holdsSwiftActor: false, on: executor)
        tasks.watch(task, of: victim, on: executor)
        #expect(tasks.takeUnfinished(on: executor, now: .max) == [])

        tasks.noteTrap(in: culprit, holdsSwiftActor: true, on: executor)
        let before = executor.runningClock.micros
        tasks.watch(task, of: victim, on: executor)
        #expect(tasks.takeUnfinished(on: executor, now: before) == [])
        #expect(tasks.takeUnfinished(on: ShardExecutor(), now: .max) == [])
        #expect(tasks.takeUnfinished(on: executor, now: .max) == [ObjectIdentifier(victim)])
    }

    @Test("A task that traps after its timeout does not count")
    func trappedTaskDoesNotCount() {
        let task = suspendedTask()
        defer { task.cancel() }
        tasks.noteTrap(in: culprit, holdsSwiftActor: true, on: executor)
        tasks.watch(task, of: victim, on: executor)
        tasks.noteTrap(in: victim, holdsSwiftActor: false, on: executor)
        #expect(tasks.takeUnfinished(on: executor, now: .max) == [])
    }

    @Test("A task that ends is forgotten")
    func finishedTaskIsForgotten() async {
        let task = suspendedTask()
        tasks.noteTrap(in: culprit, holdsSwiftActor: true, on: executor)
        tasks.watch(task, of: victim, on: executor)
        #expect(tasks.watchedCount == 1)
        task.cancel()
        #expect(await eventually { tasks.watchedCount == 0 })
    }

    @Test("Only a trap inside a Swift actor is a cause")
    func onlyTrapInSwiftActorIsCause() {
        tasks.noteTrap(in: victim, holdsSwiftActor: false, on: executor)
        tasks.noteTrap(in: culprit, holdsSwiftActor: true, on: executor)
        #expect(tasks.takeCauses().map { ObjectIdentifier($0.actor) } == [ObjectIdentifier(culprit)])
    }
}
