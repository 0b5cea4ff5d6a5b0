import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// Fault injection. Faults stay within the cluster's guarantees: they never destroy all replicas.
extension Simulation {
    /// Injects a fault on a random machine. Returns false if the fault was not applicable.
    func inject(_ kind: FaultKind) -> Bool {
        let machine = machines[Int(draw(0...UInt64(machines.count - 1)))]
        let index = machine.index
        mixIntoHash(UInt64(index), now)
        switch kind {
        case .crash:
            guard machine.process != nil else { return false }
            stop(index, "it crashes")
            events.schedule(.start(machine: index), at: now + draw(1_000...4_000_000))
        case .wipe:
            guard canLoseDisk(index) else { return false }
            stop(index, "its disk is lost")
            replaceDisk(index)
        case .image: machine.image = machine.disk
        case .rollback:
            guard rollBack(machine) else { return false }
        case .pause:
            guard let process = machine.process else { return false }
            process.pausedUntil = now + draw(10_000...3_000_000)
        case .cut: cutNetwork()
        case .reset:
            let other = Int(draw(0...UInt64(machines.count - 1)))
            guard other != index else { return false }
            resetLink(index, other)
        case .slowDisk: machine.latencyFactor = randomBool(50) ? 1 : draw(2...2_000)
        case .falseAlarm:
            guard declareDown(index) else { return false }
        case .election:
            guard triggerElection(machine) else { return false }
        case .trim: trim(index)
        case .setBack:
            guard restoreLiveImage(machine) else { return false }
        case .leave:
            guard let process = machine.process, process.leavesAt == nil else { return false }
            process.leavesAt = now + draw(100_000...4_000_000)
            process.client.condition.isLeaving = true
        case .drain:
            guard drain(index) else { return false }
        case .clockJump:
            guard setClock(index) else { return false }
        case .damagedStore, .readError, .damagedRow, .damagedJournal, .lowSpace, .forcedPromotion:
            guard StorageFaults(simulation: self).inject(kind, on: machine) else { return false }
        }
        count(kind)
        addTrace("fault: \(kind.rawValue) m\(index)")
        return true
    }

    /// Restores a disk image that predates the last confirmed incarnation, so that R15 can detect it. The
    /// Raft state is preserved, because Raft does not tolerate lost votes, and a voter can vote before it is
    /// rejected.
    private func rollBack(_ machine: SimulatedMachine) -> Bool {
        guard var image = machine.image, let node = checker.decidedMap?[Self.node(machine.index)],
            image.store == machine.disk.store, image.store == node.store,
            image.incarnation < node.disk.persistedIncarnation, canLoseDisk(machine.index)
        else { return false }
        stop(machine.index, "its disk goes back to an earlier state")
        image.raft = machine.disk.raft
        machine.disk = image
        machine.image = nil
        events.schedule(.start(machine: machine.index), at: now + draw(1_000...2_000_000))
        return true
    }

    /// Rolls the disk back to a copy from the same incarnation, so that the data loss looks like an ordinary
    /// crash (R20). If there is no such copy, saves one instead. Returns false if the fault cannot be
    /// injected.
    ///
    /// The disk counts as lost until it catches up, so `canLoseDisk` must hold. The owner's log check timeout
    /// outlasts the fault phase, so the other replicas always respond in time.
    private func restoreLiveImage(_ machine: SimulatedMachine) -> Bool {
        guard machine.files == nil else { return false }
        guard var image = machine.liveImage, image.store == machine.disk.store,
            image.incarnation == machine.disk.incarnation
        else {
            machine.liveImage = machine.disk
            return true
        }
        guard canLoseDisk(machine.index) else { return false }
        stop(machine.index, "its disk goes back to an earlier state of the same life")
        for (number, stored) in machine.disk.partitions.enumerated() {
            let partition = PartitionID(number)
            machine.lostEnds[partition] = machine.lostEnd(of: partition) ?? stored.end
        }
        image.raft = machine.disk.raft
        machine.disk = image
        machine.liveImage = nil
        if settings.storage != nil, randomBool(40) { StorageFaults(simulation: self).failPower() }
        events.schedule(.start(machine: machine.index), at: now + draw(1_000...2_000_000))
        return true
    }

    /// Makes the leader trigger an election on another voter, whose log may be incomplete.
    private func triggerElection(_ machine: SimulatedMachine) -> Bool {
        guard let leader = machines.first(where: { $0.process?.server.isLeader == true }),
            let raft = leader.process?.server.raft, machine.index != leader.index,
            let target = raft.configuration.voters.first(where: { Self.machine($0.node) == machine.index })
        else { return false }
        let message = Raft.Message(from: raft.id, to: target, term: raft.term, body: .timeoutNow)
        send(.raft(message), from: leader.index, to: machine.index, isControl: true)
        return true
    }

    func replaceDisk(_ index: Int) {
        machines[index].disk = emptyDisk()
        machines[index].files = makeMachineFiles()
        machines[index].image = nil
        machines[index].lostEnds = [:]
        machines[index].rejectionReason = nil
        events.schedule(.start(machine: index), at: now + draw(1_000...2_000_000))
    }

    func isIntact(_ replica: ReplicaID) -> Bool {
        let machine = machines[Self.machine(replica.node)]
        return machine.disk.store == replica.store && machine.rejectionReason == nil
            && !checker.isRolledBack(machine) && !machine.hasLostRecords && !machine.disk.isJournalDamaged
    }

    /// Returns whether every partition and the control plane would survive the loss of this disk. Each
    /// in-sync set needs another intact disk, even after a pending removal.
    func canLoseDisk(_ index: Int) -> Bool {
        guard let map = checker.decidedMap else { return false }
        let node = Self.node(index)
        func isLeft(_ members: [ReplicaID]) -> Bool {
            members.contains { $0.node != node && isIntact($0) }
        }
        for (number, partition) in map.partitions.enumerated() where partition.inSync.includes(node) {
            let dropped = requestedRemovals[PartitionID(number)]?.candidates(at: partition) ?? []
            for former in dropped + [nil] {
                guard isLeft(partition.inSync.filter { $0 != former }) else { return false }
            }
        }
        // Require an intact Raft majority in every current or pending configuration, even if a learner is
        // then promoted to voter.
        for configuration in machines.flatMap(configurations(of:)) {
            for promoted in configuration.learners.map({ [$0] }) + [[]] {
                let voters = configuration.voters + promoted
                guard voters.contains(where: { $0.node == node }) else { continue }
                guard voters.count(where: { $0.node != node && isIntact($0) }) * 2 > voters.count else {
                    return false
                }
            }
        }
        return true
    }

    private func configurations(of machine: SimulatedMachine) -> [Raft.Configuration] {
        if let raft = machine.process?.server.raft {
            return [raft.configuration] + (raft.pendingConfiguration.map { [$0] } ?? [])
        }
        let state = machine.disk.raft
        for entry in state.entries.reversed() {
            if case .configuration(let configuration) = entry.payload { return [configuration] }
        }
        return [state.snapshot.configuration]
    }

    private func cutNetwork() {
        if !network.cuts.isEmpty, randomBool(70) { return healNetwork() }
        let all = Array(machines.indices)
        let side = all.filter { _ in randomBool(40) }
        let isOneWay = randomBool(30)
        for one in side {
            for other in all where !side.contains(other) {
                network.cut(one, other)
                if !isOneWay { network.cut(other, one) }
            }
        }
        addTrace("the network is cut: \(side)\(isOneWay ? " are not heard" : "")")
    }

    func healNetwork() {
        checkProgress()
        let pairs = Set(network.cuts.map { $0.sorted() }).sorted { $0.lexicographicallyPrecedes($1) }
        network.heal()
        for pair in pairs { resetLink(pair[0], pair[1]) }
        addTrace("the network is whole")
    }

    func trim(_ index: Int) {
        guard let process = machines[index].process, let replication = process.replication else { return }
        for replica in replication.replicas.all {
            let safe = min(replica.commitPosition, replica.durablePosition)
            machines[index].disk.partitions[Int(replica.partition.rawValue)].trim(through: safe)
        }
    }

    func heal() {
        injectsFaults = false
        addTrace("everything is healed")
        healNetwork()
        for machine in machines {
            machine.latencyFactor = 1
            machine.syncDelayMicros = 0
            machine.freeSpace = .ample
            machine.process?.pausedUntil = now
            if machine.process == nil { events.schedule(.start(machine: machine.index), at: now + 1) }
        }
    }
}
