import ApusBase
import ApusReplicationCore
import Testing

/// With fewer than `inSyncMin` in-sync replicas, no write is acknowledged, but replicas can still be added.
@Suite("Minimum in-sync replicas") struct InSyncMinimumTests {
    typealias Pair = AdditionTests.Pair

    /// Simulates the control plane adding node 2 to the in-sync set or removing it.
    private func setInSync(_ pair: inout Pair, _ isInSync: Bool) {
        let other = Pair.instance(2, 1).replica
        pair.configuration.revision += 1
        pair.configuration.inSync = [Pair.instance(1, 1).replica] + (isInSync ? [other] : [])
        pair.configuration.learners = isInSync ? [] : [other]
        pair.handle(.configured(pair.configuration))
    }

    @Test("An owner below the minimum commits nothing until another replica is in sync")
    func ownerBelowMinimumCommitsNothing() throws {
        var pair = Pair(inSyncMin: 2)
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        setInSync(&pair, true)
        #expect(pair.owner.servingEpoch == pair.configuration.epoch)
        setInSync(&pair, false)
        let committed = pair.owner.commitPosition
        pair.append()
        #expect(pair.owner.commitPosition == committed)
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        #expect(pair.owner.commitPosition == committed, "it counts when the control plane has added it")
        #expect(try #require(pair.requests(after: 2_000).first).change == .add(Pair.instance(2, 1)))
        setInSync(&pair, true)
        #expect(pair.owner.commitPosition == pair.end.position)
    }

    @Test("A new owner below the minimum adds a replica before it starts serving")
    func newOwnerAddsReplicaBeforeServing() throws {
        var pair = Pair(inSyncMin: 2)
        #expect(pair.owner.commitPosition == .zero)
        // The learner cannot join the in-sync set until it has the new epoch's first record (R9).
        pair.acknowledge(as: Pair.instance(2, 1), .zero)
        #expect(pair.requests(after: 2_000).isEmpty)
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        #expect(try #require(pair.requests(after: 2_000).first).change == .add(Pair.instance(2, 1)))
        #expect(pair.owner.servingEpoch == nil)
        setInSync(&pair, true)
        #expect(pair.owner.servingEpoch == pair.configuration.epoch)
        #expect(pair.owner.commitPosition == pair.end.position)
    }

    @Test("The minimum can be changed while the owner is serving")
    func minimumCanChangeWhileServing() {
        var pair = Pair()
        pair.configuration.inSyncMin = 2
        pair.handle(.configured(pair.configuration))
        let committed = pair.owner.commitPosition
        pair.append()
        #expect(pair.owner.commitPosition == committed)
        pair.configuration.inSyncMin = 1
        pair.handle(.configured(pair.configuration))
        #expect(pair.owner.commitPosition == pair.end.position)
    }

    @Test("A learner that installed a restored backup gets the next record, not the same snapshot again")
    func restoredSnapshotIsNotResent() {
        var pair = Pair(inSyncMin: 2)
        let restored = LogMark(position: LogPosition(rawValue: 6), epoch: Epoch(rawValue: 0), hash: 9)
        pair.owner = Replica(
            partition: PartitionID(0), me: Pair.instance(1, 1), log: LogTail(base: restored, epochs: []),
            promised: restored.epoch, committed: restored.position, settings: Pair.settings)
        (pair.end, pair.effects) = (restored, [])
        pair.handle(.configured(pair.configuration))
        pair.append()
        let learner = Pair.instance(2, 1)
        pair.handle(.received(.damaged(epoch: pair.configuration.epoch), from: learner))
        pair.handle(.snapshotEnded(learner.replica))
        func lastAppend() -> Append? {
            pair.effects.compactMap { if case .send(.append(let append), _) = $0 { append } else { nil } }
                .last
        }
        let mismatch = ReplicaMessage.mismatch(
            epoch: pair.configuration.epoch, probe: lastAppend()?.probe ?? 0, end: restored.position,
            epochs: [EpochStart(epoch: restored.epoch, first: restored.position)])
        pair.handle(.received(mismatch, from: learner))
        #expect(lastAppend()?.records.map(\.mark) == [pair.end])
    }

    /// Returns an owner whose only follower, node 2, is down. Node 3 is a learner.
    private func pairWithLostFollower() -> Pair {
        var pair = Pair(inSyncMin: 2)
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        setInSync(&pair, true)
        pair.configuration.revision += 1
        pair.configuration.learners = [Pair.instance(3, 1).replica]
        pair.configuration.leavingReplicas = [Pair.instance(2, 1).replica]
        pair.handle(.configured(pair.configuration))
        return pair
    }

    @Test("R31: a silent member stays until its replacement has joined, and reads fail meanwhile")
    func memberStaysUntilReplaced() {
        var pair = pairWithLostFollower()
        let replacement = Pair.instance(3, 1)
        pair.handle(.confirmRead(9))
        #expect(pair.requests(after: 60_000).isEmpty)
        #expect(pair.effects.contains { if case .readLost(9) = $0 { true } else { false } })
        pair.acknowledge(as: replacement, pair.end.position)
        #expect(pair.requests(after: 20_000).first?.change == .add(replacement))
        pair.configuration.revision += 1
        pair.configuration.inSync.append(replacement.replica)
        pair.configuration.learners = []
        pair.handle(.configured(pair.configuration))
        #expect(pair.requests(after: 20_000).first?.change == .drop(Pair.instance(2, 1).replica))
    }

    @Test(
        "D48: a member that responds may lag for two slow syncs, and a silent member may not",
        arguments: [(false, 1_500_000), (true, 2_250_000)] as [(Bool, UInt64)])
    func respondingMemberMayLagLonger(isResponding: Bool, expectedMicros: UInt64) {
        var pair = Pair(ReplicationSettings())
        let member = Pair.instance(2, 1)
        let synced = pair.end.position
        pair.acknowledge(as: member, synced)
        setInSync(&pair, true)
        pair.append()
        let start = pair.now
        while pair.requests(after: 125_000).isEmpty, pair.now < start + 10_000_000 {
            if isResponding { pair.acknowledge(as: member, synced) }
        }
        #expect(pair.now - start == expectedMicros)
    }

    @Test("A slow learner joins if no record can be committed without it", arguments: [false, true])
    func slowLearnerJoinsIfNeeded(hasSilentMember: Bool) {
        var pair = hasSilentMember ? pairWithLostFollower() : Pair(inSyncMin: 2)
        let learner = Pair.instance(hasSilentMember ? 3 : 2, 1)
        // A learner that was in the previous epoch is not new, so it normally has to keep up for a while.
        pair.configuration.epoch = Epoch(rawValue: 2)
        pair.configuration.revision += 1
        pair.handle(.configured(pair.configuration))
        var changes: [InSyncChange] = []
        // The owner keeps appending, and the learner acknowledges each record a second later.
        for _ in 0..<10 {
            let synced = pair.end.position
            pair.append()
            pair.acknowledge(as: learner, synced)
            changes += pair.requests(after: 500_000).map(\.change)
        }
        #expect(changes.first == .add(learner))
    }

    @Test("R31: a damaged member is removed even below the minimum")
    func damagedMemberIsRemoved() {
        var pair = pairWithLostFollower()
        pair.handle(.received(.damaged(epoch: pair.configuration.epoch), from: Pair.instance(2, 1)))
        #expect(pair.requests(after: 20_000).first?.change == .drop(Pair.instance(2, 1).replica))
    }
}
