import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// Checks invariants I1 to I20 (`docs/internals/invariants.md`) with a global view of the simulated cluster,
/// and records the first violation.
struct Checker {
    private(set) var failure: String?
    /// Whether acknowledged records may be lost, which disables I1, I2, I5, I7 and I12.
    var acceptsLoss: Bool = false
    /// The newest partition map that Raft has committed.
    var decidedMap: ClusterMap?
    /// The last record of each partition that was acknowledged to a client.
    private(set) var lastAcknowledged: [PartitionID: (position: LogPosition, hash: UInt64)] = [:]
    private var commits: [PartitionID: [LogPosition: UInt64]] = [:]
    private var servers: [PartitionID: [Epoch: Int]] = [:]
    private var leaders: [Raft.Term: ReplicaID] = [:]
    private var versions: [Int: MapVersion] = [:]
    /// The largest result returned to any client, for each partition.
    private(set) var ackedMax: [PartitionID: UInt64] = [:]
    private var requestsByResult: [PartitionID: [UInt64: (client: Int, sequence: UInt64)]] = [:]
    private var requestedIncrements: [PartitionID: UInt64] = [:]

    mutating func fail(_ reason: String) { if failure == nil { failure = reason } }

    /// Records a committed partition map if it is the newest so far (I9), and checks that it is valid (I4,
    /// I10).
    mutating func decide(_ map: ClusterMap) {
        guard map.version > decidedMap?.version ?? MapVersion(rawValue: 0) else { return }
        if let breach = map.firstViolation() { fail("the map breaks a rule: \(breach)") }
        decidedMap = map
    }

    /// I8: each term has at most one leader.
    mutating func observe(_ server: ControlServer, at machine: Int) {
        guard server.isLeader else { return }
        let former = leaders[server.raft.term]
        if let former, former != server.raft.id {
            fail("I8: \(former) and \(server.raft.id) both lead term \(server.raft.term)")
        }
        leaders[server.raft.term] = server.raft.id
    }

    /// I3: at most one process serves a partition in each epoch.
    mutating func recordServing(_ partition: PartitionID, _ epoch: Epoch, by machine: Int, _ process: Int) {
        if let other = servers[partition]?[epoch], other != process {
            fail("I3: two processes serve p\(partition.rawValue) in epoch \(epoch.rawValue)")
        }
        servers[partition, default: [:]][epoch] = process
    }

    /// I5: the record committed at a position is identical on all replicas and never changes.
    mutating func recordCommit(
        _ partition: PartitionID, _ position: LogPosition, _ hash: UInt64, by machine: Int
    ) {
        if let known = commits[partition]?[position], known != hash, !acceptsLoss {
            fail(
                "I5: two records stand at p\(partition.rawValue) \(position.rawValue), last on m\(machine)"
            )
        }
        commits[partition, default: [:]][position] = hash
    }

    /// I2, I7: an acknowledged record never changes.
    mutating func acknowledge(_ partition: PartitionID, _ position: LogPosition, _ hash: UInt64) {
        guard !acceptsLoss else { return }
        recordCommit(partition, position, hash, by: -1)
        if position > lastAcknowledged[partition]?.position ?? .zero {
            lastAcknowledged[partition] = (position, hash)
        }
    }

    mutating func recordIncrementRequest(_ call: SimulatedCall) {
        requestedIncrements[call.partition, default: 0] += 1
    }

    /// Counts a requested increment in a whole-node simulation, where `counter` identifies a counter actor
    /// rather than a partition.
    mutating func recordIncrementRequest(_ counter: PartitionID) {
        requestedIncrements[counter, default: 0] += 1
    }

    /// Checks I12 and counter linearizability: each increment gets a unique result, no result is stale, and
    /// no result exceeds the number of increments requested.
    mutating func checkResult(_ call: SimulatedCall, _ result: UInt64, lowerBound: UInt64) {
        guard !acceptsLoss else { return }
        let name = "call \(call.sequence) of client \(call.client) on p\(call.partition.rawValue)"
        if result > requestedIncrements[call.partition] ?? 0 {
            fail("I12: \(name) counts \(result), more than were asked for")
        }
        switch call.kind {
        case .read: if result < lowerBound { fail("\(name) reads \(result), \(lowerBound) was acked before") }
        case .increment:
            if result <= lowerBound { fail("\(name) gets \(result), \(lowerBound) was acked before") }
            if let other = requestsByResult[call.partition]?[result],
                other != (call.client, call.sequence)
            {
                fail("\(name) and call \(other.sequence) of client \(other.client) both get \(result)")
            }
            requestsByResult[call.partition, default: [:]][result] = (call.client, call.sequence)
        }
        ackedMax[call.partition] = max(ackedMax[call.partition] ?? 0, result)
    }

    /// Returns whether the machine has an outdated disk that the cluster has not rejected yet.
    func isRolledBack(_ machine: SimulatedMachine) -> Bool {
        guard let node = decidedMap?[Simulation.node(machine.index)] else { return false }
        return node.store == machine.disk.store && machine.disk.incarnation < node.disk.persistedIncarnation
    }
}

/// Tracks the replicas that an owner has asked to remove from one partition's in-sync set. Only requests for
/// the newest revision are kept.
struct Removals {
    private var revision: UInt64 = 0
    private var replicas: [ReplicaID] = []

    mutating func add(_ request: MembershipRequest) {
        guard case .drop(let replica) = request.change, request.revision >= revision else { return }
        if request.revision > revision { replicas = [] }
        revision = request.revision
        replicas.append(replica)
    }

    /// Returns the replicas with a pending removal request for the partition's current revision. At most one
    /// request can succeed, because each change increments the revision.
    func candidates(at state: PartitionState) -> [ReplicaID?] {
        state.revision.rawValue == revision ? replicas : []
    }
}

extension Simulation {
    /// I1: every acknowledged record is durable on each in-sync replica whose disk is intact.
    func checkAcknowledged() {
        guard let map = checker.decidedMap else { return }
        for (partition, mark) in checker.lastAcknowledged {
            guard let state = map[partition] else { continue }
            for member in state.inSync {
                let machine = machines[Self.machine(member.node)]
                guard machine.disk.store == member.store, machine.rejectionReason == nil,
                    !checker.isRolledBack(machine), machine.lostEnd(of: partition) == nil
                else { continue }
                let stored = machine.disk.partitions[Int(partition.rawValue)]
                guard stored.base.position <= mark.position, stored.hash(at: mark.position) != mark.hash
                else {
                    continue
                }
                let what = stored.hash(at: mark.position) == nil ? "is missing" : "is another one"
                checker.fail(
                    "I1: record \(mark.position.rawValue) of p\(partition.rawValue), which a client knows, "
                        + "\(what) on m\(machine.index)")
            }
        }
    }

    /// I6, I12, I20: at the end, all replicas agree and reflect exactly the clients' operations.
    func checkEnd() throws {
        guard let map = checker.decidedMap else { return }
        checkAcknowledged()
        if let failure = checker.failure { throw Violation(failure) }
        if wholeRun != nil { return try checkWholeNodeResults(map) }
        for (number, partition) in map.partitions.enumerated() {
            let wanted = clients.reduce(0) { $0 + ($1.increments[PartitionID(number)] ?? 0) }
            for member in partition.inSync {
                var stored = machines[Self.machine(member.node)].disk.partitions[number]
                stored.apply(through: stored.end.position)
                guard stored.counterState.total == wanted || checker.acceptsLoss else {
                    throw Violation(
                        "p\(number) counts \(stored.counterState.total) on m\(Self.machine(member.node)), "
                            + "the clients made \(wanted) changes")
                }
            }
            mixIntoHash(wanted)
        }
    }
}
