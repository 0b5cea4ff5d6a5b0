import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// The in-memory state of a running process, which a crash discards.
final class SimulatedProcess {
    /// Distinguishes this process from earlier ones on the machine.
    let number: Int
    var server: ControlServer
    var client: ControlClient
    var controller: Controller
    var replication: ProcessReplicas?
    var earlyFrames = EarlyFrames()
    var release: ReplicaRelease = ReplicaRelease()
    var damage: DamageTracker = DamageTracker()
    /// The map that the replicas follow, and the time at which they received it.
    var replicaMap: (map: ClusterMap, since: UInt64)?
    var catchUp: CatchUpAdmission?
    var damagedAtStart: Set<PartitionID> = []
    /// The snapshot that a replica is deciding on.
    var receivedSnapshot: Installation?
    var hosts: [PartitionID: SimulatedHost] = [:]
    var instance: NodeIncarnation?
    /// The unsynced writes of the Raft log.
    var raftWrites: [Raft.Write] = []
    /// The number of writes in the transaction that is being synced.
    var syncingRaftWriteCount: Int = 0
    /// The unsynced journal batches.
    var journalWrites: [(batch: UInt64, writes: [(partition: PartitionID, write: LogWrite)])] = []
    var isJournalSyncing = false
    var health: SimulatedHealth = SimulatedHealth()
    /// The replicas' pending membership requests, by proposal token.
    var proposals: [UInt64: [MembershipRequest]] = [:]
    var nextToken: UInt64 = 1
    /// The pending operator commands, by proposal token.
    var operatorRequests: [UInt64: OperatorRequest] = [:]
    /// Whether the handshake succeeded, by the peer's process number.
    var handshakeResults: [Int: Bool] = [:]
    var discovery: DiscoveryState?
    var swim: Swim?
    /// The member list last passed to the failure detector.
    var listedNodes: [Swim.ListedNode] = []
    var nextGossip = Duration.zero
    /// The deadline of the process's graceful shutdown, or nil if it is not shutting down.
    var leavesAt: UInt64?
    /// The time at which the current pause ends.
    var pausedUntil: UInt64 = 0
    /// The client sessions and routing state of a whole node.
    var gateway = SimulatedGateway()
    /// The real host, in whole-node simulations.
    var node: WholeNode?

    init(number: Int, server: ControlServer, client: ControlClient, controller: Controller) {
        self.number = number
        self.controller = controller
        self.server = server
        self.client = client
    }
}

/// A simulated machine, whose disk persists across process restarts.
final class SimulatedMachine {
    let index: Int
    /// The number in the machine's mesh address. It differs from `index` after an exchange of addresses.
    var address: Int
    /// The version of the last map that a process has saved, unless it used the released rule.
    var newestSavedVersion: MapVersion = MapVersion(rawValue: 0)
    var disk: SimulatedDisk
    var process: SimulatedProcess?
    /// The real files that back the disk, or nil if the disk exists only in memory.
    var files: MachineFiles?
    /// The formats that the machine's program supports, if it is newer than the cluster's first program.
    var upgradedFormats: FormatVersions?
    /// The multiplier for sync latency.
    var latencyFactor: UInt64 = 1
    /// The constant delay of each sync.
    var syncDelayMicros: UInt64 = 0
    var freeSpace: FreeSpace = .ample
    /// A saved copy of the disk, which the `rollback` fault restores.
    var image: SimulatedDisk?
    /// A saved copy of the disk, which the `setBack` fault restores if the incarnation has not changed since.
    var liveImage: SimulatedDisk?
    /// The end of each partition's log just before a `setBack` fault rolled the disk back. It shows when the
    /// log has caught up again.
    var lostEnds: [PartitionID: LogMark] = [:]
    /// The reason that the control plane rejected this machine.
    var rejectionReason: String?

    init(index: Int, disk: SimulatedDisk) {
        self.index = index
        address = index
        self.disk = disk
    }

    /// Returns the log end from before the disk's rollback, or nil if the log has caught up.
    func lostEnd(of partition: PartitionID) -> LogMark? {
        guard let lost = lostEnds[partition] else { return nil }
        let end = disk.partitions[Int(partition.rawValue)].end
        guard (end.epoch, end.position) >= (lost.epoch, lost.position) else { return lost }
        lostEnds[partition] = nil
        return nil
    }

    var hasLostRecords: Bool { lostEnds.keys.contains { lostEnd(of: $0) != nil } }
}

/// A minimal host for an owned partition: a counter with uncommitted changes, and the responses held by the
/// output gate (R17).
struct SimulatedHost {
    var epoch: Epoch
    var isServing = false
    /// Whether calls are rejected because of a handover.
    var isHandingOver = false
    var state: SimulatedCounter
    var end: LogMark
    var time: UInt64 = 0
    var gatedReplies: [(position: LogPosition, call: SimulatedCall, result: UInt64)] = []
    var reads: [UInt64: (call: SimulatedCall, after: LogPosition, isConfirmed: Bool)] = [:]
}

struct SimulatedCall: Hashable {
    enum Kind: Hashable {
        case increment, read
    }
    var kind: Kind
    var client: Int
    var sequence: UInt64
    /// Distinguishes the attempts of one call.
    var attempt: UInt64
    var partition: PartitionID
}

struct SimulatedReply {
    var call: SimulatedCall
    /// The counter's value, or nil if the machine cannot serve the call and the client must retry.
    var result: UInt64?
}

/// A client that makes one call at a time and retries it until it succeeds.
struct SimulatedClient {
    var index: Int
    /// The machine that bootstrapped the client's cluster.
    var bootstrapper = 0
    var sequence: UInt64 = 0
    var attempt: UInt64 = 0
    var call: SimulatedCall?
    var calledAt: UInt64 = 0
    /// The highest counter value that any client had received when the current call began. A lower result
    /// would be stale.
    var lowerBound: UInt64 = 0
    var increments: [PartitionID: UInt64] = [:]
}
