#if SYSTEM_TIER
import ApusBase
import TestTiers
import Testing

@testable import ApusClusterCore
@testable import ApusMesh

/// Checks that the store behaves like the in-memory model, `Raft.PersistentState.apply`.
@Suite(.systemTier) struct EqualityTests {
    @Test("The stored state matches after random writes and restarts (R14)")
    func storedStateMatchesAfterRandomWritesAndRestarts() throws {
        var seen: Group.WriteKinds = []
        for seed in 1...4 as ClosedRange<UInt64> { seen.formUnion(try runScenario(seed: seed)) }
        #expect(seen == .all)
    }

    private func runScenario(seed: UInt64) throws -> Group.WriteKinds {
        let scratch = TempDirectory()
        var group = try Group(seed: seed)
        let limits = ConsensusStore.Limits(logBytesMax: 100_000)
        var stores: [ConsensusStore?] = try group.members.indices.map { number in
            try ConsensusStore.open(
                directory: scratch.subpath("\(number)"), replica: group.members[number],
                creating: group.disks[number], limits: limits
            ).store
        }
        var queued = [[Raft.Write]](repeating: [], count: stores.count)
        func flush(_ number: Int) throws { try stores[number]?.apply(exchange(&queued[number], with: [])) }
        for _ in 0..<5_000 {
            for (number, write) in group.step() {
                queued[number].append(write)
                // The seed determines how many writes share a transaction.
                if queued[number].count >= seed * seed { try flush(number) }
            }
            guard Int.random(in: 0..<100, using: &group.random) == 0 else { continue }
            let number = Int.random(in: stores.indices, using: &group.random)
            try flush(number)
            stores[number] = nil
            let (store, state) = try ConsensusStore.open(
                directory: scratch.subpath("\(number)"), replica: group.members[number], limits: limits)
            try #require(state == group.disks[number])
            stores[number] = store
            try group.restart(number)
        }
        for number in stores.indices { try flush(number) }
        stores.removeAll()
        for (number, disk) in group.disks.enumerated() {
            #expect(try contents(scratch.subpath("\(number)"), group.members[number]) == disk)
        }
        return group.coveredKinds
    }

    @Test("A snapshot of many chunks is replaced as a whole")
    func snapshotOfManyChunksIsReplacedAsWhole() throws {
        let scratch = TempDirectory()
        var disk = initialState
        let store = try ConsensusStore.open(
            directory: scratch.subpath("data"), replica: replica1, creating: initialState
        ).store
        for length in [3_500_000, 1 << 20, 2_100_000, 0] {
            var write = Raft.Write(number: 1)
            write.snapshot = Raft.Snapshot(
                position: Raft.Position(term: 1, index: disk.snapshot.position.index + 1),
                configuration: initialState.snapshot.configuration,
                state: (0..<length).map { UInt8(truncatingIfNeeded: $0 >> 8 ^ $0) })
            disk.apply(write)
            try store.apply(write)
            #expect(try contents(scratch.copy("data", to: "crash")) == disk)
        }
    }

    @Test("A gap or duplicate entry is rejected, as are all later writes (R14)")
    func gapOrDuplicateEntryIsRejectedAsAreAllLaterWrites() throws {
        let entry = { Raft.Entry(position: Raft.Position(term: 1, index: $0), payload: .noop) }
        for wrong in [[entry(4)], [entry(2)], [entry(0)], [entry(3), entry(5)]] {
            let scratch = TempDirectory()
            let store = try ConsensusStore.open(
                directory: scratch.subpath("data"), replica: replica1, creating: initialState
            ).store
            var write = Raft.Write(number: 1)
            write.entries = [entry(2)]
            try store.apply(write)
            var disk = initialState
            disk.apply(write)
            write.entries = wrong
            let refusal = try #require(
                #expect(throws: ConsensusStoreError.self) { try store.apply(write) })
            write.entries = [entry(3)]
            #expect(throws: refusal) { try store.apply(write) }
            #expect(try contents(scratch.copy("data", to: "crash")) == disk)
        }
    }
}
#endif
