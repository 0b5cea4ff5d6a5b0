import ApusBase
import ApusExecutor
import ApusProtocol

/// Tracks the work on a shard that is blocked until the cluster's format version is upgraded.
///
/// The list is not persisted. A new partition owner rebuilds it by retrying the same work.
struct UpgradeWaitlist {
    /// The work to retry for one actor after the upgrade.
    struct Entry {
        var address: ActorAddress
        /// Whether the run is stalled and must resume after the upgrade.
        var resumesRun = false
        /// Whether `onWake` failed and must run again.
        var repeatsWakeHook = false
    }

    /// How often the version is checked while the list is not empty, in microseconds.
    private static let checkInterval: UInt64 = 1_000_000

    private var actors: [Shard.TimerKey: Entry] = [:]
    private var calls: [() -> Void] = []
    /// The lowest format version that any entry requires, or nil if the list is empty.
    private(set) var awaitedVersion: FormatVersion?
    /// The earliest time of the next version check, in microseconds of the monotonic clock.
    private var nextCheck: UInt64 = 0

    mutating func add(
        _ key: Shard.TimerKey, _ address: ActorAddress, until version: FormatVersion,
        _ update: (inout Entry) -> Void
    ) {
        update(&actors[key, default: Entry(address: address)])
        awaitedVersion = min(awaitedVersion ?? version, version)
    }

    mutating func add(until version: FormatVersion, call: @escaping () -> Void) {
        calls.append(call)
        awaitedVersion = min(awaitedVersion ?? version, version)
    }

    /// Returns the shard's next wake time: `timer`, or the time of the next version check if that is earlier.
    func wakeTime(_ timer: UInt64?, _ reading: ClockReading) -> UInt64? {
        awaitedVersion == nil ? timer : min(timer ?? .max, reading.wall.rawValue + Self.checkInterval)
    }

    /// Removes and returns all entries once `version` reaches `awaitedVersion`. An entry that needs an even
    /// newer version is added again when it is retried.
    mutating func takeIfReached(
        _ version: FormatVersion, at now: UInt64
    ) -> (actors: [(key: Shard.TimerKey, value: Entry)], calls: [() -> Void])? {
        guard let awaitedVersion, version >= awaitedVersion, now >= nextCheck else { return nil }
        defer { self = UpgradeWaitlist(nextCheck: now + Self.checkInterval) }
        return (actors.sorted { $0.value.address < $1.value.address }, calls)
    }

    init(nextCheck: UInt64 = 0) { self.nextCheck = nextCheck }
}

extension Shard {
    /// Retries the work that was blocked on an upgrade, if the required format version is now active.
    func checkUpgradeWaitlist() {
        guard let ready = upgradeWaitlist.takeIfReached(store.formatVersion, at: reading.monotonic) else {
            return
        }
        // Resume each entry in a separate job, because user code may trap.
        for (key, entry) in ready.actors { executor.post { [self] in resume(key, entry) } }
        for call in ready.calls { post(call) }
    }

    private func resume(_ key: TimerKey, _ entry: UpgradeWaitlist.Entry) {
        guard let partition = partitions[key.partition], !isStopping else { return }
        let actor = partition.actors[key.actor]
        guard partition.isServing, actor.map({ $0.lifecycle.isActive && $0.turnSite == nil }) ?? true else {
            return upgradeWaitlist.add(key, entry.address, until: store.formatVersion) {
                $0.resumesRun = $0.resumesRun || entry.resumesRun
                $0.repeatsWakeHook = $0.repeatsWakeHook || entry.repeatsWakeHook
            }
        }
        if entry.resumesRun { partition.actors.stalledRuns.remove(key.actor) }
        if let actor { return actor.activation.resumeAfterUpgrade(entry) }
        partition.timers.schedule(key.actor, at: reading.wall.rawValue)
        checkTimersSoon()
        if partition.calls.hasSuspended(to: entry.address) { partition.calls.resume(to: entry.address) }
    }
}

extension LiveActor {
    /// Defers work of this actor until the cluster reaches the format version that `error` requires. Does
    /// nothing for errors other than `cluster.upgrade_pending`.
    func deferUntilUpgrade(after error: any Error, _ update: (inout UpgradeWaitlist.Entry) -> Void = { _ in })
    {
        guard let version = (error as? ActorError)?.awaitedVersion else { return }
        shard.upgradeWaitlist.add(timerKey, address, until: version, update)
    }
}

extension ActorError {
    /// Explains to an operator why a run is stalled on this error.
    var stallReason: String {
        guard awaitedVersion != nil else { return message }
        return String(message.prefix { $0 != ";" }) + ProblemExample.upgradeStallSuffix
    }
}
