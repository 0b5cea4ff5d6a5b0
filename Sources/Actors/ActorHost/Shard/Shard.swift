import Apus
import ApusIdentifiers
import ByteCoding
import CApusAllocator
import ClientProtocol
import DequeModule
import Logging
import MailboxCore
import PartitionStore
import Synchronization
import TimeAndChance
import WorkflowCore

/// A share of a node's partitions and the actors in them, all on one thread at a time.
///
/// Where the code of users is entered, the rest of the shard's work may go on before that returns
/// (`ShardExecutor`). So what is left to be done for other actors never waits on the stack: it stands in a
/// queue of the shard.
///
/// Sound to share: apart from `executor`, which is made for it, and constants, everything is touched only by
/// the thread that has the shard's seat; the public ways in (`post`, `perform`) lead there.
final class Shard: @unchecked Sendable {
    struct TimerKey: Hashable, Sendable {
        var partition: PartitionID
        var actor: ActorID

        /// One word, because a start hashes the keys of all sleepers several times.
        func hash(into hasher: inout Hasher) {
            hasher.combine(actor.rawValue << 16 ^ UInt64(partition.rawValue))
        }
    }

    let index: Int
    let executor = ShardExecutor()
    let store: any HostStore
    let clock: any HostClock
    let ring: HashRing
    let kinds: [String: any ActorKindDefinition]
    let settings: HostSettings
    let logger: Logger

    var partitions: [PartitionID: OwnedPartition] = [:]
    var live = LiveActors()
    var subscribers: [ActorAddress: [Subscriber]] = [:]
    /// Subscriptions that wait until what is retained is committed.
    var subscribing: Set<SubscriptionID> = []
    var observed = ObservedActors()
    /// Until then no message of another partition is performed, for a backup.
    var messagesHeldUntil: ContinuousClock.Instant?
    var timers = TimerCore<TimerKey>()
    /// Actors that leave memory once everything of them is applied.
    var departing: [PartitionID: [LiveActor]] = [:]
    /// Partitions that are about to have another owner, and who still does something in them.
    var handingOver: [PartitionID: [LiveActor]] = [:]
    /// Runs that stalled in this process; only other code can continue them, and that comes with another
    /// process.
    var parkedRuns: Set<TimerKey> = []
    var upgradeWaitlist = UpgradeWaitlist()
    /// Partitions of which something committed waits to be let out.
    private var releasing: [OwnedPartition] = []
    /// Kinds whose runs go on when they are told to end, so that hibernating them would only cost memory.
    var stubbornKinds: Set<String> = []
    /// Actors whose stored state the code of this process cannot read.
    var unreadable: [TimerKey: Parking] = [:]
    /// Brings messages to another partition, wherever it is.
    var carry: (MessageBatch, @escaping @Sendable (BatchResult) -> Void) -> Void = { $1(.unavailable) }
    /// Asks any actor of the cluster, like a client.
    var ask: (ActorRequest, @escaping @Sendable (Result<ActorReply, ActorError>) -> Void) -> Void = {
        $1(.failure(.stopping))
    }
    /// Tells the other shards that a partition is served here from now on.
    var onServing: (PartitionID) -> Void = { _ in }
    /// Partitions with messages that have not arrived.
    var mailBusy: Set<PartitionID> = []
    /// Partitions of which some may be sent now.
    var mailDue: Set<PartitionID> = []
    var isStopping = false
    /// The process is about to stop: no step begins any more.
    var holdsSteps = false
    /// Who still does something that the stop waits for, and who is told when nobody does.
    var lastWorkers: (actors: [LiveActor], whenDone: @Sendable () -> Void)?
    var outgoing: [SealedRecord] = []
    /// For encoding one thing at a time without new memory.
    var scratch = ByteWriter()
    /// The clocks, read once a round; the wall clock without its jumps, so that no partition's time is behind
    /// it.
    private(set) var reading: ClockReading
    let startedAt: Timestamp
    private var steadyClock: SteadyClock
    /// Partitions for whose tables something waits.
    var appliedWanted: Set<PartitionID> = []
    /// Timers that have come and are not served yet.
    private var due = Deque<TimerKey>()
    /// What happened to partitions and is not dealt with yet.
    var events = Deque<PartitionEvent>()
    /// Requests that have waited for an actor, and what has come for it since then.
    var reviving: [ActorAddress: Deque<ShardRequest>] = [:]
    /// Who asked for what is done now.
    var caller: TurnCaller?
    /// Requests that wait for the completion of a message, while their actor leaves memory to come back at
    /// once.
    var orphans: [ActorAddress: [ReplyWaiter]] = [:]
    /// Requests that wait for the end of a run.
    var runWaiters: [ActorAddress: [ShardRequest]] = [:]
    /// Actors that could not be made because their code has trapped, and how often that was so.
    var unborn: [ActorAddress: Int] = [:]
    let openDatabases = OpenDatabases()
    var newcomers = Newcomers()
    var counters = HostCounters()
    /// Steps that fail again and again, for the log: thousands may do so at once.
    var retries = RareLine(every: .seconds(10))
    var failedReads = RareLine(every: .seconds(10))
    /// What is left to chance, such as the jitter of retries.
    var chance: SplitMix64

    init(
        index: Int, store: any HostStore, clock: any HostClock, kinds: [String: any ActorKindDefinition],
        settings: HostSettings, logger: Logger
    ) {
        self.index = index
        self.store = store
        self.clock = clock
        self.kinds = kinds
        self.settings = settings
        self.logger = logger
        let seed = settings.steppedSeed.map { ~$0 &+ UInt64(index) }
        chance = SplitMix64(seed: seed ?? UInt64.random(in: .min ... .max))
        ring = store.identity.ring
        reading = clock.reading()
        startedAt = reading.wall
        steadyClock = SteadyClock(reading)
    }

    func start() {
        let duties = ShardExecutor.Duties(
            begin: { [self] in begin() }, flush: { [self] in flush() }, deadline: { [self] in deadline() })
        var reports = GuestReports(
            patience: UInt64(clamping: settings.blockedLimit.wholeMicroseconds),
            tell: { [logger] in logger.warning("\($0)") },
            whenCommitted: { [weak self] done in self?.whenAllCommitted(done) })
        if let seed = settings.steppedSeed {
            let guests = settings.steppedGuests
            if let guests { reports.endProcess = { _ in guests.endProcess() } }
            return executor.startStepped(seed: seed &+ UInt64(index), duties, guests, reports)
        }
        executor.start(name: "apus-shard-\(index)", duties, reports)
    }

    func noteStarted(_ key: TimerKey) {
        if dueAtStart.remove(key) != nil { startsLeft.subtract(1, ordering: .relaxed) }
    }

    // MARK: Time

    func now(in partition: PartitionID) -> Timestamp {
        partitions[partition]?.now(reading) ?? reading.wall
    }

    private func begin() {
        caller = nil
        reading = clock.reading()
        if settings.rules.contains(.steadyTime) { reading = steadyClock.steady(reading) }
        if !events.isEmpty || !releasing.isEmpty { goOnWithEvents() }
        if upgradeWaitlist.awaited != nil { checkUpgradeWaitlist() }
        fireTimers()
    }

    /// How long the thread may wait for work, in microseconds.
    private func deadline() -> UInt64? {
        guard clock.isReal, let next = upgradeWaitlist.wakeTime(timers.next(), reading) else { return nil }
        return next > reading.wall.rawValue ? next - reading.wall.rawValue : 0
    }

    /// Actors that were due when their partition was taken over, and have not been woken yet.
    var dueAtStart: Set<TimerKey> = []
    /// Partitions that were not taken over yet, and actors of `dueAtStart`.
    let startsLeft = Atomic<Int>(0)

    private func fireTimers() {
        // A bounded share of a round, so that requests get through while thousands of actors wake.
        if due.isEmpty { due.append(contentsOf: timers.popDue(reading.wall.rawValue, limit: 64)) }
        while let key = due.popFirst() {
            guard let log = partitions[key.partition] else { continue }
            guard log.isServing else {
                if log.phase == .catchingUp, key.actor == .partition { catchUp(log) }
                continue
            }
            if key.actor == .partition {
                mailTimerFired(log)
            } else if let actor = log.actors[key.actor] {
                actor.timerFired()
            } else {
                wake(key, in: log)
            }
        }
    }

    private func wake(_ key: TimerKey, in log: OwnedPartition) {
        noteStarted(key)
        guard !isStopping else { return }
        do {
            guard let stored = try store.actor(key.actor, in: key.partition), live[stored.address] == nil
            else { return }
            if stored.isTombstone { return remove(tombstone: stored, in: log) }
            _ = try activate(stored, in: log)
        } catch let error as StoreError where error.mayPass {
            readLater(key, error)
        } catch {
            logger.error(
                "cannot wake actor \(key.actor.rawValue) of partition \(key.partition.rawValue): \(error)")
        }
    }

    // MARK: Records

    /// Appends a record to a partition's log; it leaves for the journal at the end of the round.
    /// What comes after the end of the epoch is dropped.
    func append(_ body: consuming TurnBody, to log: OwnedPartition) -> LogPosition {
        guard !log.isOver else { return log.position }
        if SplitRecord.isNeeded(for: body) { return appendInParts(body, to: log) }
        if body.byteCount <= RecordAdmission.turnBytesMax { trimMail(log, &body) }
        let record = log.seal(body, reading)
        outgoing.append(record)
        noteChanges(in: record)
        counters.records += 1
        // Without the rule, what it posts need not wait.
        if !settings.rules.contains(.outboxAfterCommit) { mailDue.insert(log.id) }
        return record.position
    }

    /// Calls `release` when everything that was appended to the partition so far is committed (R17); never,
    /// if its epoch ends first.
    func whenCommitted(_ partition: PartitionID, _ release: @escaping () -> Void) {
        whenCommitted(partition, .call(release))
    }

    func whenCommitted(_ partition: PartitionID, _ release: Release) {
        guard let log = partitions[partition] else { return release.drop() }
        whenCommitted(log, release)
    }

    func whenCommitted(_ log: OwnedPartition, _ release: Release) {
        if log.isOver { return release.drop() }
        if !settings.rules.contains(.outputGate) { return release.perform() }
        if log.isCommitted { return release.perform() }
        log.hold(release)
    }

    func committed(_ position: LogPosition, in partition: PartitionID) {
        guard let log = partitions[partition] else { return }
        log.commit(position, reading)
        releasing.append(log)
        performReleases()
    }

    /// Users' code has kept the thread in the middle of what the store told: the rest is still to be done.
    private func goOnWithEvents() {
        performReleases()
        if !events.isEmpty { handle([]) }
    }

    /// Lets out what is committed.
    private func performReleases() {
        while let log = releasing.last {
            while let release = log.popReleased() { release.perform() }
            noteCommit(of: log)
            if releasing.last === log { releasing.removeLast() }
        }
    }

    private func flush() {
        if !handingOver.isEmpty { goOnHandingOver() }
        if lastWorkers != nil { goOnEndingSteps() }
        if !mailDue.isEmpty { shipMail() }
        if !outgoing.isEmpty {
            store.append(outgoing)
            executor.expectsWork = settings.polls
            outgoing.removeAll(keepingCapacity: true)
        }
        if !appliedWanted.isEmpty {
            store.requestApply(appliedWanted.sorted())
            appliedWanted.removeAll(keepingCapacity: true)
        }
    }

    // MARK: Actors

    enum Found {
        case actor(LiveActor)
        /// There is no actor; perhaps there was one.
        case none(Tombstone?)
    }

    /// The actor in memory, woken if need be.
    func find(_ address: ActorAddress, in partition: PartitionID) throws -> Found {
        if let actor = live[address] { return .actor(actor) }
        guard let log = partitions[partition], log.isServing else { throw ActorError.notOwner }
        guard let stored = try store.actor(at: address, in: partition) else { return .none(nil) }
        if stored.isTombstone { return .none(try Tombstone(stored, in: partition, store: store)) }
        return .actor(try activate(stored, in: log))
    }

    /// Deletes what a destroyed actor has left, once nobody may ask for it any more.
    private func remove(tombstone: StoredActor, in log: OwnedPartition) {
        if let expiry = tombstone.wakeAt, expiry > log.now(reading).rawValue {
            let key = TimerKey(partition: log.id, actor: tombstone.id)
            return timers.schedule(key, at: expiry)
        }
        _ = append(ActorCommit.record(of: tombstone.id, nil, [.destroy]), to: log)
    }

    func kind(_ address: ActorAddress) throws(ActorError) -> any ActorKindDefinition {
        guard let kind = kinds[address.kind.name] else {
            throw .kindNotFound(address.kind.name, known: Array(kinds.keys))
        }
        return kind
    }

    /// - Parameter hold: keeps its code from running in this life.
    func activate(
        _ stored: StoredActor, in log: OwnedPartition, holding hold: Parking? = nil
    ) throws -> LiveActor {
        let actor = try LiveActor(
            restoring: stored, kind: try kind(stored.address), shard: self, in: log, holding: hold)
        // From here on others that ask for it wait for it.
        add(actor)
        let hasStagedChange: Bool
        do {
            hasStagedChange = try actor.pages.stagingMarker() != nil
            try actor.load(stored)
        } catch {
            forget(actor)
            throw error
        }
        if let waiters = orphans.removeValue(forKey: actor.address) { actor.waiters = waiters }
        actor.wakeWhenMigrated(isInterrupted: hasStagedChange)
        return actor
    }

    func create(
        _ address: ActorAddress, in partition: PartitionID, input: [UInt8]?,
        by request: ActorRequest? = nil, for operation: ActorRequest.Operation?,
        replacing tombstone: Tombstone?
    ) throws -> LiveActor {
        guard let log = partitions[partition], log.isServing else { throw ActorError.notOwner }
        guard unborn[address, default: 0] < RunCore.strikesMax else {
            throw ActorError(
                "quarantined", "the code that creates \(address) trapped on every attempt", group: "actor")
        }
        let actor = LiveActor(
            creating: address, kind: try kind(address), input: input, shard: self, in: log)
        live[address] = actor
        do {
            // What is refused is to leave nothing behind.
            if let operation { try actor.check(operation) }
            try actor.create(by: request, replacing: tombstone)
            // Its code may have taken so long that the epoch has ended.
            if log.isOver { throw ActorError.moved }
        } catch {
            forget(actor)
            throw error
        }
        unborn[address] = nil
        add(created: actor, replacing: tombstone)
        // Nothing that the run does may be seen before the actor is there for good (W3).
        actor.whenCommitted { if actor.code.task == nil { actor.startRun() } }
        return actor
    }

    func add(created actor: LiveActor, replacing tombstone: Tombstone?) {
        if let tombstone { timers.cancel(TimerKey(partition: actor.partition, actor: tombstone.id)) }
        add(actor)
        newcomers.add(actor.id, actor.partition, actor.address) { store.appliedPosition(of: $0) }
        counters.creations += 1
    }

    /// It did not come into being, or cannot be read.
    private func forget(_ actor: LiveActor) {
        if live[actor.address] === actor { live[actor.address] = nil }
        actor.log.actors[actor.id] = nil
        handleParked(of: actor)
    }

    private static let unbornMax = 10_000

    /// The code that makes a new actor has trapped: there is nothing to go on from.
    func dropUnborn(_ actor: LiveActor) {
        if unborn.count >= Self.unbornMax { unborn = [:] }
        unborn[actor.address, default: 0] += 1
        actor.phase = .lost
        forget(actor)
    }

    private func add(_ actor: LiveActor) {
        live[actor.address] = actor
        noteChange(of: actor.address)
        noteStarted(actor.timerKey)
        actor.log.actors[actor.id] = actor
        if live.count > settings.liveActorsMax { executor.post { [self] in evictSome(besides: actor) } }
    }

    /// Hibernates up to two idle actors for each one admitted above the limit, out of at most 64 candidates.
    private func evictSome(besides newcomer: LiveActor) {
        var evicted = 0
        for _ in 0..<min(64, live.count) where evicted < 2 && live.count > settings.liveActorsMax {
            guard let actor = live.nextEvictionCandidate(), actor !== newcomer else { continue }
            if actor.hibernateIfPossible() { evicted += 1 }
        }
    }

    /// Takes an actor out of memory as soon as the tables have all of it.
    func depart(_ actor: LiveActor) {
        guard actor.phase != .lost, !actor.hasDeparted else { return }
        actor.hasDeparted = true
        if store.appliedPosition(of: actor.partition) >= actor.lastPosition {
            remove(actor)
        } else {
            departing[actor.partition, default: []].append(actor)
            appliedWanted.insert(actor.partition)
        }
    }

    func applied(_ marks: [DurableMark]) {
        for mark in marks {
            partitions[mark.partition]?.didApply()
            if let log = partitions[mark.partition], log.phase == .catchingUp { catchUp(log) }
            guard let waiting = departing.removeValue(forKey: mark.partition) else { continue }
            let late = waiting.filter { $0.lastPosition > mark.position }
            if !late.isEmpty {
                departing[mark.partition] = late
                appliedWanted.insert(mark.partition)
            }
            for actor in waiting where actor.lastPosition <= mark.position { remove(actor) }
        }
    }

    private func remove(_ actor: LiveActor) {
        live[actor.address] = nil
        noteChange(of: actor.address)
        actor.log.actors[actor.id] = nil
        if !actor.waiters.isEmpty { orphans[actor.address] = actor.waiters }
        if let wake = actor.nextWake {
            timers.schedule(actor.timerKey, at: wake)
        } else {
            timers.cancel(actor.timerKey)
        }
        counters.hibernations += 1
        returnMemory()
        if actor.isReleased { resumeCalls(to: actor.address, in: actor.log) }
        handleParked(of: actor)
    }

    private func handleParked(of actor: LiveActor) {
        for message in actor.takeParkedMessages() {
            // Used on the shard only, like the actor.
            nonisolated(unsafe) let message = message
            executor.post { message() }
        }
        revive(actor.takeParkedRequests(), of: actor.address)
    }

    /// Deals with requests that have waited for an actor, before what comes for it later. Each is a piece of
    /// work by itself: users' code that traps takes with it whatever waits on its stack.
    func revive(_ requests: [ShardRequest], of address: ActorAddress) {
        guard !requests.isEmpty else { return }
        let later = reviving[address]
        reviving[address] = Deque(requests) + (later ?? [])
        if later == nil { executor.post { [self] in reviveNext(address) } }
    }

    private func reviveNext(_ address: ActorAddress) {
        if !isStopping, let log = partitions[ring.partition(of: address)], !log.isServing {
            // They wait for the partition now, and have come before what waits there.
            let waiting = (reviving.removeValue(forKey: address) ?? []).filter { !$0.isAnswered }
            return log.arrivals.prepend(contentsOf: waiting.map { .request($0) })
        }
        guard let request = reviving[address]?.popFirst() else {
            reviving[address] = nil
            return
        }
        executor.post { [self] in reviveNext(address) }
        if !request.isAnswered { handle(request, isRevived: true) }
    }

    private var hibernationsAtTrim: UInt64 = 0

    /// After many actors have left, the memory that they used goes back to the system.
    private func returnMemory() {
        guard counters.hibernations - hibernationsAtTrim >= Self.hibernationsPerTrim || live.isEmpty,
            counters.hibernations - hibernationsAtTrim >= Self.hibernationsPerTrim / 16
        else { return }
        hibernationsAtTrim = counters.hibernations
        guard settings.steppedSeed == nil else { return }
        Thread.start(name: "apus-trim") { apus_allocator_trim() }
    }

    private static let hibernationsPerTrim: UInt64 = 16_384
}
