import ApusBase
import ApusReplicationCore
import Testing

/// Tests replicas that rejoin after a forced promotion has discarded committed records. Their logs diverge
/// from the new owner's log, and their older records are no longer in memory.
@Suite("Replicas that return after a forced promotion") struct ForcedHistoryTests {
    private static func mark(_ position: UInt64, _ epoch: UInt64) -> LogMark {
        LogMark(
            position: LogPosition(rawValue: position), epoch: Epoch(rawValue: epoch),
            hash: position * 100 + epoch)
    }

    private static func instance(_ node: UInt64) -> NodeIncarnation { AdditionTests.Pair.instance(node, 1) }

    /// Returns node 2, which has applied and trimmed `base` records of epoch 1. It is a learner of node 1 in
    /// epoch 2, which began after record 50.
    private func learner(trimmedThrough base: UInt64 = 80) -> Replica {
        let start = EpochStart(epoch: Epoch(rawValue: 1), first: LogPosition(rawValue: 1))
        var replica = Replica(
            partition: PartitionID(0), me: Self.instance(2),
            log: LogTail(base: Self.mark(base, 1), epochs: [start]), promised: Epoch(rawValue: 1),
            committed: LogPosition(rawValue: base))
        let configuration = PartitionConfiguration(
            epoch: Epoch(rawValue: 2), revision: 1, owner: Self.instance(1),
            inSync: [Self.instance(1).replica],
            learners: [Self.instance(2).replica])
        _ = replica.handle(.configured(configuration), now: 1)
        _ = replica.handle(.persisted(ticket: .max), now: 1)
        return replica
    }

    private func append(after previous: LogMark, through last: UInt64) -> ReplicaEvent {
        var records: [LogRecord] = []
        var before = previous
        while before.position.rawValue < last {
            let mark = Self.mark(before.position.rawValue + 1, 2)
            records.append(LogRecord(mark: mark, previousHash: before.hash, bytes: [1]))
            before = mark
        }
        let append = Append(
            epoch: Epoch(rawValue: 2), probe: 0, previous: previous, committed: .zero, records: records)
        return .received(.append(append), from: Self.instance(1))
    }

    private func sentMessages(_ effects: [ReplicaEffect]) -> [ReplicaMessage] {
        effects.compactMap { if case .send(let message, _) = $0 { message } else { nil } }
    }

    private static let damagedReply = [ReplicaMessage.damaged(epoch: Epoch(rawValue: 2))]

    @Test("A replica requests a snapshot instead of acknowledging a divergent position")
    func divergentPositionIsNotAcknowledged() {
        var learner = learner()
        #expect(sentMessages(learner.handle(append(after: Self.mark(60, 2), through: 60), now: 1)).isEmpty)
        #expect(learner.isDamaged)
        let again = learner.handle(append(after: Self.mark(60, 2), through: 60), now: 1)
        #expect(sentMessages(again) == Self.damagedReply)
    }

    @Test("A replica does not skip records that conflict with its log", arguments: [51, 80, 81])
    func conflictingRecordsAreNotSkipped(_ last: UInt64) {
        var learner = learner()
        #expect(sentMessages(learner.handle(append(after: Self.mark(50, 1), through: last), now: 1)).isEmpty)
        #expect(learner.isDamaged)
        let again = learner.handle(append(after: Self.mark(50, 1), through: last), now: 1)
        #expect(sentMessages(again) == Self.damagedReply)
    }

    @Test(
        "After a forced promotion, a restarted replica sets aside its unapplied records", arguments: [0, 1])
    func unappliedRecordsAreSetAside(generation: UInt32) throws {
        var log = learner(trimmedThrough: 50).log
        log.append(LogRecord(mark: Self.mark(51, 1), previousHash: log.end.hash, bytes: []))
        var restarted = Replica(
            partition: PartitionID(0), me: Self.instance(2), log: log, promised: Epoch(rawValue: 1),
            committed: log.base.position)
        var configuration = try #require(learner().configuration)
        configuration.dataLossGeneration = generation
        _ = restarted.handle(.configured(configuration), now: 1)
        _ = restarted.handle(append(after: log.base, through: 51), now: 1)
        let mark = Self.mark(51, 2)
        let effects = restarted.handle(.snapshotReady(mark, epochs: [], epoch: mark.epoch), now: 1)
        #expect(effects == [generation == 0 ? .discardSnapshot : .installSnapshot(mark, .setAside)])
    }

    @Test("Trimmed records with a matching epoch are still acknowledged")
    func matchingTrimmedRecordsAreAcknowledged() {
        var learner = learner(trimmedThrough: 50)
        let known = learner.handle(append(after: Self.mark(40, 1), through: 40), now: 1)
        #expect(
            sentMessages(known) == [
                .acknowledged(epoch: Epoch(rawValue: 2), position: LogPosition(rawValue: 40))
            ])
        let next = learner.handle(append(after: Self.mark(50, 1), through: 52), now: 1)
        #expect(next.contains { if case .persist(_, .append) = $0 { true } else { false } })
        #expect(!learner.isDamaged)
    }
}
