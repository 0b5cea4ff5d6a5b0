import ApusBase
import ApusReplicationCore

/// A seeded simulation of one partition on a few nodes. The control plane is linearizable by construction,
/// the network loses, duplicates and reorders packets, and crashes lose unsynced writes. The invariants are
/// checked after every step.
struct ReplicaWorld {
    struct Violation: Error, CustomStringConvertible {
        var description: String
    }

    /// A node's durable state, which survives crashes.
    struct Disk {
        var store: StoreID
        var incarnation: UInt32 = 0
        var promisedEpoch = Epoch(rawValue: 0)
        var base = LogMark.origin
        var baseEpochs: [EpochStart] = []
        var records: [LogRecord] = []
        var appliedPosition = LogPosition.zero
        var isDamaged: Bool = false

        var tail: LogTail {
            var tail = LogTail(base: base, epochs: baseEpochs)
            for record in records { tail.append(record) }
            return tail
        }

        mutating func apply(_ write: DiskWrite) {
            switch write {
            case .log(_, .adopt(let epoch)): promisedEpoch = max(promisedEpoch, epoch)
            case .log(_, .truncate(let position)): records.removeAll { $0.mark.position > position }
            case .log(_, .append(let new)): records += new
            case .snapshot(let mark, let epochs, _):
                (base, baseEpochs, records, appliedPosition) = (mark, epochs, [], mark.position)
                isDamaged = false
            }
        }

        func hash(at position: LogPosition) -> UInt64? {
            if position == base.position { return base.hash }
            guard position > base.position else { return nil }
            let index = Int(position.rawValue - base.position.rawValue - 1)
            return index < records.count ? records[index].mark.hash : nil
        }
    }

    /// A pending disk write. A snapshot is ordered with the other writes and replaces the whole log.
    enum DiskWrite {
        case log(ticket: UInt64, LogWrite)
        case snapshot(LogMark, [EpochStart], Epoch)
    }

    struct Process {
        var replica: Replica
        var instance: NodeIncarnation
        var pendingWrites: [DiskWrite] = []
        /// A received snapshot that awaits the replica's decision to install or discard it.
        var receivedSnapshot: DiskWrite?
        var servingEpoch: Epoch?
        var isLeading = false
        /// The index of the latest map that the process has received.
        var mapIndex = 0
        /// The index of the map that contains the process's registration.
        var mapAtStart: Int
    }

    struct Node {
        var disk: Disk
        var process: Process?
    }

    enum Packet {
        case message(ReplicaMessage, from: NodeIncarnation)
        case snapshot(LogMark, [EpochStart], Epoch)
    }

    let settings: WorldSettings
    var rules: ReplicationRules
    var random: SplitMix64
    var now: UInt64 = 1_000_000
    var nodes: [Node] = []
    var network: [(to: Int, packet: Packet)] = []
    /// Every configuration that the control plane has decided, indexed by `Process.mapIndex`.
    var maps: [PartitionConfiguration] = []
    var registeredInstances: [NodeIncarnation] = []
    var requests: [MembershipRequest] = []
    var trace: [String] = []
    var nextStore: UInt64 = 1
    var nextValue: UInt64 = 1
    /// The hash of the record acknowledged to clients at each position.
    var acknowledgedHashes: [LogPosition: UInt64] = [:]
    var acknowledgedEnd = LogPosition.zero
    var crashesLeft: Int
    var wipesLeft: Int
    var commitCount = 0
    var damageCount: Int = 0

    init(seed: UInt64, rules: ReplicationRules, settings: WorldSettings) {
        random = SplitMix64(seed: seed)
        self.rules = rules
        self.settings = settings
        crashesLeft = settings.crashesMax
        wipesLeft = settings.wipesMax
        for index in 0..<settings.nodeCount {
            nodes.append(Node(disk: Disk(store: freshStore()), process: nil))
            registeredInstances.append(
                NodeIncarnation(
                    node: Self.id(index), incarnation: Incarnation(rawValue: 0),
                    store: nodes[index].disk.store))
        }
        maps = [
            PartitionConfiguration(
                epoch: Epoch(rawValue: 0), revision: 0, owner: nil,
                inSync: registeredInstances.prefix(settings.replicaCount).map(\.replica),
                learners: registeredInstances.dropFirst(settings.replicaCount).map(\.replica))
        ]
        for index in nodes.indices { start(index) }
    }

    static func id(_ index: Int) -> NodeID { NodeID(rawValue: UInt64(index + 1)) }
    static func index(_ node: NodeID) -> Int { Int(node.rawValue) - 1 }

    mutating func freshStore() -> StoreID {
        defer { nextStore += 1 }
        return StoreID(high: nextStore, low: 0)
    }

    mutating func randomBool(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }

    mutating func addTrace(_ text: @autoclosure () -> String) {
        if settings.isTracing { trace.append("\(now / 1000) ms  \(text())") }
    }

    var config: PartitionConfiguration { maps[maps.count - 1] }

    mutating func decide(_ change: (inout PartitionConfiguration) -> Void) {
        var next = config
        next.revision += 1
        change(&next)
        next.inSync.sort()
        next.learners.sort()
        maps.append(next)
        addTrace(
            "control plane: epoch \(next.epoch.rawValue).\(next.revision) owner "
                + (next.owner?.description ?? "none")
                + " in sync \(next.inSync) learning \(next.learners)")
    }

    // MARK: Processes

    /// Starts a process and registers it with the control plane. The node loses its ownership of the
    /// partition. It remains a replica unless its disk was replaced.
    mutating func start(_ index: Int) {
        nodes[index].disk.incarnation += 1
        let disk = nodes[index].disk
        let instance = NodeIncarnation(
            node: Self.id(index), incarnation: Incarnation(rawValue: disk.incarnation), store: disk.store)
        let former = registeredInstances[index]
        registeredInstances[index] = instance
        let rules = rules
        decide { map in
            let voids: ReplicationRules =
                former.store == instance.store ? .oneIncarnationPerEpoch : .grantBoundToStore
            if map.owner?.node == instance.node, rules.contains(voids) { map.owner = nil }
            guard former.store != instance.store else { return }
            map.learners.removeAll { $0 == former.replica }
            // The disk was replaced. If the node is in the in-sync set, mark its old replica as leaving,
            // because only the owner may remove it (R19). Otherwise add the new disk as a learner.
            if map.inSync.contains(where: { $0.node == instance.node }) {
                map.leavingReplicas.append(former.replica)
            } else {
                map.learners.append(instance.replica)
            }
        }
        var replica = Replica(
            partition: PartitionID(0), me: instance, log: disk.tail,
            promised: max(disk.promisedEpoch, disk.tail.end.epoch), committed: disk.appliedPosition,
            settings: settings.replication)
        replica.rules = rules
        nodes[index].process = Process(replica: replica, instance: instance, mapAtStart: maps.count - 1)
        addTrace("\(instance) starts, log ends at \(disk.tail.end), promised \(disk.promisedEpoch.rawValue)")
        if disk.isDamaged { perform(.stateStoreDamaged("at the start"), at: index) }
    }

    mutating func crash(_ index: Int) {
        guard let process = nodes[index].process else { return }
        // A random prefix of the pending writes reaches the disk.
        let survivors = Int.random(in: 0...process.pendingWrites.count, using: &random)
        for write in process.pendingWrites.prefix(survivors) { nodes[index].disk.apply(write) }
        nodes[index].process = nil
        addTrace(
            "\(process.instance) crashes; \(survivors) of \(process.pendingWrites.count) writes had arrived")
        linksChanged(Self.id(index))
    }

    func isDiskIntact(_ replica: ReplicaID) -> Bool {
        nodes[Self.index(replica.node)].disk.store == replica.store
    }

    /// Whether another intact disk would remain in the in-sync set, even if a pending drop request is
    /// applied.
    func canLoseDisk(_ index: Int) -> Bool {
        let dropped = requests.compactMap { request -> ReplicaID? in
            guard case .drop(let replica) = request.change, request.revision == config.revision else {
                return nil
            }
            return replica
        }
        return (dropped.map(Optional.init) + [nil]).allSatisfy { dropped in
            config.inSync.contains { $0 != dropped && $0.node != Self.id(index) && isDiskIntact($0) }
        }
    }

    mutating func wipe(_ index: Int) {
        let incarnation = nodes[index].disk.incarnation
        nodes[index].disk = Disk(store: freshStore(), incarnation: incarnation)
        addTrace("node \(index + 1) gets an empty disk")
    }

    /// Damages a state store, if an intact in-sync replica remains.
    mutating func damage(_ index: Int) {
        guard canLoseDisk(index), nodes[index].process?.replica.isInstalling != true else { return }
        damageCount += 1
        nodes[index].disk.isDamaged = true
        // The mesh delivers no earlier acknowledgement after the report, and no snapshot after its transfer.
        network.removeAll { receiver, packet in
            guard case .message(_, let sender) = packet else { return receiver == index }
            return sender.node == Self.id(index)
        }
        addTrace("the state store of node \(index + 1) is damaged")
        perform(.stateStoreDamaged("while running"), at: index)
    }

    mutating func linksChanged(_ node: NodeID) {
        for index in nodes.indices where nodes[index].process != nil {
            perform(.linkChanged(node), at: index)
        }
    }

    // MARK: Event handling

    mutating func perform(_ event: ReplicaEvent, at index: Int) {
        guard var process = nodes[index].process else { return }
        let effects = process.replica.handle(event, now: now)
        // Scanning the log after every event would slow down the randomized tests.
        if case .configured = event { process.replica.assertInvariants() }
        nodes[index].process = process
        for effect in effects { perform(effect, at: index) }
    }

    private mutating func perform(_ effect: ReplicaEffect, at index: Int) {
        guard let process = nodes[index].process else { return }
        switch effect {
        case .persist(let ticket, let write):
            let isAdoption = if case .adopt = write { true } else { false }
            if process.replica.isInstalling, !isAdoption {
                failures.append("\(process.instance) writes \(write) over a snapshot")
            }
            nodes[index].process?.pendingWrites.append(.log(ticket: ticket, write))
        case .send(let message, let node):
            guard network.count < settings.packetsMax else { return }
            network.append((Self.index(node), .message(message, from: process.instance)))
        case .committed(let position): handleCommit(position, at: index)
        case .lead(let epoch, _):
            nodes[index].process?.isLeading = true
            addTrace("\(process.instance) leads epoch \(epoch.rawValue) after \(process.replica.log.end)")
            append(at: index)
        case .serve(let epoch):
            nodes[index].process?.servingEpoch = epoch
            addTrace("\(process.instance) serves epoch \(epoch.rawValue)")
        case .standDown(let epoch):
            nodes[index].process?.servingEpoch = nil
            nodes[index].process?.isLeading = false
            addTrace("\(process.instance) is no longer the owner of epoch \(epoch.rawValue)")
        case .propose(let request):
            addTrace(
                "\(process.instance) asks for \(request.change) "
                    + "at \(request.epoch.rawValue).\(request.revision)")
            if requests.count < 4 { requests.append(request) }
        case .handOver(let instance, let revision):
            guard config.revision == revision, registeredInstances[Self.index(instance.node)] == instance,
                config.inSync.contains(instance.replica)
            else { return }
            addTrace("\(process.instance) hands over to \(instance), whose log reaches further")
            decide { map in
                map.epoch = Epoch(rawValue: map.epoch.rawValue + 1)
                map.owner = instance
            }
        case .readLog(let replica, let position, _):
            perform(.logRead(for: replica, after: position, records: read(index, after: position)), at: index)
        case .sendSnapshot(let replica): sendSnapshot(from: index, to: replica)
        case .installSnapshot(let mark, _):
            guard let snapshot = process.receivedSnapshot else { return }
            addTrace("\(process.instance) installs a snapshot up to \(mark)")
            nodes[index].process?.pendingWrites.append(snapshot)
        case .discardSnapshot: nodes[index].process?.receivedSnapshot = nil
        case .saveTail: perform(.tailSaved(didSucceed: true), at: index)
        case .readConfirmed, .readLost, .removeCopy: break
        case .damaged(let reason):
            // After a missed log check, a replica reports a conflict instead of truncating its log (R270).
            if process.replica.missedLogCheck?.overlooked(process.replica.log.end) == true { break }
            if !nodes[index].disk.isDamaged { failures.append("\(process.instance) is damaged: \(reason)") }
        }
    }

    /// Violations found while handling events, reported after each step.
    var failures: [String] = []

    private func read(_ index: Int, after position: LogPosition) -> [LogRecord]? {
        let disk = nodes[index].disk
        guard position >= disk.base.position else { return nil }
        let records = disk.records.drop { $0.mark.position <= position }.prefix(3)
        return records.isEmpty ? nil : Array(records)
    }

    private mutating func sendSnapshot(from index: Int, to replica: ReplicaID) {
        guard let process = nodes[index].process, let epoch = process.replica.owner?.epoch else { return }
        if nodes[index].disk.isDamaged { failures.append("\(process.instance) copies damaged data") }
        var committed = min(process.replica.commitPosition, process.replica.durablePosition)
        // A state store lags behind the commits, so a snapshot may end before a damaged replica's log.
        if damageCount > 0 { committed = nodes[index].disk.base.position }
        if let mark = process.replica.log.mark(at: committed) ?? nodes[index].disk.tail.mark(at: committed) {
            let epochs = process.replica.log.epochs.filter { $0.firstPosition <= committed }
            network.append((Self.index(replica.node), .snapshot(mark, epochs, epoch)))
            addTrace("\(process.instance) sends a snapshot up to \(mark) to \(replica)")
        }
        perform(.snapshotEnded(replica), at: index)
    }

    mutating func append(at index: Int) {
        guard let process = nodes[index].process, process.isLeading,
            let epoch = process.replica.owner?.epoch
        else { return }
        let end = process.replica.log.end
        let value = nextValue
        nextValue += 1
        var hash = SplitMix64(seed: end.hash &+ value &* 31 &+ epoch.rawValue)
        let mark = LogMark(position: end.position.next, epoch: epoch, hash: hash.next())
        addTrace("\(process.instance) appends \(mark) value \(value)")
        let bytes = withUnsafeBytes(of: value.littleEndian) { Array($0) }
        perform(.append([LogRecord(mark: mark, previousHash: end.hash, bytes: bytes)]), at: index)
        if !rules.contains(.outputGate) { release(through: mark.position, at: index) }
    }

    // MARK: Commits

    private mutating func handleCommit(_ position: LogPosition, at index: Int) {
        guard let process = nodes[index].process else { return }
        if process.replica.owner != nil { release(through: position, at: index) }
        addTrace("\(process.instance) knows \(position.rawValue) as committed")
    }

    /// Records the hashes up to `position` as acknowledged to clients, and checks them against earlier
    /// acknowledgments.
    private mutating func release(through position: LogPosition, at index: Int) {
        guard let process = nodes[index].process else { return }
        var next = acknowledgedEnd.next
        while next <= position {
            guard let hash = process.replica.log.mark(at: next)?.hash ?? nodes[index].disk.hash(at: next)
            else {
                break
            }
            acknowledgedHashes[next] = hash
            acknowledgedEnd = next
            commitCount += 1
            next = next.next
        }
        // This owner's log must agree with all earlier acknowledgments.
        var earlier = position
        while earlier > .zero, let known = acknowledgedHashes[earlier] {
            guard
                let hash = process.replica.log.mark(at: earlier)?.hash ?? nodes[index].disk.hash(at: earlier)
            else { break }
            if hash != known {
                failures.append(
                    "two values acknowledged at \(earlier.rawValue), the second by \(process.instance)")
            }
            earlier = LogPosition(rawValue: earlier.rawValue - 1)
        }
    }

    /// Checks that every intact in-sync disk has every acknowledged record (I1) with the same value (I2), and
    /// that at most one node serves each epoch (I3).
    func checkInvariants() throws {
        if let failure = failures.first { throw Violation(description: failure) }
        guard config.inSync.contains(where: isDiskIntact) else {
            throw Violation(description: "no disk of the in-sync set \(config.inSync) remains")
        }
        for member in config.inSync {
            let node = nodes[Self.index(member.node)]
            guard node.disk.store == member.store, acknowledgedEnd > .zero else { continue }
            let end = acknowledgedEnd
            guard node.disk.base.position < end || node.disk.base.position == end else { continue }
            let hash = node.disk.hash(at: end)
            if hash != acknowledgedHashes[end] {
                throw Violation(
                    description: "acknowledged record \(end.rawValue) is "
                        + (hash == nil ? "missing" : "another one") + " at \(member)")
            }
        }
        var servers: Set<Epoch> = []
        for node in nodes {
            guard let epoch = node.process?.servingEpoch else { continue }
            guard !node.disk.isDamaged else { throw Violation(description: "a damaged replica serves") }
            guard servers.insert(epoch).inserted else {
                throw Violation(description: "two nodes serve epoch \(epoch.rawValue)")
            }
        }
    }
}

struct WorldSettings {
    var nodeCount = 3
    var replicaCount = 2
    var stepCount = 400
    var crashesMax = 4
    var wipesMax = 1
    /// The step from which one state store is damaged, if any.
    var damageStep: Int?
    var epochsMax = 8
    var valuesMax = 40
    var packetsMax = 24
    var isTracing = false
    /// Whether the control plane rejects membership changes with an outdated revision or incarnation (R8).
    var checksRequests = true
    /// Whether any registered node may be promoted, which violates R4.
    var promotesOutOfSyncNodes = false
    /// Whether a promotion drops all other in-sync replicas, which violates R19.
    var promotionDropsFollowers = false
    var replication = ReplicationSettings()

    init() {
        replication.expandAfterMicros = 20_000
        replication.shrinkAfterMicros = 60_000
        replication.resendAfterMicros = 30_000
        replication.announceAfterMicros = 5_000
        replication.logCheckTimeoutMicros = 300_000
        replication.tailBytesMax = 40
        replication.windowBytesMax = 64
        replication.appendBytesMax = 24
    }
}
