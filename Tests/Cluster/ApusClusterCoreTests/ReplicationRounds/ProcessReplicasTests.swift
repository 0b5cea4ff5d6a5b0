import ApusBase
import Testing

@testable import ApusClusterCore
@testable import ApusReplicationCore

/// A test harness for `ProcessReplicas` in a one-node cluster. Each test record is one byte: its timestamp.
struct SingleNodeProcess {
    private var state = ClusterState()
    private var entryCount: UInt64 = 0
    let instance: NodeIncarnation
    private(set) var replicas: ProcessReplicas
    let environment = RecordingEnvironment()

    /// Creates one partition with an empty log for each element of `times`. The element is the partition's
    /// latest record timestamp.
    init(times: [UInt64]) throws {
        let settings = ClusterSettings(replicationFactor: 1)
        let formats = FormatVersions(journal: 1, map: 1)
        let ring = try #require(HashRing(partitionCount: times.count, seed: (1, 2)))
        let constants = ClusterConstants(cluster: ClusterID(high: 1, low: 2), ring: ring, formats: formats)
        let profile = NodeProfile(meshAddress: "m", clientAddress: "c", zone: "", weight: 1)
        let entry = ClusterEntry(
            time: Timestamp(rawValue: 1),
            commands: [.initialize(constants, settings, store: StoreID(high: 3, low: 4), profile)])
        guard case .registered(let instance) = state.apply(entry, at: 1).outcomes.first else {
            throw CommandRejection.notInitialized
        }
        self.instance = instance
        entryCount = 1
        let all = times.indices.map {
            Replica(
                partition: PartitionID($0), me: instance, log: LogTail(base: .origin, epochs: []),
                promised: Epoch(rawValue: 0), committed: .zero)
        }
        replicas = ProcessReplicas(all, of: instance, times: times) { UInt64($0.bytes.first ?? 0) }
        run(.confirm(instance))
    }

    private mutating func run(_ command: Command) {
        entryCount += 1
        let entry = ClusterEntry(time: Timestamp(rawValue: entryCount), commands: [command])
        #expect(state.apply(entry, at: entryCount).outcomes == [.accepted])
    }

    /// Grants the process a partition's next epoch, and delivers the new map.
    mutating func grant(_ partition: PartitionID) throws {
        let revision = try #require(state.map?[partition]?.revision)
        run(.promote(partition, revision, to: instance))
        replicas.applyMap(try #require(state.map), now: 1)
    }

    mutating func append(_ position: UInt64, epoch: UInt64, time: UInt8) {
        let mark = LogMark(
            position: LogPosition(rawValue: position), epoch: Epoch(rawValue: epoch), hash: position)
        let record = LogRecord(mark: mark, previousHash: position - 1, bytes: [time])
        replicas.append([(PartitionID(0), record)], now: 1)
    }

    /// Runs all pending rounds with immediately durable writes, and returns the recorded calls.
    mutating func settle() -> [String] {
        while let round = replicas.nextRound(now: 1) {
            round.perform(in: environment)
            replicas.didPersist(batch: round.batch, now: 1)
        }
        return environment.takeCalls()
    }
}

@Suite("Performing replica effects") struct ProcessReplicasTests {
    @Test("A granted epoch is adopted, started and served, and ends at the next grant")
    func epochRunsFromItsGrantToItsEnd() throws {
        var process = try SingleNodeProcess(times: [70, 0])
        try process.grant(PartitionID(0))
        #expect(process.settle() == ["adopt 1 p0", "lead 1 after 0@0 at 70 p0"])
        process.append(1, epoch: 1, time: 80)
        #expect(
            process.settle() == ["append [1@1] p0", "committed 1 as owner p0", "serve 1 p0", "apply 1 p0"])
        // The next epoch must start at time 80, the timestamp of the latest record. This process may be the
        // only one that knows that timestamp.
        try process.grant(PartitionID(0))
        #expect(process.settle() == ["adopt 2 p0", "stand down 1 p0", "lead 2 after 1@1 at 80 p0"])
    }

    @Test("Records of an ended epoch are dropped")
    func recordsOfEndedEpochAreDropped() throws {
        var process = try SingleNodeProcess(times: [0])
        try process.grant(PartitionID(0))
        _ = process.settle()
        process.append(1, epoch: 0, time: 1)
        #expect(process.settle() == [])
    }

    /// Writes and sends start before the host is notified, so that they overlap with the host's work. A
    /// round's commits are applied to the state store in one call.
    @Test("A round performs its work in order")
    func roundPerformsItsWorkInOrder() throws {
        let process = try SingleNodeProcess(times: [0, 0])
        let epoch = Epoch(rawValue: 1)
        let request = MembershipRequest(
            partition: PartitionID(0), epoch: epoch, revision: 1, change: .add(process.instance))
        let effects: [ReplicaEffect] = [
            .propose(request), .committed(LogPosition(rawValue: 1)),
            .sendSnapshot(to: process.instance.replica),
            .serve(epoch), .committed(LogPosition(rawValue: 2)), .propose(request),
        ]
        let frame = ReplicationFrame([
            ReplicationFrame.Group(partition: PartitionID(0), message: .damaged(epoch: epoch))
        ])
        ReplicaRound(
            batch: 1, writes: [(PartitionID(1), .adopt(epoch))], frames: [(process.instance.node, frame)],
            actions: effects.map {
                ReplicaRound.Action(partition: PartitionID(0), effect: $0, ownedEpoch: epoch, time: 0)
            }
        ).perform(in: process.environment)
        #expect(
            process.environment.takeCalls() == [
                "adopt 1 p1", "send to n1", "committed 1 as owner p0", "snapshot in 1 p0", "serve 1 p0",
                "committed 2 as owner p0", "apply 1 p0", "apply 2 p0", "propose 2",
            ])
    }
}
