import ApusBase
import ApusReplicationCore

extension ReplicaWorld {
    /// Runs one seed: a phase with faults, and then a fault-free phase that must make progress.
    static func run(
        seed: UInt64, rules: ReplicationRules = .all, settings: WorldSettings = WorldSettings()
    ) throws -> ReplicaWorld {
        var world = ReplicaWorld(seed: seed, rules: rules, settings: settings)
        do {
            for number in 0..<settings.stepCount {
                if let first = settings.damageStep, number >= first, world.damageCount == 0 {
                    world.damage(number % settings.nodeCount)
                }
                world.step()
                try world.checkInvariants()
            }
            if rules == .all { try world.converge() }
        } catch let violation as Violation {
            throw Violation(
                description: "seed \(seed): \(violation)\n" + world.trace.suffix(400).joined(separator: "\n"))
        }
        return world
    }

    mutating func step() {
        let index = Int.random(in: nodes.indices, using: &random)
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<14: if nextValue < settings.valuesMax { append(at: index) }
        case 14..<34: persistNext(index)
        case 34..<62: deliver()
        case 62..<74: flush(index)
        case 74..<82: advanceClock()
        case 82..<88: learnMap(index)
        case 88..<92: decideRequest()
        case 92..<95: promoteRandomMember()
        case 95..<96: toggleRandomLeavingMark()
        case 96..<97: trimJournal(index)
        default: fail(index)
        }
    }

    private mutating func persistNext(_ index: Int) {
        guard let write = nodes[index].process?.pendingWrites.first else { return }
        nodes[index].process?.pendingWrites.removeFirst()
        nodes[index].disk.apply(write)
        switch write {
        case .log(let ticket, _): perform(.persisted(ticket: ticket), at: index)
        case .snapshot(let mark, let epochs, let epoch):
            perform(.snapshotInstalled(mark, epochs: epochs, epoch: epoch), at: index)
        }
    }

    private mutating func deliver() {
        guard !network.isEmpty else { return }
        let place = Int.random(in: network.indices, using: &random)
        let packet = network[place]
        // Occasionally duplicate or drop the packet.
        if !randomBool(8) { network.remove(at: place) }
        if randomBool(5) { return }
        receive(packet.packet, at: packet.to)
    }

    private mutating func receive(_ packet: Packet, at index: Int) {
        guard let process = nodes[index].process else { return }
        switch packet {
        case .message(let message, let sender): perform(.received(message, from: sender), at: index)
        case .snapshot(let mark, let epochs, let epoch):
            guard !process.replica.isInstalling else { return }
            nodes[index].process?.receivedSnapshot = .snapshot(mark, epochs, epoch)
            perform(.snapshotReady(mark, epochs: epochs, epoch: epoch), at: index)
        }
    }

    private mutating func flush(_ index: Int) { perform(.flush, at: index) }

    private mutating func advanceClock() {
        now += UInt64.random(in: 1_000...40_000, using: &random)
        for index in nodes.indices { perform(.tick, at: index) }
    }

    private mutating func learnMap(_ index: Int) {
        guard let process = nodes[index].process else { return }
        let first =
            rules.contains(.learnsEpochsFirst) ? max(process.mapIndex, process.mapAtStart) : process.mapIndex
        let version = Int.random(in: first..<maps.count, using: &random)
        nodes[index].process?.mapIndex = version
        perform(.configured(maps[version]), at: index)
    }

    /// Picks a pending membership request, and either drops it or applies it if it is still valid (R2, R8).
    private mutating func decideRequest() {
        guard !requests.isEmpty else { return }
        let place = Int.random(in: requests.indices, using: &random)
        let request = requests[place]
        if !randomBool(20) { requests.remove(at: place) }
        if randomBool(10) { return }
        guard request.epoch == config.epoch,
            request.revision == config.revision || !settings.checksRequests
        else { return }
        switch request.change {
        case .drop(let replica):
            guard config.owner?.replica != replica, config.inSync.contains(replica), config.inSync.count > 1
            else { return }
            let present = registeredInstances[Self.index(replica.node)].replica
            decide { map in
                map.inSync.removeAll { $0 == replica }
                map.leavingReplicas.removeAll { $0 == replica }
                map.learners.append(present)
            }
        case .add(let instance):
            guard registeredInstances[Self.index(instance.node)] == instance || !settings.checksRequests
            else {
                for index in nodes.indices { perform(.changeRefused(request), at: index) }
                return
            }
            guard !config.inSync.contains(where: { $0.node == instance.node }) else { return }
            let replica = registeredInstances[Self.index(instance.node)].replica
            decide { map in
                map.learners.removeAll { $0.node == instance.node }
                map.inSync.append(replica)
            }
        }
    }

    /// Promotes a random registered in-sync member (R4), even if the current owner is healthy.
    private mutating func promoteRandomMember() {
        guard config.epoch.rawValue < settings.epochsMax else { return }
        let candidates = registeredInstances.filter { instance in
            config.inSync.contains(instance.replica) || settings.promotesOutOfSyncNodes
        }
        guard let instance = candidates.randomElement(using: &random),
            config.owner == nil || randomBool(40)
        else { return }
        let isAlone = settings.promotionDropsFollowers
        decide { map in
            map.epoch = Epoch(rawValue: map.epoch.rawValue + 1)
            map.owner = instance
            // Keep the other members in the in-sync set even if they are down (R19), unless the test disables
            // that rule.
            let others = map.inSync.filter { $0.node != instance.node }
            map.inSync = [instance.replica]
            map.learners.removeAll { $0 == instance.replica }
            if isAlone { map.learners += others } else { map.inSync += others }
        }
    }

    /// Marks a random replica as leaving, or clears its mark. A marked replica stays a member until the owner
    /// requests its removal.
    private mutating func toggleRandomLeavingMark() {
        guard let replica = (config.inSync + config.learners).randomElement(using: &random),
            registeredInstances[Self.index(replica.node)].replica == replica
        else { return }
        var next = config
        if next.leavingReplicas.contains(replica) {
            next.leavingReplicas.removeAll { $0 == replica }
        } else {
            next.leavingReplicas.append(replica)
        }
        maps.append(next)
        addTrace("control plane: leaving \(next.leavingReplicas)")
    }

    /// Trims committed and applied records from the journal.
    private mutating func trimJournal(_ index: Int) {
        guard let process = nodes[index].process else { return }
        let safe = min(
            process.replica.commitPosition, process.replica.durablePosition, process.replica.log.base.position
        )
        while let first = nodes[index].disk.records.first, first.mark.position <= safe {
            let start = nodes[index].disk.baseEpochs.last?.epoch
            if start.map({ first.mark.epoch > $0 }) ?? true {
                nodes[index].disk.baseEpochs.append(
                    EpochStart(epoch: first.mark.epoch, first: first.mark.position))
            }
            nodes[index].disk.base = first.mark
            nodes[index].disk.records.removeFirst()
        }
        nodes[index].disk.appliedPosition = max(
            nodes[index].disk.appliedPosition, nodes[index].disk.base.position)
    }

    private mutating func fail(_ index: Int) {
        if nodes[index].process == nil {
            // Replace a disk only if another in-sync replica has all the data.
            if wipesLeft > 0, canLoseDisk(index), randomBool(40) {
                wipesLeft -= 1
                wipe(index)
            }
            return start(index)
        }
        guard crashesLeft > 0 else { return }
        crashesLeft -= 1
        crash(index)
    }

    /// Runs without faults, and checks that the partition serves and that all replicas catch up.
    mutating func converge() throws {
        for index in nodes.indices where nodes[index].process == nil { start(index) }
        var settled = config
        settled.leavingReplicas.removeAll { registeredInstances[Self.index($0.node)].replica == $0 }
        maps.append(settled)
        let goal = acknowledgedEnd
        for round in 0..<4_000 {
            if config.owner == nil,
                let instance = registeredInstances.first(where: { config.inSync.contains($0.replica) })
            {
                decide { map in
                    map.epoch = Epoch(rawValue: map.epoch.rawValue + 1)
                    map.owner = instance
                }
            }
            now += 5_000
            for index in nodes.indices {
                if let process = nodes[index].process, process.mapIndex < maps.count - 1 || round % 50 == 0 {
                    nodes[index].process?.mapIndex = maps.count - 1
                    perform(.configured(config), at: index)
                }
                while nodes[index].process?.pendingWrites.isEmpty == false { persistNext(index) }
                perform(.tick, at: index)
                perform(.flush, at: index)
            }
            for _ in 0..<network.count {
                let packet = network.removeFirst()
                receive(packet.packet, at: packet.to)
            }
            decideRequest()
            try checkInvariants()
            let owners = nodes.indices.filter { nodes[$0].process?.servingEpoch == config.epoch }
            guard let owner = owners.first, acknowledgedEnd > goal || appendOnce(owner) else { continue }
            let ends = Set(nodes.map { $0.process?.replica.durablePosition ?? .zero })
            if acknowledgedEnd > goal, config.inSync.count == nodes.count, ends.count == 1 { return }
        }
        throw Violation(
            description: "no progress: acknowledged \(acknowledgedEnd.rawValue), map \(config), ends "
                + nodes.map {
                    $0.process.map { "\($0.replica.log.end) durable \($0.replica.durablePosition.rawValue)" }
                        ?? "-"
                }
                .joined(separator: ", "))
    }

    private mutating func appendOnce(_ index: Int) -> Bool {
        append(at: index)
        return true
    }
}
