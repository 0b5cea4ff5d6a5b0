import ApusBase
import ApusReplicationCore
import Testing

@Suite("A late node whose last records the owner lacks") struct UncertainTailTests {
    enum Request: CaseIterable { case append, snapshot, release }

    private let late: NodeIncarnation = AdditionTests.Pair.instance(1, 1)
    private let owner: NodeIncarnation = AdditionTests.Pair.instance(2, 1)
    private let second: Epoch = Epoch(rawValue: 2)

    private func record(_ position: UInt64, epoch: UInt64 = 1) -> LogRecord {
        let mark = LogMark(
            position: LogPosition(rawValue: position), epoch: Epoch(rawValue: epoch), hash: position * epoch)
        return LogRecord(mark: mark, previousHash: position - 1, bytes: [1])
    }

    /// Returns an owner that has written nine records, of which its follower has acknowledged `committed`.
    private func stoppedOwner(committed: UInt64) -> Replica {
        let first = Epoch(rawValue: 1)
        var replica = Replica(
            partition: PartitionID(0), me: late, log: LogTail(base: .origin, epochs: []), promised: first,
            committed: .zero)
        let events: [ReplicaEvent] = [
            .configured(
                .init(epoch: first, revision: 1, owner: late, inSync: [late.replica, owner.replica])),
            .received(.mismatch(epoch: first, probe: 1 << 62, end: .zero, epochs: []), from: owner),
            .append((1...9).map { record($0) }), .persisted(ticket: .max),
            .received(.acknowledged(epoch: first, position: LogPosition(rawValue: committed)), from: owner),
        ]
        for event in events { _ = replica.handle(event, now: 1) }
        return replica
    }

    /// Restarts that node after another one has continued from `shared`, and returns the owner's request.
    private func restart(
        applied: UInt64, shared: UInt64, isForced: Bool, _ request: Request
    ) -> (Replica, ReplicaEvent) {
        var log = LogTail(base: .origin, epochs: [])
        for position: UInt64 in 1...9 { log.append(record(position)) }
        var replica = Replica(
            partition: PartitionID(0), me: late, log: log, promised: second,
            committed: LogPosition(rawValue: applied))
        var configuration = PartitionConfiguration(
            epoch: second, revision: 3, owner: owner, inSync: [owner.replica])
        configuration.dataLossGeneration = isForced ? 1 : 0
        _ = replica.handle(.configured(configuration), now: 1)
        let next: LogRecord = record(shared + 1, epoch: 2)
        let epochs: [EpochStart] = log.epochs + [EpochStart(epoch: second, first: next.mark.position)]
        let missed = MissedLogCheck(epoch: second, end: LogPosition(rawValue: shared), lastEpoch: epochs[0])
        if !isForced { _ = replica.handle(.received(.missedLogCheck(missed), from: owner), now: 1) }
        switch request {
        case .append:
            let append = Append(
                epoch: second, probe: 1, previous: record(shared).mark, committed: .zero, records: [next])
            return (replica, .received(.append(append), from: owner))
        case .snapshot: return (replica, .snapshotReady(next.mark, epochs: epochs, epoch: second))
        case .release:
            let outline = LogOutline(end: next.mark.position, epochs: epochs)
            _ = replica.handle(.received(.ownerLog(epoch: second, outline), from: owner), now: 1)
            return (replica, .released(second))
        }
    }

    private func outcomes(_ effects: [ReplicaEffect]) -> [String] {
        effects.compactMap { effect in
            switch effect {
            case .saveTail(let after, let last): "save \(after.rawValue + 1)-\(last.rawValue)"
            case .damaged, .installSnapshot(_, .setAside), .removeCopy(_, .setAside): "alarm"
            case .persist(_, .truncate), .installSnapshot, .removeCopy: "discard"
            default: nil
            }
        }
    }

    @Test(
        "R270, R300: known commits raise an alarm, possible commits are saved, and the rest is discarded",
        arguments: Request.allCases)
    func treatmentMatchesKnowledge(request: Request) {
        var random = SplitMix64(seed: 1)
        for _ in 0..<200 {
            let committed: UInt64 = .random(in: 1...9, using: &random)
            let applied: UInt64 = .random(in: 1...committed, using: &random)
            let shared: UInt64 = .random(in: 1...8, using: &random)
            let isGraceful: Bool = .random(using: &random)
            let (restarted, event) = restart(
                applied: applied, shared: shared, isForced: .random(using: &random), request)
            var replica: Replica = restarted
            if isGraceful { replica.storedFinalCommit = stoppedOwner(committed: committed).finalCommit }
            let possible: UInt64 = isGraceful ? committed : 9
            let first: [String] = outcomes(replica.handle(event, now: 1))
            if shared < applied {
                #expect(first == ["alarm"])
            } else if shared >= possible {
                #expect(first == ["discard"])
            } else {
                #expect(first == ["save \(shared + 1)-\(possible)"])
                let whileSaving: [String] = outcomes(replica.handle(event, now: 1))
                #expect(whileSaving.isEmpty)
                let didSucceed: Bool = .random(using: &random)
                _ = replica.handle(.tailSaved(didSucceed: didSucceed), now: 1)
                let afterward: [String] = outcomes(replica.handle(event, now: 1))
                #expect(afterward == [didSucceed ? "discard" : "alarm"])
            }
        }
    }

    @Test("R300: only the writer of the last record knows its final commit, and a second stop keeps it")
    func onlyWriterKnowsFinalCommit() {
        var (replica, _) = restart(applied: 2, shared: 5, isForced: false, .append)
        #expect(replica.finalCommit == nil)
        replica.storedFinalCommit = stoppedOwner(committed: 4).finalCommit
        #expect(replica.finalCommit?.position.rawValue == 4)
        replica.storedFinalCommit?.epoch = second
        #expect(replica.finalCommit == nil)
    }
}
