import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Assembling a replica from several directories") struct ReplicaAssemblyTests {
    private let scratch: Scratch = Scratch()
    private let partition: PartitionID = PartitionID(0)

    private func assemble(_ names: String...) throws -> [OfflineReplica] {
        let sources: [StoreExamination] = try names.map { try StoreExamination(of: scratch.subpath($0)) }
        return ReplicaAssembly(sources).replicas(of: partition).map(\.replica)
    }

    @Test(
        "D224: any intact state store is combined with any journals that continue it",
        arguments: 0..<TestTier.choose(quick: 2, system: 10))
    func journalsContinueAnotherStore(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        let node = try ModeledStore(scratch.subpath("data"))
        // Each copy's journal has only the records since the previous copy.
        for name in ["old", "middle", "new"] {
            for _ in 0...random.next() % 6 { try node.write("k\(random.next() % 9)", in: 0) }
            scratch.copy("data", to: name)
            try node.turnOverJournal(rows: 16)
        }
        for file in ["old/lanes/0/journal.db-wal", "middle/parts/0000", "new/parts/0000"] {
            try FileManager.default.removeItem(atPath: scratch.subpath(file))
        }
        #expect(try assemble("old", "new").isEmpty)
        #expect(try assemble("middle", "new").isEmpty)

        let replica: OfflineReplica = try #require(try assemble("old", "middle", "new").last)
        #expect(replica.hasJournal && replica.end.position == node.store.appliedPosition(of: partition))
        try replica.export(to: scratch.subpath("export.db"))
        let file = try StateFile(path: scratch.subpath("export.db"), what: "the export")
        for (key, state) in node.model[0] { #expect(try file.actor(at: address("A", key))?.state == state) }

        try StoreFile.remove(scratch.subpath("new/lanes/0/witness"))
        let unproven: OfflineReplica? = try assemble("old", "middle", "new").last
        #expect(unproven?.end == replica.end && unproven?.hasJournal == false)
    }

    @Test("A state store of another history is not continued")
    func otherHistoryIsNotContinued() throws {
        try ModeledStore(scratch.subpath("other")).write("other", in: 0)
        do {
            let node = try ModeledStore(scratch.subpath("data"))
            try node.write("k", in: 0)
            try node.turnOverJournal(rows: 16)
            try node.write("k", in: 0)
        }
        try FileManager.default.removeItem(atPath: scratch.subpath("data/parts/0000"))
        #expect(try assemble("other", "data").map(\.end.position.rawValue) == [1])
    }
}
