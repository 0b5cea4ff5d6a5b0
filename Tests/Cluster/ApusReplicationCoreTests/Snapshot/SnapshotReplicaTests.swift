import ApusBase
import ApusReplicationCore
import Testing

/// Tests a replica's behavior while a snapshot replaces its log.
@Suite struct SnapshotReplicaTests {
    private static func instance(_ node: UInt64) -> NodeIncarnation {
        NodeIncarnation(
            node: NodeID(rawValue: node), incarnation: Incarnation(rawValue: 1),
            store: StoreID(high: 7, low: node))
    }

    private static let epoch = Epoch(rawValue: 1)
    private static let starts = [EpochStart(epoch: epoch, first: LogPosition(rawValue: 1))]

    private static func mark(_ position: UInt64) -> LogMark {
        LogMark(position: LogPosition(rawValue: position), epoch: epoch, hash: position * 100)
    }

    private static func append(after position: UInt64, count: UInt64, committed: UInt64 = 0) -> ReplicaEvent {
        let records = (position..<position + count).map {
            LogRecord(mark: mark($0 + 1), previousHash: mark($0).hash, bytes: [1])
        }
        let append = Append(
            epoch: epoch, probe: 0, previous: position == 0 ? .origin : mark(position),
            committed: LogPosition(rawValue: committed), records: records)
        return .received(.append(append), from: instance(1))
    }

    /// Returns a follower on node 2 that has three records, one of which is committed.
    private func follower() -> Replica {
        var replica = Replica(
            partition: PartitionID(0), me: Self.instance(2), log: LogTail(base: .origin, epochs: []),
            promised: Epoch(rawValue: 0), committed: .zero)
        let configuration = PartitionConfiguration(
            epoch: Self.epoch, revision: 1, owner: Self.instance(1), inSync: [Self.instance(1).replica],
            learners: [Self.instance(2).replica])
        _ = replica.handle(.configured(configuration), now: 1)
        _ = replica.handle(Self.append(after: 0, count: 3, committed: 1), now: 1)
        _ = replica.handle(.persisted(ticket: 9), now: 1)
        return replica
    }

    private func containsWrite(_ effects: [ReplicaEffect]) -> Bool {
        effects.contains { if case .persist = $0 { true } else { false } }
    }

    private func ackedPositions(_ effects: [ReplicaEffect]) -> [LogPosition] {
        effects.compactMap { effect in
            if case .send(.acknowledged(_, let position), _) = effect { position } else { nil }
        }
    }

    @Test("Records dropped during an installation are requested again (R6)")
    func recordsDroppedDuringInstallationAreRequestedAgain() {
        var replica = follower()
        let ready = replica.handle(
            .snapshotReady(Self.mark(10), epochs: Self.starts, epoch: Self.epoch), now: 1)
        #expect(ready == [.installSnapshot(Self.mark(10), .keepBriefly)])
        // Records that arrive during the installation must be ignored, because the snapshot replaces the log.
        let meanwhile = replica.handle(Self.append(after: 3, count: 2), now: 1)
        #expect(meanwhile.isEmpty)
        #expect(replica.log.end == Self.mark(3))
        let installed = replica.handle(
            .snapshotInstalled(Self.mark(10), epochs: Self.starts, epoch: Self.epoch), now: 1)
        #expect(ackedPositions(installed).map(\.rawValue) == [10])
        #expect(installed.contains(.committed(LogPosition(rawValue: 10))))
        let next = replica.handle(Self.append(after: 10, count: 1), now: 1)
        #expect(containsWrite(next))
        #expect(replica.log.end == Self.mark(11))
    }

    @Test("A failed installation leaves the log unchanged")
    func failedInstallationLeavesLogUnchanged() {
        var replica = follower()
        _ = replica.handle(.snapshotReady(Self.mark(10), epochs: Self.starts, epoch: Self.epoch), now: 1)
        #expect(replica.handle(.snapshotFailed, now: 1).isEmpty)
        #expect(containsWrite(replica.handle(Self.append(after: 3, count: 2), now: 1)))
        #expect(replica.log.end == Self.mark(5))
    }

    @Test("An outdated snapshot is not installed, nor is a snapshot of another epoch")
    func outdatedSnapshotIsNotInstalled() {
        var replica = follower()
        for (mark, epoch) in [(Self.mark(3), Self.epoch), (Self.mark(10), Epoch(rawValue: 2))] {
            #expect(
                replica.handle(.snapshotReady(mark, epochs: Self.starts, epoch: epoch), now: 1) == [
                    .discardSnapshot
                ])
            #expect(!replica.isInstalling)
        }
        #expect(containsWrite(replica.handle(Self.append(after: 3, count: 2), now: 1)))
    }

    @Test("A damaged replica resumes from an older snapshot")
    func damagedReplicaResumesFromOlderSnapshot() {
        var replica = follower()
        _ = replica.handle(Self.append(after: 3, count: 0, committed: 3), now: 1)
        var previous = Self.mark(3)
        previous.hash = 8
        let contradiction = Append(
            epoch: Self.epoch, probe: 0, previous: previous, committed: .zero, records: [])
        _ = replica.handle(.received(.append(contradiction), from: Self.instance(1)), now: 1)
        #expect(replica.isDamaged)
        #expect(
            replica.handle(.snapshotReady(Self.mark(2), epochs: Self.starts, epoch: Self.epoch), now: 1).count
                == 1)
        let installed = replica.handle(
            .snapshotInstalled(Self.mark(2), epochs: Self.starts, epoch: Self.epoch), now: 1)
        #expect(installed.contains(.committed(LogPosition(rawValue: 2))))
        #expect(!replica.isDamaged)
        let next = replica.handle(Self.append(after: 2, count: 2, committed: 4), now: 1)
        #expect(containsWrite(next))
        #expect(next.contains(.committed(LogPosition(rawValue: 4))))
    }

    @Test("A replica that is damaged after each repair requests its snapshots ever later (D210)")
    func repeatedRepairsBackOff() {
        var replica = follower()
        let report = ReplicaEffect.send(.damaged(epoch: Self.epoch), to: Self.instance(1).node)
        var repairSeconds: [UInt64] = []
        for second in Array(0..<UInt64(40)) + Array(10_000..<10_003) {
            let events: [ReplicaEvent] = [
                .stateStoreDamaged("a test"), .tick, Self.append(after: 3, count: 0),
            ]
            let now = second * 1_000_000
            guard events.flatMap({ replica.handle($0, now: now) }).contains(report) else { continue }
            repairSeconds.append(second)
            _ = replica.handle(
                .snapshotInstalled(Self.mark(3), epochs: Self.starts, epoch: Self.epoch), now: now)
        }
        #expect(repairSeconds == [0, 1, 3, 7, 15, 31, 10_000, 10_001])
    }

    private func grant(_ epoch: UInt64) -> ReplicaEvent {
        .configured(
            PartitionConfiguration(
                epoch: Epoch(rawValue: epoch), revision: epoch, owner: Self.instance(2),
                inSync: [Self.instance(2).replica]))
    }

    private func epochStartMark(_ effects: [ReplicaEffect]) -> LogMark? {
        effects.lazy.compactMap { if case .lead(_, let mark) = $0 { mark } else { nil } }.first
    }

    @Test("A forced grant during an installation starts after the snapshot")
    func forcedGrantDuringInstallationStartsAfterSnapshot() {
        var replica = follower()
        _ = replica.handle(.snapshotReady(Self.mark(10), epochs: Self.starts, epoch: Self.epoch), now: 1)
        let granted =
            replica.handle(grant(2), now: 1) + replica.handle(.persisted(ticket: .max), now: 1)
        #expect(epochStartMark(granted) == nil, "its log is about to be replaced")
        let installed =
            replica.handle(
                .snapshotInstalled(Self.mark(10), epochs: Self.starts, epoch: Self.epoch), now: 1)
            + replica.handle(.persisted(ticket: .max), now: 1)
        #expect(epochStartMark(installed) == Self.mark(10))
        #expect(replica.log.end == Self.mark(10))
    }

    @Test("A forced grant starts after the old log if installation fails")
    func forcedGrantStartsAfterOldLogIfInstallationFails() {
        var replica = follower()
        _ = replica.handle(.snapshotReady(Self.mark(10), epochs: Self.starts, epoch: Self.epoch), now: 1)
        _ = replica.handle(grant(2), now: 1)
        let failed =
            replica.handle(.snapshotFailed, now: 1) + replica.handle(.persisted(ticket: .max), now: 1)
        #expect(epochStartMark(failed) == Self.mark(3))
    }

    @Test("R21: a former replica is deleted only if no append followed its release request")
    func appendPreventsReplicaDeletion() {
        var replica = follower()
        func mayDelete(after event: ReplicaEvent) -> Bool {
            for event in [event, .persisted(ticket: .max)] { _ = replica.handle(event, now: 1) }
            return replica.mayDelete(releasedIn: Self.epoch)
        }
        let owner = Self.instance(1)
        let moved = PartitionConfiguration(
            epoch: Self.epoch, revision: 99, owner: owner, inSync: [owner.replica])
        let events: [ReplicaEvent] = [
            .releaseRequested, .configured(moved), Self.append(after: 3, count: 0), .releaseRequested,
        ]
        let verdicts = events.map(mayDelete)
        #expect(verdicts == [false, true, false, true])
        #expect(!replica.mayDelete(releasedIn: Epoch(rawValue: 2)))
        #expect(replica.handle(.released(Self.epoch), now: 1).isEmpty, "the owner has not described its log")
        _ = replica.handle(.received(replica.logDescription, from: owner), now: 1)
        #expect(
            replica.handle(.released(Self.epoch), now: 1) == [.removeCopy(releasedIn: Self.epoch, .delete)])
        let effects = replica.handle(Self.append(after: 3, count: 1), now: 1)
        #expect(effects.isEmpty)
    }

    @Test("R13: a diverged replica starts no epoch, and reports the conflict")
    func divergedReplicaStartsNoEpochAndReportsConflict() {
        var replica = follower()
        _ = replica.handle(Self.append(after: 3, count: 0, committed: 3), now: 1)
        var previous = Self.mark(3)
        previous.hash = 8
        let contradiction = Append(
            epoch: Self.epoch, probe: 0, previous: previous, committed: .zero, records: [])
        _ = replica.handle(.received(.append(contradiction), from: Self.instance(1)), now: 1)
        let granted =
            replica.handle(grant(2), now: 1) + replica.handle(.persisted(ticket: .max), now: 1)
        #expect(epochStartMark(granted) == nil && replica.owner == nil)
        #expect(granted.contains { if case .damaged = $0 { true } else { false } })
    }
}
