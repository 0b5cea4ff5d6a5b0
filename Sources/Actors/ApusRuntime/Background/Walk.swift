import Apus
import ApusBase
import ApusExecutor
import ApusStorage

/// The interface of `Walk` without the type of its task.
protocol AnyWalk: AnyObject {
    /// Whether a page is being read or visited, or its changes are not applied yet.
    var isStepping: Bool { get }
    /// When `step` must be called, in microseconds since 1970; `.max` for never.
    var dueTime: UInt64 { get }
    func step()
}

/// The progress of one background task. Each step reads a page, visits its items, and waits for the changes.
///
/// A failure is logged, the scan continues after it, and the whole scan is repeated later (D243).
///
/// `@unchecked Sendable`: the mutable state is used only on the shard.
final class Walk<Work: BackgroundTask>: AnyWalk, @unchecked Sendable {
    private struct Page: Sendable {
        var rest: Work.Cursor
        var items: [Work.Cursor.Item] = []
        var failure: (any Error)?
    }

    private unowned let partition: OwnedPartition
    private let task: Work
    private var cursor: Work.Cursor?
    private var items: [Work.Cursor.Item] = []
    private var visitedCount: Int = 0
    /// Whether the visits of this page have written a record or may have loaded an actor.
    private var hasChanges: Bool = false
    private var backoff: ScanBackoff = ScanBackoff()
    private(set) var isStepping: Bool = false

    init(_ task: Work, in partition: OwnedPartition) {
        self.task = task
        self.partition = partition
    }

    private var shard: Shard { partition.shard }

    var dueTime: UInt64 {
        if isStepping { return .max }
        if cursor != nil { return 0 }
        return task.dueTime ?? .max
    }

    func step() {
        isStepping = true
        if items.isEmpty {
            readPage()
        } else {
            visitNext()
        }
    }

    private func readPage() {
        do {
            if cursor == nil { cursor = try task.begin() }
        } catch {
            retry(after: error)
        }
        guard let cursor else {
            endStep()
            return
        }
        let read: @Sendable () -> Page = {
            var page = Page(rest: cursor)
            do {
                try page.rest.readPage(into: &page.items)
            } catch {
                page.failure = error
            }
            return page
        }
        let isOnDisk: Bool = shard.store is any StoreOnDisk && shard.settings.steppedSeed == nil
        guard isOnDisk || task.ownReaders != nil else {
            receive(read())
            return
        }
        // A hung read makes the node unhealthy, but user code has its own time limit.
        let pendingReads: PendingReads? = task.ownReaders == nil ? shard.partitions.pendingReads : nil
        let readers: ReaderQuota = task.ownReaders ?? shard.partitions.walks.reader
        readers.run { [self, shard, id = partition.id] in
            let page: Page = pendingReads?.track(on: shard.executor, read) ?? read()
            shard.executor.post {
                if shard.partitions[id]?.walker.contains(self) == true { self.receive(page) }
            }
        }
    }

    private func receive(_ page: Page) {
        if let failure = page.failure { retry(after: failure) }
        cursor = page.rest
        items = page.items
        visitNext()
    }

    private func visitNext() {
        guard visitedCount < items.count else {
            if hasChanges {
                partition.whenCommittedAndApplied(partition.position, finishPage)
            } else {
                finishPage()
            }
            return
        }
        shard.post { [self, partition] in
            guard !partition.hasEnded else { return }
            switch task.access(for: items[visitedCount]) {
            case .loads(let id):
                hasChanges = true
                partition.loader.whenCached(.wake(id)) { self.visitItem(in: partition) }
            case .changes(let id): visitItem(whenIdle: id, in: partition)
            case nil: visitItem(in: partition)
            }
        }
    }

    private func visitItem(whenIdle id: ActorID, in partition: OwnedPartition) {
        guard !partition.hasEnded else { return }
        if let actor = partition.actors[id], !actor.lifecycle.isActive || actor.turnSite != nil {
            actor.afterTurnOrUnload { self.visitItem(whenIdle: id, in: partition) }
        } else {
            visitItem(in: partition)
        }
    }

    private func visitItem(in partition: OwnedPartition) {
        guard partition.isServing, !shard.isStopping else {
            // After a cancelled handover, the next step continues with this item.
            endStep()
            return
        }
        let item: Work.Cursor.Item = items[visitedCount]
        visitedCount += 1
        // Post the next job first, so that a trap in this actor does not skip the others.
        shard.post { if !partition.hasEnded { self.visitNext() } }
        let position: LogPosition = partition.position
        do {
            try task.visit(item)
        } catch {
            retry(after: error)
        }
        if partition.position > position { hasChanges = true }
    }

    private func finishPage() {
        if var rest = cursor {
            task.finish(items, rest: &rest)
            cursor = rest.isFinished ? nil : rest
        }
        items = []
        visitedCount = 0
        hasChanges = false
        endStep()
    }

    private func endStep() {
        isStepping = false
        partition.walker.armTimer()
    }

    private func retry(after error: any Error) {
        partition.logReadFailure(error, tryingTo: Work.purpose)
        task.scheduleScan(by: backoff.retryTime(afterFailureAt: shard.reading.wall).rawValue)
        partition.walker.armTimer()
    }
}

/// The delay before a failed scan is repeated. It doubles from a second to an hour while failures recur.
private struct ScanBackoff {
    private static let delayMax: Duration = .hours(1)

    private var delay: Duration = .zero
    private var nextRetry: Timestamp = Timestamp(rawValue: 0)

    mutating func retryTime(afterFailureAt now: Timestamp) -> Timestamp {
        guard now >= nextRetry else { return nextRetry }
        let isRecurring: Bool = delay > .zero && now < nextRetry + Self.delayMax
        delay = isRecurring ? min(delay * 2, Self.delayMax) : .seconds(1)
        nextRetry = now + delay
        return nextRetry
    }
}
