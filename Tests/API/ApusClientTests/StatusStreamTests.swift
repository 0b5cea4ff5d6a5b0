import ApusClient
import ApusTransport
import Synchronization
import Testing

@Suite("The stream of connection statuses") struct StatusStreamTests {
    /// Runs jobs on request. It reads the status when a job arrives, which traps under the connection's lock.
    private final class ProbingExecutor: TaskExecutor {
        let connection: ApusConnection
        let probedStatuses = Mutex<[ConnectionStatus]>([])
        private let jobs = Mutex<[UnownedJob]>([])

        init(_ connection: ApusConnection) { self.connection = connection }

        func enqueue(_ job: consuming ExecutorJob) {
            let job = UnownedJob(job)
            let status = connection.status
            probedStatuses.withLock { $0.append(status) }
            jobs.withLock { $0.append(job) }
        }

        func runUntilIdle() {
            while let job = jobs.withLock({ $0.popLast() }) {
                job.runSynchronously(on: asUnownedTaskExecutor())
            }
        }
    }

    /// Resuming a reader under the lock deadlocks with a cancellation of that reader.
    @Test("A reader is resumed outside the connection's lock")
    func readerResumesOutsideLock() async {
        let connection = ApusConnection(host: "127.0.0.1", port: 1)
        let executor = ProbingExecutor(connection)
        let reader = Task.detached(executorPreference: executor) {
            await connection.statuses.reduce([]) { $0 + [$1] }
        }
        executor.runUntilIdle()
        await connection.close()
        #expect(executor.probedStatuses.withLock { $0.last } == .closed)
        executor.runUntilIdle()
        #expect(await reader.value == [.idle, .closed])
    }

    @Test("Readers from before and after the close receive their statuses in order, and then end")
    func streamsEndAfterClose() async {
        let connection = ApusConnection(host: "127.0.0.1", port: 1)
        let early = connection.statuses
        await connection.close()
        #expect(await early.reduce([]) { $0 + [$1] } == [.idle, .closed])
        #expect(await connection.statuses.reduce([]) { $0 + [$1] } == [.closed])
    }
}
