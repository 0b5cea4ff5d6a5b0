import ApusBase
import ApusClusterCore

extension ClusterMember {
    /// The polling interval of `wait`.
    private static let pollInterval = Duration.milliseconds(10)
    /// `handOff` gives up if the partition map stays unchanged for this long while no handover is in
    /// progress.
    private static let stallTimeout = Duration.seconds(2)
    /// The timeout for each of the two shutdown stages: electing a new leader, and declaring this process
    /// down.
    private static let departureTimeout = Duration.seconds(2)

    /// Hands this process's partitions over to other nodes while it continues to serve. Callers see only a
    /// short delay. A partition without a second replica is replicated first.
    ///
    /// - Parameter limit: How long to wait. Remaining partitions lose their owner when this node is declared
    ///   down.
    /// - Returns: The number of partitions that this process still owns.
    package func handOff(within limit: Duration) async -> Int {
        guard let instance = await control.beginLeaving() else { return 0 }
        var owned = 0
        var seen: (version: MapVersion, at: ContinuousClock.Instant)?
        var deadline = ContinuousClock.now + limit
        let longest = limit + ControlDriver.tickInterval * ControlClient.gracePeriodTicksMax
        await wait(longest) { [control] map in
            owned = map.partitions.count { $0.owner == instance }
            if seen?.version != map.version { seen = (map.version, .now) }
            let isMapUnchanged = seen.map { ContinuousClock.now - $0.at > Self.stallTimeout } ?? false
            // An unchanged map counts as a stall only if no handover is in progress, because a handover may
            // be waiting for running steps.
            let isStuck = if isMapUnchanged { await !control.isHandingOver } else { false }
            let hasSuccessor = map.nodes.contains {
                $0.isUp && $0.id != instance.node && $0.profile.weight > 0
            }
            // Extend the deadline while a handover waits for steps that requested a longer grace period.
            if await control.isDelayingHandover { deadline = .now + limit }
            return owned == 0 || !hasSuccessor || isStuck || ContinuousClock.now >= deadline
        }
        return owned
    }

    /// Transfers Raft leadership and asks the control plane to mark this node as down, so that other nodes do
    /// not have to wait for failure detection. Call this after the actor host has stopped.
    func announceShutdown() async {
        // Return early if no other voter is live, because no node could commit this node's `nodeDown`
        // command.
        guard await control.stopLeading() else { return }
        await wait(Self.departureTimeout) { [control] _ in await !control.isLeader }
        await wait(Self.departureTimeout) { [control] _ in await control.announceShutdown() }
    }

    private func wait(_ limit: Duration, until isDone: (ClusterMap) async -> Bool) async {
        let deadline = ContinuousClock.now + limit
        while ContinuousClock.now < deadline {
            if let map = control.maps.map, await isDone(map) { return }
            try? await Task.sleep(for: Self.pollInterval)
        }
    }
}
