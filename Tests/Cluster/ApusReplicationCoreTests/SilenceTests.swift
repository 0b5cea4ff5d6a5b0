import ApusBase
import ApusReplicationCore
import Testing

/// Tests that an owner does little work for an unresponsive learner. Such a node may be down for hours and
/// may have a replica of every partition.
@Suite("Silent learners") struct SilenceTests {
    private typealias Pair = AdditionTests.Pair

    /// Returns an owner that keeps no records in memory, with a learner that has never responded.
    private static func pair() -> Pair {
        var settings = Pair.settings
        settings.tailBytesMax = 0
        settings.windowBytesMax = 1 << 10
        var pair = Pair(settings)
        for _ in 0..<8 { pair.append() }
        return pair
    }

    private static func appends(_ effects: [ReplicaEffect]) -> [Append] {
        effects.compactMap { if case .send(.append(let append), _) = $0 { append } else { nil } }
    }

    private static func reads(_ effects: [ReplicaEffect]) -> [LogPosition] {
        effects.compactMap { if case .readLog(_, let position, _) = $0 { position } else { nil } }
    }

    /// Ticks for 36 simulated seconds, and reports a change of the connection to node 2 every 6 seconds.
    private static func wait(_ pair: inout Pair) {
        for round in 0..<60 {
            if round % 10 == 0 { pair.handle(.linkChanged(NodeID(rawValue: 2))) }
            pair.now += 600_000
            pair.handle(.tick)
        }
    }

    @Test("The journal is not read for an unresponsive learner")
    func nothingIsReadForUnresponsiveLearner() throws {
        var pair = Self.pair()
        pair.effects = []
        Self.wait(&pair)
        #expect(Self.reads(pair.effects).isEmpty)
        let probes = Self.appends(pair.effects)
        #expect(probes.count >= 60, "it is asked again and again")
        #expect(probes.allSatisfy { $0.records.isEmpty })

        // The learner responds with an empty log.
        let probe = try #require(probes.last)
        pair.effects = []
        pair.handle(
            .received(
                .mismatch(epoch: probe.epoch, probe: probe.probe, end: .zero, epochs: []),
                from: Pair.instance(2, 1)))
        #expect(Self.reads(pair.effects) == [.zero])
    }

    @Test("A probe precedes the resending of in-flight records")
    func probePrecedesResendingOfInFlightRecords() throws {
        var pair = Self.pair()
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        let known = pair.end
        pair.append()
        pair.effects = []
        Self.wait(&pair)
        #expect(Self.reads(pair.effects).isEmpty)
        let probes = Self.appends(pair.effects)
        #expect(!probes.isEmpty && probes.allSatisfy { $0.records.isEmpty })
        let probe = try #require(probes.last)
        #expect(probe.previous == pair.end, "what is in memory")

        pair.effects = []
        let start = EpochStart(epoch: probe.epoch, first: LogPosition(rawValue: 1))
        pair.handle(
            .received(
                .mismatch(epoch: probe.epoch, probe: probe.probe, end: known.position, epochs: [start]),
                from: Pair.instance(2, 1)))
        #expect(Self.reads(pair.effects) == [known.position])
    }

    /// With resends, a learner with a slow disk would receive every record twice and fall further behind.
    @Test("In-flight records are not resent to a slow learner")
    func inFlightRecordsAreNotResentToSlowLearner() throws {
        var pair = Pair()
        pair.acknowledge(as: Pair.instance(2, 1), pair.end.position)
        let known = pair.end
        for _ in 0..<3 { pair.append() }
        pair.effects = []
        for _ in 0..<4 {
            pair.now += 600_000
            pair.handle(.tick)
            // The learner responds, but has not yet synced the new records.
            pair.acknowledge(as: Pair.instance(2, 1), known.position)
        }
        let probes = Self.appends(pair.effects)
        #expect(!probes.isEmpty && probes.allSatisfy { $0.records.isEmpty })
        #expect(probes.allSatisfy { $0.previous == pair.end })

        // Records that did not arrive are resent.
        pair.now += 600_000
        pair.effects = []
        pair.handle(.tick)
        let probe = try #require(Self.appends(pair.effects).last)
        pair.effects = []
        let start = EpochStart(epoch: probe.epoch, first: LogPosition(rawValue: 1))
        pair.handle(
            .received(
                .mismatch(epoch: probe.epoch, probe: probe.probe, end: known.position, epochs: [start]),
                from: Pair.instance(2, 1)))
        #expect(Self.appends(pair.effects).flatMap(\.records).count == 3)
    }
}
