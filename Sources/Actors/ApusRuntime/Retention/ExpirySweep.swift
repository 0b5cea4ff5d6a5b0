import Apus
import ApusBase
import ApusStorage
import Logging

/// Finds and destroys a partition's actors whose retention period has ended.
///
/// Expiry times are computed rather than stored, so a changed policy applies to existing actors. A scan keeps
/// only the next hour's expiries in memory, and schedules another scan for the earliest expiry after that. An
/// active actor is checked when it hibernates, and also while in use if its period starts at the end of its
/// run.
final class ExpirySweep {
    private static let horizon = Duration.hours(1)
    /// The maximum delay before the first scan, which lets clients reconnect after a failover. It is also the
    /// minimum delay before a rescan when `upcomingExpiries` is full.
    private static let delayMax = Duration.seconds(60)
    private static let upcomingMax = 4_096
    private static let actorsPerStep = 64

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// The expiry rule of each kind; nil until the partition's items are read.
    private var rules: [String: ExpiryRule]?
    /// Rule changes that are deferred until the first actor exists, so that an empty partition needs no file.
    private var pendingRuleChanges: [TurnOperation] = []
    private var upcomingExpiries = TimerCore<ActorID>()
    /// The scan in progress.
    private var scan: ExpiryScan?
    private var nextScan: UInt64?
    /// The earliest retry time of each actor whose destruction was postponed, for example because `onDestroy`
    /// failed.
    private var retryTimes: [ActorID: UInt64] = [:]
    private var eventWarnings: LogThrottle = LogThrottle(every: .seconds(60))

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    /// When `step` next has work, in microseconds since 1970.
    var nextDueTime: UInt64? {
        scan == nil ? [nextScan, upcomingExpiries.nextDeadline()].compactMap { $0 }.min() : 0
    }

    private var now: Timestamp { partition.now(shard.reading) }

    /// Loads the expiry rules and schedules the first scan. Call this before the partition serves any
    /// request.
    func start() {
        guard rules == nil else { return }
        let periods = shard.kinds.compactMapValues(\.shortestRetention)
        let delay = min(periods.values.min() ?? Self.delayMax, Self.delayMax)
        do {
            if shard.store.formatVersion >= .v3 { rules = try loadRules(for: periods.keys.sorted()) }
        } catch {
            report(error)
            return scheduleScan(by: (now + delay).rawValue)
        }
        if !periods.isEmpty { scheduleScan(by: (now + delay).rawValue) }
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
        pendingRuleChanges = changes
        if partition.position > .zero { storeRules() }
        return rules
    }

    /// Writes the deferred rule changes. Call this after creating an actor.
    func storeRules() {
        if !pendingRuleChanges.isEmpty {
            partition.record(exchange(&pendingRuleChanges, with: []).map(TurnOperation.ofPartition))
        }
    }

    /// Returns when a hibernated actor expires if it stays unused, or nil if it cannot expire.
    func expiry(of actor: StoredActor, exactUntil horizon: UInt64 = .max) throws -> UInt64? {
        // Never expire an actor that this code cannot load, or whose run has a queued step and only appears
        // idle.
        guard let rule = rules?[actor.address.kind.name],
            partition.actors.statusOverride(of: actor.id) == nil,
            try partition.claims.pager.load(actor.id).isEmpty
        else { return nil }
        let time = try rule.expiry(of: actor, exactUntil: horizon) {
            // Warn only during a sweep. A request that describes the actor leaves `horizon` at `.max`.
            guard horizon != .max else { return }
            eventWarnings.logIfDue(shard.reading.monotonic) { [shard] _ in
                shard.logger.warning(
                    """
                    retention keeps \(actor.address), because it has unread messages; restart its run, \
                    or delete the events or the actor
                    """)
            }
        }
        return time.map { max($0, retryTimes[actor.id] ?? 0) }
    }

    /// Delays the next attempt to destroy an actor whose retention period counts from the end of its run.
    func postpone(_ id: ActorID, by period: Duration) {
        retryTimes[id] = (now + min(period, Self.horizon)).rawValue
    }

    /// Whether a time is too far ahead for an expiry to be kept in memory.
    func isDistant(_ time: Timestamp) -> Bool { time > now + Self.horizon }

    /// Schedules a scan for the earliest possible expiry of an actor, without reading the actor.
    func leaveToScan(_ id: ActorID, at time: Timestamp) {
        upcomingExpiries.cancel(id)
        scheduleScan(by: time.rawValue)
    }

    /// Schedules the expiry of an actor from its stored data.
    func scheduleExpiry(_ id: ActorID) {
        upcomingExpiries.cancel(id)
        do {
            guard let actor = try shard.store.actorHeader(id, in: partition.id),
                let time = try expiry(of: actor, exactUntil: (now + Self.horizon).rawValue)
            else { return }
            schedule(id, at: time)
        } catch { retryLater(after: error) }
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

    private func scheduleScan(by time: UInt64) { nextScan = min(nextScan ?? time, time) }

    /// Collects one batch of due expiries or, if none are due, scans the next page of actors.
    /// - Parameter completion: Receives the due actors, which it must pass to `expire`.
    func step(completion: @escaping ([ActorID]) -> Void) {
        var due: [ActorID] = []
        while due.count < Self.actorsPerStep, let id = upcomingExpiries.popDue(now.rawValue) {
            due.append(id)
        }
        if due.isEmpty {
            if scan == nil { beginScanIfDue() }
            continueScan { completion([]) }
        } else {
            readAhead(due) { completion(due) }
        }
    }

    private func beginScanIfDue() {
        guard let time = nextScan, time <= now.rawValue else { return }
        nextScan = nil
        retryTimes = retryTimes.filter { $0.value > time }
        guard let rules else {
            start()
            return
        }
        scan = ExpiryScan(rules.sorted { $0.key < $1.key }.map(\.value), until: (now + Self.horizon).rawValue)
    }

    private func continueScan(completion: @escaping () -> Void) {
        guard let scan else {
            completion()
            return
        }
        shard.partitions.backgroundReads.perform(on: shard) {
            var rest: ExpiryScan = scan
            let page: ExpiryScan.Page = rest.nextPage()
            return (page, rest)
        } completion: { [partition] page, rest in
            if !partition.hasEnded { partition.sweeper.expirySweep.receive(page, rest: rest) }
            completion()
        }
    }

    private func receive(_ page: ExpiryScan.Page, rest: ExpiryScan) {
        scan = rest.isFinished ? nil : rest
        if let failure = page.failure { retryLater(after: failure) }
        for candidate in page.candidates {
            guard candidate.time <= rest.horizon else {
                // This time also stands for the later actors in the candidate's list.
                scheduleRescan(for: candidate.time)
                continue
            }
            // An actor in memory is scheduled when it hibernates, with newer data than the page has.
            guard partition.actors[candidate.actor] == nil, !upcomingExpiries.contains(candidate.actor) else {
                continue
            }
            schedule(candidate.actor, at: candidate.time)
        }
        if upcomingExpiries.count >= Self.upcomingMax { scan?.limitHorizon(to: now.rawValue) }
    }

    /// Fills the page cache with the data that `expire` reads on the shard, where errors are reported.
    private func readAhead(_ actors: [ActorID], completion: @escaping () -> Void) {
        shard.partitions.backgroundReads.perform(on: shard) {
            [rules, store = shard.store, id = partition.id] in
            for actor in actors {
                guard let header = try? store.actorHeader(actor, in: id) else { continue }
                let expiry: UInt64? = try? rules?[header.address.kind.name]?.expiry(of: header) {}
                if expiry != nil { _ = try? store.actor(actor, in: id) }
            }
        } completion: {
            completion()
        }
    }

    /// Destroys an actor if it is still expired. This runs the actor's code.
    func expire(_ id: ActorID) {
        guard !shard.isStopping else { return }
        guard partition.isServing else { return schedule(id, at: now.rawValue) }
        do {
            guard let header = try shard.store.actorHeader(id, in: partition.id),
                let time = try expiry(of: header, exactUntil: (now + Self.horizon).rawValue)
            else { return }
            guard time <= now.rawValue else { return schedule(id, at: time) }
            retryTimes[id] = nil
            if let actor = partition.actors[header.address] {
                if actor.id == id { actor.whenOutsideTurn { actor.deactivation.expireWhileInUse() } }
                return
            }
            // Postpone the expiry while any request waits for the actor or its run.
            guard partition.actors.slot(at: header.address) == nil else {
                return schedule(id, at: (now + Self.delayMax).rawValue)
            }
            guard let stored = try shard.store.actor(id, in: partition.id) else { return }
            let actor = try partition.actors.activate(stored)
            actor.whenOutsideTurn { actor.deactivation.expire() }
        } catch { retryLater(after: error) }
    }

    private func retryLater(after error: any Error) {
        report(error)
        scheduleScan(by: (now + Self.horizon).rawValue)
    }

    private func report(_ error: any Error) {
        partition.logReadFailure(error, tryingTo: "apply retention in")
    }
}
