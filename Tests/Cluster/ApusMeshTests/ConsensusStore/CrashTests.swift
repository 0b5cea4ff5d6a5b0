#if SYSTEM_TIER
import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusClusterCore
@testable import ApusMesh

/// Checks that acknowledged writes survive a crash at any point, and that every write is atomic.
@Suite(.systemTier) struct CrashTests {
    private let scratch = TempDirectory()

    /// Applies random Raft writes to a store, and calls `visit` with the expected states before and after
    /// each write. During that call, the directories `before` and `after` contain copies of the store's
    /// files.
    private func forEachWrite(
        _ count: Int, seed: UInt64, logBytesMax: Int,
        _ visit: (_ old: Raft.PersistentState, _ new: Raft.PersistentState) throws -> Void
    ) throws {
        var group = try Group(seed: seed)
        let store = try ConsensusStore.open(
            directory: scratch.subpath("live"), replica: group.members[0], creating: group.disks[0],
            limits: ConsensusStore.Limits(logBytesMax: logBytesMax)
        ).store
        var disk = group.disks[0]
        var written = 0
        while written < count {
            for (number, write) in group.step() where number == 0 {
                scratch.copy("live", to: "before")
                let old = disk
                disk.apply(write)
                try store.apply(write)
                scratch.copy("live", to: "after")
                try visit(old, disk)
                written += 1
            }
        }
    }

    @Test("A write is durable when it is acknowledged (R14)")
    func writeIsDurableWhenItIsAcknowledged() throws {
        try forEachWrite(TestTier.choose(quick: 20, system: 150), seed: 11, logBytesMax: 60_000) { _, new in
            try #require(try contents(scratch.copy("after", to: "crash")) == new)
        }
    }

    @Test("A write survives a crash between its commit and the update of the witness file")
    func writeSurvivesCrashBetweenItsCommitAndWitness() throws {
        try forEachWrite(60, seed: 12, logBytesMax: 60_000) { _, new in
            scratch.copy("after", to: "crash")
            scratch.write(scratch.bytes("before/witness"), to: "crash/witness")
            try #require(try contents(scratch.subpath("crash")) == new)
            // Opening the store has updated the `witness` file.
            try #require(scratch.bytes("crash/witness") == scratch.bytes("after/witness"))
        }
    }

    @Test("A torn last transaction is atomic")
    func tornLastTransactionIsAtomic() throws {
        var random = SplitMix64(seed: 3)
        var (old, new) = (0, 0)
        try forEachWrite(40, seed: 13, logBytesMax: 1 << 30) { before, after in
            let log = scratch.bytes("after/control.db-wal")
            // No WAL exists before the first write.
            let had =
                scratch.fileExists("before/control.db-wal") ? scratch.bytes("before/control.db-wal").count : 0
            let sound = min(had, log.count)
            for place in (0..<4).map({ _ in Int.random(in: sound...log.count, using: &random) }) + [log.count]
            {
                scratch.copy("before", to: "crash")
                // In half of the cases, pad the WAL with zeros, as if its length had reached the disk before
                // its contents.
                let tail = [UInt8](repeating: 0, count: place % 2 == 0 ? 0 : log.count - place)
                scratch.write(log[..<place] + tail, to: "crash/control.db-wal")
                let state = try contents(scratch.subpath("crash"))
                try #require(state == before || state == after)
                if state == after { new += 1 } else { old += 1 }
                // The recovered store accepts further writes.
                let store = try ConsensusStore.open(
                    directory: scratch.subpath("crash"), replica: replica1
                ).store
                var (write, next) = (Raft.Write(number: 1), state)
                write.hardState = Raft.HardState(term: state.hardState.term + 1)
                next.apply(write)
                try store.apply(write)
                try #require(try contents(scratch.copy("crash", to: "again")) == next)
            }
        }
        #expect(old > 20 && new > 20, "\(old) before, \(new) after")
    }

    @Test("A checkpoint that is interrupted at any page loses no data")
    func checkpointMayStopAtAnyPage() throws {
        var random = SplitMix64(seed: 4)
        var checkpoints = 0
        try forEachWrite(200, seed: 14, logBytesMax: 60_000) { _, new in
            let (old, current) = (scratch.bytes("before/control.db"), scratch.bytes("after/control.db"))
            guard old != current else { return }
            checkpoints += 1
            for _ in 0..<5 {
                scratch.copy("after", to: "crash")
                var mixed = current
                if Bool.random(using: &random) { mixed.removeLast(max(0, current.count - old.count)) }
                for page in 0..<old.count / 4_096 where Bool.random(using: &random) {
                    let range = page * 4_096..<(page + 1) * 4_096
                    if range.upperBound <= mixed.count { mixed.replaceSubrange(range, with: old[range]) }
                }
                scratch.write(mixed, to: "crash/control.db")
                try #require(try contents(scratch.subpath("crash")) == new)
            }
        }
        #expect(checkpoints > 3)
    }

    @Test("File creation is atomic across a crash")
    func fileCreationIsAtomicAcrossCrash() throws {
        _ = try ConsensusStore.open(
            directory: scratch.subpath("data"), replica: replica1, creating: initialState)
        for missing in [["control.db", "witness", "control.db-wal"], ["control.db", "control.db-wal"]] {
            scratch.copy("data", to: "crash")
            scratch.write([1, 2, 3], to: "crash/control.db.new")
            for file in missing where scratch.fileExists("crash/\(file)") { scratch.remove("crash/\(file)") }
            #expect(throws: ConsensusStoreError.self) { try contents(scratch.subpath("crash")) }
            let state = try ConsensusStore.open(
                directory: scratch.subpath("crash"), replica: replica1, creating: initialState
            ).state
            #expect(state == initialState)
            #expect(try contents(scratch.subpath("crash")) == initialState)
        }
    }

    @Test("A full disk stops the store, and acknowledged writes survive (R14, D20)")
    func fullDiskStopsStoreAndAcknowledgedWritesSurvive() throws {
        let limits = ConsensusStore.Limits(pagesMax: 40)
        let store = try ConsensusStore.open(
            directory: scratch.subpath("data"), replica: replica1, creating: initialState, limits: limits
        ).store
        var disk = initialState
        var failure: ConsensusStoreError?
        while failure == nil {
            var write = Raft.Write(number: 1)
            let index = disk.snapshot.position.index + UInt64(disk.entries.count) + 1
            let payload = Raft.Entry.Payload.command([UInt8](repeating: 7, count: 5_000))
            write.entries = [Raft.Entry(position: Raft.Position(term: 1, index: index), payload: payload)]
            do throws(ConsensusStoreError) {
                try store.apply(write)
                disk.apply(write)
            } catch {
                failure = error
            }
        }
        #expect(failure == .full(path: scratch.subpath("data/control.db")))
        #expect(disk.entries.count > 10)
        // After the failure, the store must reject all writes, even those that need no extra space.
        var small = Raft.Write(number: 1)
        small.removeFrom = 2
        #expect(throws: try #require(failure)) { try store.apply(small) }
        scratch.copy("data", to: "crash")
        #expect(try contents(scratch.subpath("crash")) == disk)
        let again = try ConsensusStore.open(
            directory: scratch.subpath("crash"), replica: replica1, limits: limits)
        try again.store.apply(small)
        disk.apply(small)
        #expect(try contents(scratch.copy("crash", to: "last")) == disk)
    }
}
#endif
