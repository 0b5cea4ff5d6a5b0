import ApusBase
import ApusReplicationCore
import Testing

/// Tests how an owner handles the outcomes of its requests to expand the in-sync set (R3).
@Suite("Additions to the in-sync set") struct AdditionTests {
    /// A test harness with an owner that is the only in-sync replica and has appended its first record. Node
    /// 2 is a learner.
    struct Pair {
        var owner: Replica
        var now: UInt64 = 1_000_000
        var effects: [ReplicaEffect] = []
        var configuration = PartitionConfiguration(
            epoch: Epoch(rawValue: 1), revision: 1, owner: instance(1, 1), inSync: [instance(1, 1).replica],
            learners: [instance(2, 1).replica])
        var end = LogMark.origin

        static func instance(_ node: UInt64, _ incarnation: UInt32) -> NodeIncarnation {
            NodeIncarnation(
                node: NodeID(rawValue: node), incarnation: Incarnation(rawValue: incarnation),
                store: StoreID(high: 7, low: node))
        }

        static let settings: ReplicationSettings = {
            var settings = ReplicationSettings()
            settings.expandAfterMicros = 1_000
            settings.shrinkAfterMicros = 10_000
            return settings
        }()

        init(_ settings: ReplicationSettings = Self.settings, inSyncMin: Int = 1) {
            configuration.inSyncMin = inSyncMin
            owner = Replica(
                partition: PartitionID(rawValue: 0), me: Self.instance(1, 1),
                log: LogTail(base: .origin, epochs: []), promised: Epoch(rawValue: 0), committed: .zero,
                settings: settings)
            handle(.configured(configuration))
            append()
            #expect(owner.servingEpoch == (inSyncMin == 1 ? configuration.epoch : nil))
        }

        /// Handles an event and completes the resulting writes immediately.
        mutating func handle(_ event: ReplicaEvent) {
            var new = owner.handle(event, now: now) + owner.handle(.flush, now: now)
            effects += new
            while let ticket = new.compactMap(\.ticket).last {
                new = owner.handle(.persisted(ticket: ticket), now: now)
                effects += new
            }
        }

        mutating func append() {
            let position = end.position.next
            let (bytes, hash) = JournalRecord(
                kind: .turn, partition: owner.partition, epoch: configuration.epoch, position: position,
                time: 0, previousHash: end.hash, body: []
            ).encoded()
            let mark = LogMark(position: position, epoch: configuration.epoch, hash: hash)
            let record = LogRecord(mark: mark, previousHash: end.hash, bytes: bytes)
            end = mark
            handle(.append([record]))
        }

        mutating func acknowledge(as instance: NodeIncarnation, _ position: LogPosition) {
            let message = ReplicaMessage.acknowledged(epoch: configuration.epoch, position: position)
            handle(.received(message, from: instance))
        }

        /// Advances the clock by `micros` twice, and returns the membership requests that the owner makes.
        mutating func requests(after micros: UInt64) -> [MembershipRequest] {
            effects = []
            handle(.tick)
            for _ in 0..<2 {
                now += micros
                handle(.tick)
            }
            return effects.compactMap { if case .propose(let request) = $0 { request } else { nil } }
        }
    }

    /// The owner has asked to add two incarnations of a learner to the in-sync set. The first request is
    /// rejected while the second is in flight, so commits must still wait for the learner.
    @Test("Rejecting an old incarnation does not end the wait for a new one")
    func rejectingEarlierIncarnationKeepsWaitingForLaterOne() throws {
        var pair = Pair()
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        let first = try #require(pair.requests(after: 2_000).first)
        #expect(first.change == .add(Pair.instance(2, 1)))
        pair.acknowledge(as: Pair.instance(2, 2), pair.end.position)
        let second = try #require(pair.requests(after: 20_000).first)
        #expect(second.change == .add(Pair.instance(2, 2)))

        pair.handle(.changeRefused(first))
        let committed = pair.owner.commitPosition
        pair.append()
        #expect(pair.owner.commitPosition == committed, "R3: the second life may have been added by now")
        pair.acknowledge(as: Pair.instance(2, 2), pair.end.position)
        #expect(pair.owner.commitPosition == pair.end.position)
    }

    @Test("A damaged owner stops serving, but adds a learner and transfers ownership to it (D101)")
    func damagedOwnerPromotesLearner() {
        var pair = Pair()
        let learner: NodeIncarnation = Pair.instance(2, 1)
        let epoch: Epoch = pair.configuration.epoch
        pair.handle(.stateStoreDamaged("a test"))
        #expect(pair.effects.contains(.standDown(epoch)))
        #expect(!pair.owner.mayRelease(NodeID(rawValue: 3), in: epoch), "no other copy may be deleted")
        pair.acknowledge(as: learner, pair.end.position)
        #expect(pair.requests(after: 2_000).map(\.change) == [.add(learner)])
        pair.configuration.revision = 2
        pair.configuration.inSync.append(learner.replica)
        pair.configuration.learners = []
        pair.configuration.leavingReplicas = [learner.replica]
        pair.handle(.configured(pair.configuration))
        #expect(pair.requests(after: 1_000_000).isEmpty, "the intact replica is never removed")
        #expect(pair.effects.contains(.send(.confirm(epoch: epoch, round: 0), to: learner.node)))
        pair.handle(.received(.confirmed(epoch: epoch, round: 0), from: learner))
        #expect(pair.effects.contains(.handOver(to: learner, revision: 2)) && pair.owner.servingEpoch == nil)
    }

    @Test(
        "The successor of a damaged owner proposes its removal at once, unless it may have restarted (D101)",
        arguments: [false, true])
    func successorDropsDamagedOwner(hasReconnected: Bool) {
        var pair = Pair()
        let damaged: NodeIncarnation = Pair.instance(2, 1)
        let members: [ReplicaID] = [Pair.instance(1, 1).replica, damaged.replica]
        var configuration = PartitionConfiguration(
            epoch: Epoch(rawValue: 2), revision: 2, owner: damaged, inSync: members)
        pair.handle(.configured(configuration))
        pair.handle(.received(.confirm(epoch: configuration.epoch, round: 0), from: damaged))
        if hasReconnected { pair.handle(.linkChanged(damaged.node)) }
        configuration.epoch = Epoch(rawValue: 3)
        configuration.owner = Pair.instance(1, 1)
        pair.handle(.configured(configuration))
        let changes: [InSyncChange] = pair.effects.compactMap {
            if case .propose(let request) = $0 { request.change } else { nil }
        }
        #expect(changes == (hasReconnected ? [] : [.drop(damaged.replica)]))
    }

    @Test("A learner cannot join based on acknowledgements from before its snapshot (R9)")
    func snapshotDiscardsAcknowledgements() {
        var pair = Pair()
        let learner: NodeIncarnation = Pair.instance(2, 1)
        pair.acknowledge(as: learner, pair.end.position)
        pair.handle(.received(.damaged(epoch: pair.configuration.epoch), from: learner))
        pair.handle(.snapshotEnded(learner.replica))
        #expect(pair.requests(after: 2_000).isEmpty)
    }

    /// If the owner kept waiting, a learner that crashed just after its addition was requested would block
    /// every commit.
    @Test("Rejecting the only incarnation ends the wait")
    func rejectingOnlyIncarnationEndsWait() throws {
        var pair = Pair()
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        let request = try #require(pair.requests(after: 2_000).first)
        pair.append()
        #expect(pair.owner.commitPosition < pair.end.position)
        pair.handle(.changeRefused(request))
        pair.append()
        #expect(pair.owner.commitPosition == pair.end.position)
        // The owner asks to add the learner again only after its next incarnation acknowledges the log.
        #expect(pair.requests(after: 20_000).isEmpty)
        pair.acknowledge(as: Pair.instance(2, 2), pair.end.position)
        let again = try #require(pair.requests(after: 20_000).first)
        #expect(again.change == .add(Pair.instance(2, 2)))
    }

    /// Under constant load, a learner never has every record. If the owner required every record, the learner
    /// would never join the in-sync set.
    @Test("A learner that is always a little behind is added")
    func aLearnerThatIsAlwaysALittleBehindIsAdded() throws {
        var pair = Pair()
        var last = pair.end.position
        var isAsked = false
        for _ in 0..<20 where !isAsked {
            pair.append()
            pair.acknowledge(as: Pair.instance(2, 1), last)
            isAsked = !pair.requests(after: 300).isEmpty
            if isAsked {
                #expect(pair.owner.commitPosition <= last, "R9: it has everything that is committed")
            }
            last = pair.end.position
        }
        #expect(isAsked)
    }

    @Test("D81: only a new replica with every committed record joins without a waiting period")
    func onlyCompleteNewReplicaJoinsWithoutWaiting() {
        var joinedCount = 0
        for seed in UInt64(0)..<60 {
            var random = SplitMix64(seed: seed)
            var pair = Pair()
            let node = Pair.instance(3, 1)
            func configure(inSync: Bool) {
                pair.configuration.revision += 1
                pair.configuration.inSync = [Pair.instance(1, 1).replica] + (inSync ? [node.replica] : [])
                pair.configuration.learners = inSync ? [] : [node.replica]
                pair.handle(.configured(pair.configuration))
            }
            configure(inSync: false)
            let (wasDropped, hasNewEpoch) = (seed % 4 == 1, seed % 4 == 2)
            if wasDropped { for inSync in [true, false] { configure(inSync: inSync) } }
            if hasNewEpoch {
                pair.configuration.epoch = Epoch(rawValue: 2)
                configure(inSync: false)
            }
            for _ in 0..<Int.random(in: 3...6, using: &random) { pair.append() }
            let lag = UInt64.random(in: 0...2, using: &random)
            pair.acknowledge(as: node, LogPosition(rawValue: pair.end.position.rawValue - lag))
            let joins = pair.requests(after: 1).map(\.change) == [.add(node)]
            #expect(joins == (lag == 0 && !wasDropped && !hasNewEpoch), "seed \(seed)")
            if joins { joinedCount += 1 }
            if lag == 0, !joins { #expect(pair.requests(after: 2_000).map(\.change) == [.add(node)]) }
        }
        #expect(joinedCount > 0)
    }

    /// A stalled learner does not block commits unless its addition has been requested.
    @Test("A learner that falls behind is not waited for")
    func aLearnerThatFallsBehindIsNotWaitedFor() {
        var pair = Pair()
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        _ = pair.requests(after: 500)
        pair.append()
        for _ in 0..<4 { #expect(pair.requests(after: 400_000).isEmpty) }
        pair.append()
        #expect(pair.owner.commitPosition == pair.end.position)
    }

    /// A new learner's first response is a delayed acknowledgment of record 1. The owner must still send it
    /// all later records.
    @Test("A stale response does not end log matching")
    func staleResponseDoesNotEndLogMatching() throws {
        var pair = Pair()
        for _ in 0..<4 { pair.append() }
        pair.configuration.revision = 2
        pair.configuration.learners.append(Pair.instance(3, 1).replica)
        pair.handle(.configured(pair.configuration))
        pair.effects = []
        pair.acknowledge(as: Pair.instance(3, 1), LogPosition(rawValue: 1))
        let appends = pair.effects.compactMap { effect -> Append? in
            guard case .send(.append(let append), NodeID(rawValue: 3)) = effect else { return nil }
            return append
        }
        let append = try #require(appends.last)
        #expect(append.previous.position.rawValue == 1 || append.records.isEmpty)
        #expect(
            pair.effects.contains { if case .readLog = $0 { true } else { false } } || !append.records.isEmpty
        )
    }

    /// A read needs no confirmation from a replica that has left the in-sync set, because that replica cannot
    /// own the next epoch.
    @Test("A read does not wait for a member that was removed")
    func aReadDoesNotWaitForAMemberThatWasRemoved() throws {
        var pair = Pair()
        pair.configuration.revision = 2
        pair.configuration.inSync.append(Pair.instance(2, 1).replica)
        pair.configuration.learners = []
        pair.handle(.configured(pair.configuration))
        pair.effects = []
        pair.handle(.confirmRead(9))
        #expect(!pair.effects.contains(.readConfirmed(9)))
        pair.configuration.revision = 3
        pair.configuration.inSync.removeLast()
        pair.handle(.configured(pair.configuration))
        #expect(pair.effects.contains(.readConfirmed(9)))
    }

    /// A follower that does not confirm a read must be dropped from the in-sync set. Otherwise, a partition
    /// without writes would be unreadable while its follower is down.
    @Test("A member that confirms no read is dropped, like a member that acknowledges no write")
    func memberThatConfirmsNoReadIsDropped() throws {
        var pair = Pair()
        pair.configuration.revision = 2
        pair.configuration.inSync.append(Pair.instance(2, 1).replica)
        pair.configuration.learners = []
        pair.handle(.configured(pair.configuration))
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        #expect(pair.requests(after: 20_000).isEmpty, "nothing waits for it")
        pair.handle(.confirmRead(9))
        #expect(pair.requests(after: 1_000).isEmpty, "it may still answer")
        let request = try #require(pair.requests(after: 20_000).first)
        #expect(request.change == .drop(Pair.instance(2, 1).replica))
        #expect(!pair.effects.contains(.readConfirmed(9)), "R2: it counts until its removal is confirmed")
    }

    /// A read that is waiting for a learner must complete as soon as the request to add that learner is
    /// rejected, because the learner may never respond again.
    @Test("A read does not wait for an addition that was rejected")
    func readDoesNotWaitForAdditionThatWasRejected() throws {
        var pair = Pair()
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        let request = try #require(pair.requests(after: 2_000).first)
        pair.handle(.confirmRead(9))
        #expect(!pair.effects.contains(.readConfirmed(9)), "R3: it may have been added by now")
        pair.handle(.changeRefused(request))
        #expect(pair.effects.contains(.readConfirmed(9)))
    }
}

extension ReplicaEffect {
    var ticket: UInt64? { if case .persist(let ticket, _) = self { ticket } else { nil } }
}
