import ApusBase

/// Maintains the desired number of voters on available nodes, and mirrors the Raft membership into the map.
/// It makes one change at a time and adds members as learners first. `Raft` validates each change again.
extension Controller {
    mutating func maintainVoters(_ map: ClusterMap, _ group: Group) -> Decision? {
        if let step = nextVoterListChange(map, group) {
            if let waiting = pendingVoterListChange, waiting.revision == map.voters.revision,
                now < waiting.until
            {
                return nil
            }
            pendingVoterListChange = (map.voters.revision, now + settings.retryTicks)
            return .propose([.changeVoters(step, map.voters.revision)])
        }
        if let waiting = pendingChange, waiting.group == group, now < waiting.until { return nil }
        guard let decision = nextChange(map, group) else { return nil }
        pendingChange = (group, now + settings.retryTicks)
        return decision
    }

    /// Returns the next change that brings the map's voter list closer to the Raft configuration, if any.
    private func nextVoterListChange(_ map: ClusterMap, _ group: Group) -> VoterChange? {
        let record = map.voters
        let leaves = (record.voters + record.learners).first { member in
            let isGone = !group.voters.contains(member)
            return isGone && (record.voters.contains(member) || !group.learners.contains(member))
                && record.voters != [member]
        }
        if let leaves { return .remove(leaves) }
        if let voter = group.voters.first(where: record.learners.contains) { return .promote(voter) }
        let isNew = group.members.first {
            map[$0.node]?.store == $0.store && !record.includes($0.node)
        }
        guard let isNew, record.learners.count < VoterList.learnersMax else { return nil }
        return .addLearner(isNew)
    }

    private func nextChange(_ map: ClusterMap, _ group: Group) -> Decision? {
        // Remove any member whose disk was replaced, because its Raft log and votes are lost (R12).
        func isLost(_ member: ReplicaID) -> Bool { map[member.node]?.store != member.store }
        if let lost = group.members.first(where: { isLost($0) && $0 != localReplica }), group.voters != [lost]
        {
            return .changeVoters(.remove(lost))
        }
        func mayStay(_ member: ReplicaID) -> Bool {
            !isLost(member) && map[member.node]?.isDraining == false && !isAbsent(member, map)
        }
        let voters = group.voters.filter(mayStay)
        let learners = group.learners.filter { mayStay($0) && map.isLive($0) }
        lazy var candidate = self.voterCandidate(map, group)
        let isFull = group.voters.count >= VoterList.votersMax
        if voters.count < desiredVoterCount(map), !isFull {
            // Add all learners before promoting any. This shortens the time during which the group has an
            // even number of voters.
            if voters.count + learners.count < desiredVoterCount(map), let candidate {
                return .changeVoters(.addLearner(candidate))
            }
            if let learner = learners.first { return .changeVoters(.promote(learner)) }
        }
        if voters == group.voters, voters.count == desiredVoterCount(map),
            let change = spreadAcrossZones(map, group, learners)
        {
            return .changeVoters(change)
        }
        let makesRoom = isFull && (candidate != nil || !learners.isEmpty)
        return nextRemoval(map, group, staying: voters, makesRoom: makesRoom)
    }

    /// Moves a voter to a zone that has at least two voters fewer than another zone (D83). The new voter
    /// joins as a learner, and `nextRemoval` removes the old voter after the promotion. A full group must
    /// remove the old voter first.
    private func spreadAcrossZones(_ map: ClusterMap, _ group: Group, _ learners: [ReplicaID]) -> VoterChange?
    {
        let countsByZone = countsByZone(group.voters, map)
        let largest: Int = countsByZone.values.max() ?? 0
        func isInSparseZone(_ member: ReplicaID) -> Bool {
            zone(member, map).map { countsByZone[$0, default: 0] + 1 < largest } ?? false
        }
        guard largest > 1, group.voters.allSatisfy(map.isLive) else { return nil }
        if let learner = learners.first(where: isInSparseZone) {
            guard group.voters.count >= VoterList.votersMax else { return .promote(learner) }
            return mostRedundantVoter(among: group.voters, map).map { .remove($0) }
        }
        guard group.learners.isEmpty, let candidate = voterCandidate(map, group), isInSparseZone(candidate)
        else { return nil }
        return .addLearner(candidate)
    }

    /// Returns a voter other than the leader in the zone with the most voters.
    private func mostRedundantVoter(among voters: [ReplicaID], _ map: ClusterMap) -> ReplicaID? {
        let countsByZone = countsByZone(voters, map)
        func zoneVoterCount(_ member: ReplicaID) -> Int {
            zone(member, map).flatMap { countsByZone[$0] } ?? 0
        }
        return voters.filter { $0 != localReplica }.max {
            (zoneVoterCount($0), $0) < (zoneVoterCount($1), $1)
        }
    }

    private func zone(_ member: ReplicaID, _ map: ClusterMap) -> String? { map[member.node]?.profile.zone }

    private func countsByZone(_ members: [ReplicaID], _ map: ClusterMap) -> [String: Int] {
        members.reduce(into: [:]) { countsByZone, member in
            if let zone = zone(member, map) { countsByZone[zone, default: 0] += 1 }
        }
    }

    /// Chooses a Raft member to remove. If that member is the leader, returns a leadership transfer instead.
    ///
    /// A voter is removed only after its replacement was added, unless the group has reached
    /// `VoterList.votersMax`. Removing one of three voters first would leave two, and the group would lose
    /// its quorum if either failed.
    private func nextRemoval(
        _ map: ClusterMap, _ group: Group, staying: [ReplicaID], makesRoom: Bool
    ) -> Decision? {
        // Include down nodes when computing the required number of voters, because they may return.
        let enough = Self.roundedDownToOdd(min(voterTarget(map), eligibleNodes(map).count))
        guard staying.count >= enough || makesRoom && !staying.isEmpty else { return nil }
        if staying.count >= enough, let learner = group.learners.first {
            return .changeVoters(.remove(learner))
        }
        let leaving = group.voters.filter { !staying.contains($0) }
        if let voter = leaving.first(where: { $0 != localReplica }) { return .changeVoters(.remove(voter)) }
        if !leaving.isEmpty { return staying.first(where: map.isLive).map { .handOver(to: $0) } }
        guard staying.count > enough else { return nil }
        let down: ReplicaID? = staying.first { $0 != localReplica && !map.isLive($0) }
        return (down ?? mostRedundantVoter(among: staying, map)).map { .changeVoters(.remove($0)) }
    }

    private func isAbsent(_ member: ReplicaID, _ map: ClusterMap) -> Bool {
        let graceTicks = min(settings.downGraceTicks, Settings.voterGraceTicksMax)
        return member != localReplica && map[member.node]?.liveness == .down
            && !isExpectedBack(member.node, within: graceTicks)
    }

    /// Chooses a running node to add to the Raft group. Prefers the zone with the fewest Raft members, and
    /// then the lowest node ID.
    private func voterCandidate(_ map: ClusterMap, _ group: Group) -> ReplicaID? {
        let countsByZone = countsByZone(group.members, map)
        let free = eligibleNodes(map).filter { node in
            node.isUp && !group.members.includes(node.id)
        }
        return free.min {
            (countsByZone[$0.profile.zone] ?? 0, $0.id) < (countsByZone[$1.profile.zone] ?? 0, $1.id)
        }?.replica
    }

    private func eligibleNodes(_ map: ClusterMap) -> [NodeState] { map.nodes.filter { !$0.isDraining } }

    private func voterTarget(_ map: ClusterMap) -> Int {
        let isLarge = map.nodes.count >= settings.fiveVotersNodesMin
        return isLarge ? max(map.settings.voterTarget, 5) : map.settings.voterTarget
    }

    /// Returns the desired number of voters. The number is odd, because an even number tolerates no
    /// additional failure.
    func desiredVoterCount(_ map: ClusterMap) -> Int {
        Self.roundedDownToOdd(min(voterTarget(map), eligibleNodes(map).count { $0.isUp }))
    }

    private static func roundedDownToOdd(_ number: Int) -> Int { max(1, number - (number + 1) % 2) }
}
