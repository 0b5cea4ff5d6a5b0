import Apus
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore
import Logging

/// Finds and destroys a partition's actors whose retention period has ended.
///
/// Expiry times are computed rather than stored, so a changed policy applies to existing actors. A scan keeps
/// only the next hour's expiries in memory, and schedules another scan for the earliest expiry after that. An
/// active actor is checked when it hibernates, and also while in use if its period starts at the end of its
/// run.
final class ExpirySweep: BackgroundTask {
    static let purpose: String = "apply retention in"
    private static let horizon = Duration.hours(1)
    /// The maximum delay before the first scan, which lets clients reconnect after a failover. It is also the
    /// minimum delay before a rescan when `upcomingExpiries` is full.
    private static let delayMax = Duration.seconds(60)
    private static let upcomingMax = 4_096

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// The expiry rule of each kind; nil until the partition's items are read.
    private var rules: [String: ExpiryRule]?
    private var upcomingExpiries = TimerCore<ActorID>()
    /// The horizon of the scan in progress.
    private var scanHorizon: UInt64 = 0
    var nextScan: UInt64?
    /// The earliest retry time of each actor whose destruction was postponed, for example because `onDestroy`
    /// failed.
    private var retryTimes: [ActorID: UInt64] = [:]
    private var messageWarnings: LogThrottle = LogThrottle(every: .seconds(60))

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    var dueTime: UInt64? { [nextScan, upcomingExpiries.nextDeadline()].compactMap { $0 }.min() }

    private var now: Timestamp { partition.now(shard.reading) }

    /// Loads the expiry rules and schedules the first scan. Call this before the partition serves any
    /// request.
    func start() {
        guard rules == nil else { return }
        do {
            try prepare()
        } catch {
            // `begin` repeats the read, and reports the error.
            scheduleScan(by: 0)
        }
    }

    private func prepare() throws {
        let periods = shard.kinds.compactMapValues(\.shortestRetention)
        rules = try loadRules(for: periods.keys.sorted())
        if let shortest = periods.values.min() {
            scheduleScan(by: (now + min(shortest, Self.delayMax)).rawValue)
        }
    }

    private func loadRules(for kinds: [String]) throws -> [String: ExpiryRule] {
        var starts: [String: UInt64] = [:]
        for item in try shard.store.items(of: .partition, in: partition.id, space: .retention) {
            starts[String(decoding: item.id, as: UTF8.self)] = try RetentionItem.decode(item.body)
        }
        // Delete the tracking start time of each kind that no longer has a retention policy. Its actors' use
        // is no longer tracked, so a policy that is added later needs a new start time.
        var changes = starts.keys.sorted().filter { !kinds.contains($0) }.map {
            TurnOperation.delete(.retention, id: Array($0.utf8))
        }
        var rules: [String: ExpiryRule] = [:]
        for kind in kinds {
            let start = starts[kind] ?? now.rawValue
            if starts[kind] == nil {
                changes.append(.put(.retention, id: Array(kind.utf8), RetentionItem.encode(start)))
            }
            rules[kind] = shard.kinds[kind].map {
                ExpiryRule(kind: $0, trackingStart: start, partition: partition.id, store: shard.store)
            }
        }
        partition.walker.store(changes)
        return rules
    }

    // MARK: Deciding

    /// Returns when an actor expires if it stays unused, or what prevents that. It is the only basis for
    /// deleting an actor (A211). Returns nil if the actor's kind has no policy.
    func expiry(of actor: DescribedActor) throws -> ActorExpiry? {
        guard rules?[actor.address.kind.name] != nil else { return nil }
        if let blocker = try actor.expiryBlocker() { return .prevented(blocker) }
        guard let end = try endOfPeriod(of: actor) else { return .prevented(ExpiryBlocker(.policy)) }
        return .at(end)
    }

    private func endOfPeriod(of actor: DescribedActor) throws -> UInt64? {
        guard let rule = rules?[actor.address.kind.name], let run = try actor.runRecord() else { return nil }
        let use: Timestamp? = try actor.lastActivity(under: rule, run)
        let end: UInt64? = rule.endOfPeriod(createdAt: actor.createdAt, run: run, use: use)
        return end.map { max($0, retryTimes[actor.id] ?? 0) }
    }

    // MARK: Scheduling

    /// Delays the next attempt to destroy an actor whose retention period counts from the end of its run.
    func postpone(_ id: ActorID, by period: Duration) {
        retryTimes[id] = (now + min(period, Self.horizon)).rawValue
    }

    /// Schedules the examination of an actor for the end of its period. Call it when the actor is unloaded,
    /// or when it can expire while still in memory.
    func schedule(_ actor: LiveActor) {
        guard let rule = rules?[actor.address.kind.name] else { return }
        upcomingExpiries.cancel(actor.id)
        let lastUse: Timestamp? = actor.parts.retention.lastUse
        // The result is a lower bound, which needs no read.
        let end: UInt64? = rule.endOfPeriod(createdAt: actor.createdAt, run: actor.run.record, use: lastUse)
        guard let end else { return }
        schedule(actor.id, at: max(end, retryTimes[actor.id] ?? 0))
        partition.walker.armTimer()
    }

    private func schedule(_ id: ActorID, at time: UInt64) {
        // An overdue actor needs no room, because the next step removes it.
        let hasRoom: Bool = upcomingExpiries.count < Self.upcomingMax || time <= now.rawValue
        if hasRoom, time <= (now + Self.horizon).rawValue {
            upcomingExpiries.schedule(id, at: time)
        } else {
            scheduleRescan(for: time)
        }
    }

    private func scheduleRescan(for expiry: UInt64) {
        scheduleScan(by: max(expiry, (now + Self.delayMax).rawValue))
    }

    // MARK: Scanning

    func begin() throws -> ExpiryScan? {
        var scannedRules: [ExpiryRule] = []
        if let time = nextScan, time <= shard.reading.wall.rawValue {
            nextScan = nil
            retryTimes = retryTimes.filter { $0.value > time }
            guard let rules else {
                try prepare()
                return nil
            }
            scannedRules = rules.sorted { $0.key < $1.key }.map(\.value)
        }
        var scan = ExpiryScan(scannedRules, until: (now + Self.horizon).rawValue)
        prepareNextPage(of: &scan)
        return scan.isFinished ? nil : scan
    }

    func finish(_ page: [SweepEntry], rest: inout ExpiryScan) {
        if upcomingExpiries.count >= Self.upcomingMax { rest.limitHorizon(to: now.rawValue) }
        if !rest.isFinished { prepareNextPage(of: &rest) }
    }

    private func prepareNextPage(of scan: inout ExpiryScan) {
        scanHorizon = scan.horizon
        while scan.dueActors.count < ExpiryScan.actorsPerPage, let id = upcomingExpiries.popDue(now.rawValue)
        {
            scan.dueActors.append(id)
        }
    }

    func access(for candidate: SweepEntry) -> ActorAccess? {
        candidate.time <= now.rawValue ? .loads(candidate.actor) : nil
    }

    func visit(_ candidate: SweepEntry) throws {
        if candidate.time > scanHorizon {
            // This time also stands for the later actors in the candidate's list.
            scheduleRescan(for: candidate.time)
        } else if candidate.time <= now.rawValue {
            try expireIfDue(candidate.actor)
        } else if !upcomingExpiries.contains(candidate.actor) {
            schedule(candidate.actor, at: candidate.time)
        }
    }

    // MARK: Destroying

    /// Destroys an actor if it has expired, and otherwise schedules its next examination.
    private func expireIfDue(_ id: ActorID) throws {
        guard let actor = try lookUp(id), let expiry = try expiry(of: actor) else { return }
        switch expiry {
        case .at(let time) where time > now.rawValue: schedule(id, at: time)
        case .at: try destroy(actor)
        case .prevented(let blocker):
            // Any other blocker ends in an activation, whose end schedules the actor again.
            if let time = blocker.reviewTime { schedule(id, at: time.rawValue) }
            if blocker.reason == .messages, blocker.reviewTime == nil { try warnIfOverdue(actor) }
        }
    }

    /// Returns nil for an actor that is destroyed or being unloaded.
    private func lookUp(_ id: ActorID) throws -> DescribedActor? {
        if let actor = partition.actors[id] { return actor.lifecycle.isActive ? .live(actor) : nil }
        guard let header = try shard.store.actorHeader(id, in: partition.id), !header.isTombstone else {
            return nil
        }
        return .stored(header, partition)
    }

    private func destroy(_ described: DescribedActor) throws {
        // Let the requests that are about to start go first, because they may use the actor.
        guard partition.actors.slot(at: described.address)?.queue.isInUse != true else {
            schedule(described.id, at: (now + ExpiryBlocker.requestReviewDelay).rawValue)
            return
        }
        retryTimes[described.id] = nil
        if let actor = described.liveActor {
            actor.deactivation.expire()
        } else if let stored = try shard.store.actor(described.id, in: partition.id) {
            let actor: LiveActor = try partition.actors.activate(stored)
            actor.whenOutsideTurn { if actor.parts.retention.lastUse == nil { actor.deactivation.expire() } }
        }
    }

    private func warnIfOverdue(_ actor: DescribedActor) throws {
        guard let end = try endOfPeriod(of: actor), end <= now.rawValue else { return }
        messageWarnings.logIfDue(shard.reading.monotonic) { [shard] _ in
            shard.logger.warning(
                """
                retention keeps \(actor.address), because it has unread messages; recover or restart its \
                run, or delete the messages or the actor
                """)
        }
    }
}
