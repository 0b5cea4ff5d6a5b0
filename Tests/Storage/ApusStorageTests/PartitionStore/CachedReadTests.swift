import ApusBase
import CApusVFS
import Foundation
import Testing

@testable import ApusStorage

@Suite("Reads that do not wait for the disk") struct CachedReadTests {
    private let scratch: Scratch = Scratch()
    private let partition: PartitionID = PartitionID(0)

    /// Asks the kernel to drop the state store's files from the page cache, starting at an offset.
    private func evict(from offset: Int) {
        #if os(Linux)
        for suffix in ["", "-wal"] {
            let file = open(scratch.subpath("data/parts/0000/state.db" + suffix), O_RDONLY)
            fdatasync(file)
            posix_fadvise(file, offset, 0, POSIX_FADV_DONTNEED)
            close(file)
        }
        #endif
    }

    @Test("D233: a cached read returns the stored value or misses, and a miss damages nothing")
    func missesAreHarmless() throws {
        let node = try ModeledStore(scratch.subpath("data"))
        var random = SplitMix64(seed: 1)
        for round in 0..<120 {
            try node.write("k\(random.next() % 30)", in: 0, bytes: Int.random(in: 1...60_000, using: &random))
            if round.isMultiple(of: 3) { evict(from: Int(random.next() % 50) * 4_096) }
            for _ in 0..<4 {
                let key = "k\(random.next() % 30)"
                let result = CachedReads.attempt {
                    Result { try node.store.actor(at: address("A", key), in: partition)?.state }
                }
                guard let result else { continue }
                let isRight = try result.get() == node.model[0][key]
                #expect(isRight, "round \(round)")
            }
        }
        node.expectNoWrongRead("after misses")
        #expect(node.store.damage.isEmpty)
    }

    @Test("A cached read does not open a file, and a prefetch does")
    func closedFileIsMiss() throws {
        let node = try ModeledStore(scratch.subpath("data"))
        let history: [TurnOperation] = (0..<100).map { .put(.history, id: [$0], [1]) }
        let message = TurnOperation.put(.message, id: [1], [UInt8](repeating: 1, count: 20_000))
        try node.write("a", in: 0, history + [message, .put(.event, id: [1], [1])])
        node.store.applier.storeSet[0].closeIfIdle()
        #expect(!node.store.isAvailable(partition))
        #expect(node.store.openTablesCount == 0)

        let actor = try #require(try node.store.prefetchActor(at: address("A", "a"), in: partition))
        #expect(actor.usedSpaces == [.history, .message, .event])
        #expect(actor.largeSpaces == [.history, .message])
        #expect(node.store.isAvailable(partition))
        #expect(try node.store.prefetchActor(at: address("A", "b"), in: partition) == nil)
    }

    @Test("D232: waiting for an isolated query advances the caller's read clock")
    func isolatedReadAdvancesClock() throws {
        final class NoPages: PageSource {
            func pageCount() -> UInt32 { 0 }
            func readPage(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) -> Bool { false }
        }
        let database = ActorDatabase(source: NoPages(), limits: DatabaseLimits())
        defer { database.close() }
        let earlierMicros: UInt64 = ReadClock.current.micros
        for _ in 0..<20 { _ = try database.readIsolated("SELECT 1") }
        #expect(ReadClock.current.micros > earlierMicros)
        #expect(ReadClock.current.pendingMicros == 0)
    }

    @Test("D232: a statement's timeout excludes the waits for stored pages")
    func deadlineExcludesReads() {
        apus_read_clock_start()
        let deadline = StatementDeadline(after: .milliseconds(200))
        usleep(300_000)
        #expect(!deadline.isReached)
        apus_read_clock_stop()
        for _ in 0..<3_000 where !deadline.isReached { usleep(10_000) }
        #expect(deadline.isReached)
    }
}
