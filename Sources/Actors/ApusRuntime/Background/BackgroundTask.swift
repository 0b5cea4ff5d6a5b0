import ApusBase

/// A position in a scan of a partition's state store. It advances on a reader, and fills the page cache.
protocol ScanCursor: Sendable {
    associatedtype Item: Sendable

    var isFinished: Bool { get }
    /// Adds the next items to `page`. Before it throws, the cursor must skip the unreadable data or finish.
    mutating func readPage(into page: inout [Item]) throws
}

/// How a background task uses an actor.
enum ActorAccess {
    /// The task may load the actor, so its data must be in the page cache.
    case loads(ActorID)
    /// The task may change the actor, which must be neither in a turn nor on its way out of memory.
    case changes(ActorID)
}

/// Work on the stored actors of one partition. A task states what to read and what to do with each item, and
/// `Walker` does the rest. All members are used on the shard.
protocol BackgroundTask: AnyObject, SendableMetatype {
    associatedtype Cursor: ScanCursor

    /// Completes the phrase "cannot … partition 3".
    static var purpose: String { get }
    /// The readers of a cursor that runs user code, which must not delay other tasks.
    var ownReaders: ReaderQuota? { get }
    /// When a complete scan is next due, in microseconds since 1970.
    var nextScan: UInt64? { get set }
    /// When `begin` must be called. The default is `nextScan`.
    var dueTime: UInt64? { get }

    /// Advances or clears `nextScan`, and returns the start of the work that is due, if there is any.
    func begin() throws -> Cursor?
    /// Returns the actor for which the visit of an item must wait.
    func access(for item: Cursor.Item) -> ActorAccess?
    /// Handles an item, which may be outdated. Each call is a separate job, so it may run user code.
    func visit(_ item: Cursor.Item) throws
    /// Called when the state store has applied the changes of a page.
    func finish(_ page: [Cursor.Item], rest: inout Cursor)
}

extension BackgroundTask {
    var ownReaders: ReaderQuota? { nil }
    var dueTime: UInt64? { nextScan }
    func access(for item: Cursor.Item) -> ActorAccess? { nil }
    func finish(_ page: [Cursor.Item], rest: inout Cursor) {}

    func scheduleScan(by time: UInt64) { nextScan = min(nextScan ?? time, time) }
}
