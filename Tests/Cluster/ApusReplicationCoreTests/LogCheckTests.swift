import ApusBase
import ApusReplicationCore
import Testing

/// R20: a new owner that cannot prove its log is complete checks the other in-sync replicas before it starts
/// its epoch.
@Suite("Log checks by a new owner") struct LogCheckTests {
    /// A test harness for node 1, which restarted with one record and owns epoch 2. Nodes 2 and 3 are in
    /// sync.
    private struct Owner {
        var replica: Replica
        var now: UInt64 = 1_000_000
        var effects: [ReplicaEffect] = []
        var configuration = PartitionConfiguration(
            epoch: Epoch(rawValue: 2), revision: 7, owner: instance(1),
            inSync: [1, 2, 3].map { instance($0).replica })

        static func instance(_ node: UInt64, _ incarnation: UInt32 = 1) -> NodeIncarnation {
            AdditionTests.Pair.instance(node, incarnation)
        }

        init(rules: ReplicationRules = .all) {
            let start = EpochStart(epoch: Epoch(rawValue: 1), first: LogPosition(rawValue: 1))
            let mark = LogMark(position: LogPosition(rawValue: 1), epoch: Epoch(rawValue: 1), hash: 9)
            replica = Replica(
                partition: PartitionID(0), me: Self.instance(1), log: LogTail(base: mark, epochs: [start]),
                promised: Epoch(rawValue: 1), committed: LogPosition(rawValue: 1))
            replica.rules = rules
        }

        mutating func handle(_ event: ReplicaEvent) {
            var new = replica.handle(event, now: now) + replica.handle(.flush, now: now)
            effects += new
            while let ticket = new.compactMap(\.ticket).last {
                new = replica.handle(.persisted(ticket: ticket), now: now) + replica.handle(.flush, now: now)
                effects += new
            }
        }

        /// Delivers a response that reports the epoch and position of a replica's last record.
        mutating func reportLogEnd(_ instance: NodeIncarnation, epoch: UInt64, position: UInt64) {
            let start = EpochStart(epoch: Epoch(rawValue: epoch), first: LogPosition(rawValue: position))
            handle(
                .received(
                    .mismatch(
                        epoch: configuration.epoch, probe: 1 << 62, end: LogPosition(rawValue: position),
                        epochs: position == 0 ? [] : [start]), from: instance))
        }

        mutating func advanceClock(_ micros: UInt64) {
            now += micros
            handle(.tick)
        }

        var probedNodes: [UInt64] {
            effects.compactMap { effect in
                if case .send(.append(let append), let node) = effect, append.records.isEmpty {
                    node.rawValue
                } else {
                    nil
                }
            }
        }

        var hasStartedEpoch: Bool {
            effects.contains { if case .lead = $0 { true } else { false } }
        }

        var handoverTargets: [NodeIncarnation] {
            effects.compactMap { if case .handOver(let instance, 7) = $0 { instance } else { nil } }
        }

        var droppedReplicas: [ReplicaID] {
            effects.compactMap { effect in
                if case .propose(let request) = effect, case .drop(let replica) = request.change {
                    replica
                } else {
                    nil
                }
            }
        }
    }

    @Test("The owner starts its epoch once all other members report no newer records")
    func epochStartsAfterLogCheck() {
        var owner = Owner()
        owner.handle(.configured(owner.configuration))
        #expect(owner.probedNodes == [2, 3] && !owner.hasStartedEpoch)
        owner.reportLogEnd(Owner.instance(2), epoch: 1, position: 1)
        #expect(!owner.hasStartedEpoch)
        owner.reportLogEnd(Owner.instance(3), epoch: 0, position: 0)
        #expect(owner.hasStartedEpoch && owner.handoverTargets.isEmpty)
    }

    @Test(
        "The owner repeatedly requests a handover to a replica with newer records, and never leads"
    )
    func staleOwnerHandsOver() {
        var owner = Owner()
        owner.handle(.configured(owner.configuration))
        owner.reportLogEnd(Owner.instance(2), epoch: 1, position: 1)
        owner.reportLogEnd(Owner.instance(3), epoch: 1, position: 2)
        #expect(owner.handoverTargets == [Owner.instance(3)])
        for _ in 0..<100 { owner.advanceClock(1_000_000) }
        #expect(owner.handoverTargets.count > 10 && !owner.hasStartedEpoch && owner.droppedReplicas.isEmpty)
        // A later epoch takes precedence over a longer log.
        var other = Owner()
        other.handle(.configured(other.configuration))
        other.reportLogEnd(Owner.instance(2), epoch: 2, position: 1)
        #expect(other.handoverTargets == [Owner.instance(2)])
    }

    @Test("The check is retried after silence or a reconnect, and drops a member only after a timeout")
    func unansweredCheckIsRetried() {
        var owner = Owner()
        owner.handle(.configured(owner.configuration))
        owner.reportLogEnd(Owner.instance(2), epoch: 1, position: 1)
        owner.advanceClock(1_000_000)
        #expect(owner.probedNodes == [2, 3, 3])
        owner.handle(.linkChanged(Owner.instance(2).node))
        #expect(owner.probedNodes == [2, 3, 3, 2, 3])
        owner.reportLogEnd(Owner.instance(2, 2), epoch: 1, position: 1)
        for _ in 0..<18 { owner.advanceClock(1_000_000) }
        #expect(owner.droppedReplicas.isEmpty)
        for _ in 0..<3 { owner.advanceClock(1_000_000) }
        #expect(owner.droppedReplicas.first == Owner.instance(3).replica && !owner.hasStartedEpoch)
        owner.configuration.inSync.removeLast()
        owner.configuration.revision += 1
        owner.handle(.configured(owner.configuration))
        #expect(owner.hasStartedEpoch)
    }

    @Test("The owner waits for a member that is down, but not for one whose disk was replaced")
    func replacedDiskIsNotAwaited() {
        var owner = Owner()
        owner.configuration.leavingReplicas = [Owner.instance(2).replica, Owner.instance(3).replica]
        owner.handle(.configured(owner.configuration))
        owner.advanceClock(2_000_000)
        #expect(owner.droppedReplicas.isEmpty)
        owner.configuration.replacedReplicas = [Owner.instance(3).replica]
        owner.handle(.configured(owner.configuration))
        #expect(owner.droppedReplicas == [Owner.instance(3).replica])
    }

    @Test("Without R20, the owner starts its epoch immediately")
    func epochStartsImmediatelyWithoutLogCheck() {
        var owner = Owner(rules: .all.subtracting(.logCheckBeforeEpoch))
        owner.handle(.configured(owner.configuration))
        #expect(owner.hasStartedEpoch)
    }

    /// The owner checks a log by sending an append that cannot match, so that the follower responds with the
    /// end of its log.
    @Test("A follower persists the new epoch before it reports the end of its log")
    func followerRespondsToLogCheck() {
        var owner = Owner()
        owner.handle(.configured(owner.configuration))
        let question = owner.effects.compactMap { effect in
            if case .send(.append(let append), _) = effect { append } else { nil }
        }
        var follower = Owner()
        follower.configuration.owner = nil
        follower.configuration.epoch = Epoch(rawValue: 1)
        follower.handle(.configured(follower.configuration))
        follower.effects = []
        follower.handle(.received(.append(question[0]), from: Owner.instance(2)))
        #expect(
            follower.effects.first.map { if case .persist(_, .adopt) = $0 { true } else { false } } == true)
        let answers = follower.effects.compactMap { effect in
            if case .send(.mismatch(_, _, let end, let epochs), _) = effect { (end, epochs) } else { nil }
        }
        #expect(answers.count == 1)
        #expect(answers.first?.0 == LogPosition(rawValue: 1))
        #expect(answers.first?.1.last?.epoch == Epoch(rawValue: 1))
    }

    @Test("R270: only a member that missed the check keeps its unapplied records", arguments: [true, false])
    func overlookedRecordsAreSetAside(timesOut: Bool) {
        func record(epoch: UInt64) -> LogRecord {
            let mark = LogMark(position: LogPosition(rawValue: 2), epoch: Epoch(rawValue: epoch), hash: epoch)
            return LogRecord(mark: mark, previousHash: 9, bytes: [1])
        }
        var owner = Owner()
        var log: LogTail = owner.replica.log
        log.append(record(epoch: 1))
        var late = Owner()
        late.replica = Replica(
            partition: PartitionID(0), me: Owner.instance(3), log: log, promised: Epoch(rawValue: 1),
            committed: LogPosition(rawValue: 1))
        var reduced: PartitionConfiguration = owner.configuration
        reduced.learners = [reduced.inSync.removeLast()]
        reduced.revision += 1
        owner.handle(.configured(timesOut ? owner.configuration : reduced))
        owner.reportLogEnd(Owner.instance(2), epoch: 1, position: 1)
        owner.advanceClock(21_000_000)
        owner.handle(.configured(reduced))
        owner.effects = []
        owner.handle(.append([record(epoch: 2)]))
        late.handle(.configured(reduced))
        var lateEffects: [ReplicaEffect] = []
        for _ in 0..<3 {
            for case .send(let message, Owner.instance(3).node) in exchange(&owner.effects, with: []) {
                late.handle(.received(message, from: Owner.instance(1)))
            }
            lateEffects += late.effects
            for case .send(let message, _) in exchange(&late.effects, with: []) {
                owner.handle(.received(message, from: Owner.instance(3)))
            }
        }
        let current: LogTail = owner.replica.log
        #expect(late.replica.log.end == (timesOut ? log.end : current.end))
        let saving: ReplicaEffect = .saveTail(after: LogPosition(rawValue: 1), through: log.end.position)
        #expect(lateEffects.contains(saving) == timesOut)
    }
}
