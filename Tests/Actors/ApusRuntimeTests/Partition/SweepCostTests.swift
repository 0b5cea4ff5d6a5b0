#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTesting
import Foundation
import Logging
import Synchronization
import TestTiers
import Testing

@testable import ApusActorData
@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

private struct Receipt: DurableActor {
    struct State: DurableState { var uses: Int = 0 }
    struct Actions: Declarations {
        let use: Action<NoInput, NoOutput> = .init { turn in turn.state.uses += 1 }
    }

    let retention: RetentionPolicy

    func run(_ workflow: inout Workflow<Self>) async throws {}
}

private struct Shop: Registry { var receipt: Receipt = Receipt(retention: .forever) }

/// A single node's store that records which actors the sweeps examine.
private final class ExaminedStore: StoreOnDisk {
    let examined: Mutex<Set<ActorID>> = Mutex([])
    private let node: SingleNodeStore

    init(_ store: PartitionStore) { node = SingleNodeStore(store) }

    var base: PartitionStore { node.base }
    var formatVersion: FormatVersion { node.formatVersion }
    var backlogBytes: Int { node.backlogBytes }
    var startsEmptyLogs: Bool { false }
    func append(_ records: [SealedRecord]) { node.append(records) }
    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) { reply(true) }
    func close() throws(StoreError) { try node.close() }
    func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) { node.start(onEvents: onEvents, onFailure: onFailure) }

    func actorHeader(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        examined.withLock { _ = $0.insert(id) }
        return try base.actorHeader(id, in: partition)
    }

    func actorHeaders(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor] {
        let actors: [StoredActor] = try base.actorHeaders(
            in: partition, kind: kind, limit: limit, after: after)
        examined.withLock { $0.formUnion(actors.map(\.id)) }
        return actors
    }
}

/// A host with one partition on disk.
private struct DiskHost {
    let store: ExaminedStore
    let host: ActorHost
    let clock: ManualClock

    init(_ directory: String, _ clock: ManualClock, _ policy: RetentionPolicy) async throws {
        var configuration = StoreConfiguration(directory: directory)
        configuration.partitionCount = 1
        configuration.applyInterval = .milliseconds(5)
        self.clock = clock
        store = ExaminedStore(try PartitionStore.open(configuration))
        host = ActorHost(
            kinds: try RegistryReader.kinds(of: Shop(receipt: Receipt(retention: policy))), store: store,
            clock: clock,
            settings: HostSettings(shards: 1), logger: Logger(label: "test")
        ) { Issue.record($0) }
        await host.waitUntilReady()
    }

    func use(_ keys: Range<Int>, as identity: RequestIdentity? = nil) async throws {
        for key in keys {
            let target = try ActorAddress(kind: ActorKind("receipt"), key: ActorKey(["\(key)"]))
            _ = try await host.perform(
                ActorRequest(target: target, operation: .action("use", input: .null), identity: identity))
        }
        try await settle()
    }

    func waitForIndex() async throws {
        let list: SweepList = .lastUse(kind: "receipt", .completed)
        while try store.entries(of: list, in: PartitionID(0), after: nil, limit: 1) == nil {
            try await Task.sleep(for: .milliseconds(2))
        }
    }

    /// Advances the clock, and returns the number of examined actors.
    func advance(by time: Duration) async throws -> Int {
        store.examined.withLock { $0 = [] }
        clock.advance(by: time)
        try await settle()
        return store.examined.withLock { $0.count }
    }

    private func settle() async throws {
        repeat { try await Task.sleep(for: .milliseconds(2)) } while await host.activity().isBusy
        _ = try await PartitionVisit.run(in: [PartitionID(0)], of: host.shards) { _ in }
    }

    func actors() throws -> [StoredActor] {
        try store.actors(in: PartitionID(0), kind: nil, limit: 999, after: nil).filter { !$0.isTombstone }
    }
}

@Suite("The cost of sweeps", .systemTier, .timeLimit(.minutes(2))) final class SweepCostTests {
    private let directory: String = NSTemporaryDirectory() + "apus-sweeps-" + UUID().uuidString
    private let clock: ManualClock = ManualClock()

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    @Test(
        "Retention applies a changed policy, and examines only the actors that are due (D240)",
        arguments: [RetentionPolicy.Start.lastUse, .endOfRun])
    func retentionExaminesOnlyDueActors(start: RetentionPolicy.Start) async throws {
        var node = try await DiskHost(directory, clock, RetentionPolicy(idle: .days(365)))
        try await node.use(0..<80)
        _ = try await node.advance(by: .days(5))
        try await node.use(70..<90)
        try await node.host.stop()

        node = try await DiskHost(directory, clock, RetentionPolicy(completed: .days(7), from: start))
        try await node.waitForIndex()
        #expect(try await node.advance(by: .days(2) - .seconds(1)) == 0)
        #expect(try node.actors().count == 90)
        let dueCount: Int = start == .lastUse ? 70 : 80
        #expect(try await node.advance(by: .seconds(1)) == dueCount)
        #expect(try node.actors().count == 90 - dueCount)
        _ = try await node.advance(by: .days(6))
        #expect(try node.actors().isEmpty)
        try await node.host.stop()
    }

    @Test("The sweep of idempotency keys examines only the actors that have keys (D240)")
    func keySweepExaminesOnlyActorsWithKeys() async throws {
        let node = try await DiskHost(directory, clock, .forever)
        try await node.use(0..<70, as: .key("once"))
        try await node.use(70..<80)
        _ = try await node.advance(by: .minutes(30))
        #expect(try await node.advance(by: .days(2)) == 70)
        for actor in try node.actors() {
            #expect(try node.store.items(of: actor.id, in: PartitionID(0), space: .deduplication).isEmpty)
        }
        #expect(try await node.advance(by: .days(2)) == 0)
        try await node.host.stop()
    }
}
#endif
