import ApusBase
import CApusVFS
import Foundation
import Synchronization

/// Runs a read-only script on its own thread and connection.
///
/// SQLite cannot interrupt a single function call, such as `instr` on large values. When a read times out, it
/// loses access to the pages and finishes in the background, and the actor continues.
///
/// `@unchecked Sendable`: `lock` protects all mutable state that is not atomic.
final class IsolatedRead: PageSource, @unchecked Sendable {
    /// The maximum number of concurrent reads in the process, including timed-out reads that are still
    /// running.
    private static let threadsMax = 4
    private static let threadSlots = DispatchSemaphore(value: threadsMax)
    /// The extra time to wait after the timeout, so that an interruptible statement can report its own
    /// timeout error.
    private static let gracePeriod: Duration = .milliseconds(500)

    private let actor: ActorRow?
    private let lock = NSLock()
    private let finishSignal = DispatchSemaphore(value: 0)
    private var pages: CapturedPages?
    private var threadID: Int64?
    /// How long the worker has waited for stored pages, which extends its deadline (D232).
    private let readMicros: Atomic<UInt64> = Atomic(0)
    private var outcome: Result<DatabaseDocuments.Result, DatabaseError>?

    init(of pages: CapturedPages, about actor: ActorRow? = nil) {
        self.pages = pages
        self.actor = actor
    }

    func run(
        _ sql: SQL, limits: DatabaseLimits, at moment: TransactionContext
    ) throws(DatabaseError) -> DatabaseDocuments.Result {
        // Without a timeout, as in simulations, run on the calling thread.
        guard let time = limits.statementTimeout else { return try read(sql, limits, moment).get() }
        guard Self.threadSlots.wait(timeout: .now() + .seconds(10)) == .success else {
            throw DatabaseError(
                .unavailable, "the node is already running \(Self.threadsMax) slow queries; try again later")
        }
        let worker = Thread { [self] in
            let isAwaited: Bool = lock.withLock {
                if pages != nil { threadID = apus_thread_identifier() }
                return pages != nil
            }
            guard isAwaited else { return }
            let result = read(sql, limits, moment)
            lock.withLock {
                outcome = result
                threadID = nil
            }
            finishSignal.signal()
            Self.threadSlots.signal()
        }
        worker.name = "apus-sql-read"
        worker.stackSize = 8 << 20
        worker.start()
        waitForWorker(until: RunningClock.shared.deadline(after: time + Self.gracePeriod))
        let (result, isRunning) = lock.withLock {
            pages = nil
            if let threadID { apus_thread_lower_priority(threadID) }
            return (outcome, threadID != nil)
        }
        // Foundation does not report that it could not start a thread.
        guard result != nil || isRunning else {
            Self.threadSlots.signal()
            throw DatabaseError(.unavailable, "the node cannot start a thread for the query; try again later")
        }
        guard let result else {
            throw DatabaseError(.limit, "the statement timed out after \(time)", statement: sql.text)
        }
        return try result.get()
    }

    /// Waits with the caller's `ReadClock` running, because the watchdog cannot see the worker's clock. The
    /// deadline bounds the time that the worker spends computing.
    private func waitForWorker(until deadline: UInt64) {
        apus_read_clock_start()
        defer { apus_read_clock_stop() }
        var earlierMicros: UInt64 = 0
        while finishSignal.wait(timeout: .now() + 0.05) == .timedOut {
            let isReading: Bool = !lock.try()
            if !isReading { lock.unlock() }
            let micros: UInt64 = readMicros.load(ordering: .relaxed)
            if isReading, micros == earlierMicros { continue }
            if !isReading, RunningClock.shared.hasReached(deadline + micros) { return }
            // Begin a new wait, so that the health check does not take many reads for one stalled read.
            earlierMicros = micros
            apus_read_clock_stop()
            apus_read_clock_start()
        }
    }

    private func read(
        _ sql: SQL, _ limits: DatabaseLimits, _ moment: TransactionContext
    ) -> Result<DatabaseDocuments.Result, DatabaseError> {
        let database = ActorDatabase(source: self, limits: limits)
        defer { database.close() }
        database.begin(.read, at: moment)
        return Result { () throws(DatabaseError) in try database.runScript(sql, about: actor) }
    }

    func pageCount() throws -> UInt32 { try withPages { $0.pageCount } }

    func readPage(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws -> Bool {
        try withPages { try $0.read(page, into: bytes) }
        return true
    }

    private func withPages<Value>(_ body: (CapturedPages) throws -> Value) throws -> Value {
        try lock.withLock {
            guard let pages else { throw DatabaseError(.ended, "the query was abandoned") }
            defer { readMicros.store(ReadClock.current.micros, ordering: .relaxed) }
            return try body(pages)
        }
    }
}
