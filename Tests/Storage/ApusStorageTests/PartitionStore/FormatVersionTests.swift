import ApusBase
import Foundation
import TestTiers
import Testing

@testable import ApusStorage

@Suite("Format versions of a data directory")
struct FormatVersionTests {
    private let scratch = Scratch()
    private let partition = PartitionID(0)
    private let actor = ActorID(rawValue: 1)
    private var stateStorePath: String { scratch.subpath("data/parts/0000/state.db") }

    private func open(keeping version: FormatVersion = .current) throws(StoreError) -> PartitionStore {
        var configuration = StoreConfiguration.test(scratch.subpath("data"))
        configuration.formatVersion = version
        return try PartitionStore.open(configuration)
    }

    /// Opens the store, appends one record and closes the store. The record is applied when the store is next
    /// opened.
    private func append(keeping version: FormatVersion = .current, _ body: [UInt8]) throws {
        let store = try open(keeping: version)
        var log = LogMaker(0, end: store.logEnd(of: partition))
        let record = log.seal(body)
        let listener = Listener()
        listener.start(store)
        store.append([record])
        listener.waitUntilDurable(record)
        try store.close()
    }

    private func creationBody(_ key: String, _ operations: [TurnOperation] = []) -> [UInt8] {
        var body = TurnBody(actor: nil)
        body.append(.create(address("counter", key), time: 1))
        for operation in operations { body.append(operation) }
        return body.bytes
    }

    private func firstLine() throws -> String {
        String(
            try String(contentsOfFile: scratch.subpath("data/identity"), encoding: .utf8).prefix {
                $0 != "\n"
            })
    }

    private func tableVersion() throws -> String? {
        try Connection(path: stateStorePath, create: false).pragma("user_version")
    }

    @Test("A kept version leaves the directory readable by older releases until it is raised")
    func keptVersionLeavesDirectoryReadableByOlderReleasesUntilItIsRaised() throws {
        try append(keeping: .v10, creationBody("a"))
        try open(keeping: .v10).close()
        #expect(try firstLine() == "apus-store 10")
        #expect(try tableVersion() == "10")

        let raised = try open()
        #expect(try firstLine() == "apus-store 11", "marked before the store accepts a record")
        try raised.close()
        try append(keeping: .v10, creationBody("b"))
        let store = try open(keeping: .v10)
        #expect(store.markedVersion == .v11, "a mark never decreases")
        #expect(try store.actors(in: partition, kind: nil, limit: 9, after: nil).count == 2)
        try store.close()
        #expect(try tableVersion() == "11", "older releases must also refuse a backup of this file")
    }

    @Test(
        "The text of a marked identity never changes",
        arguments: [(StoreIdentity.Role.alone, "single"), (.member, "member")])
    func textOfMarkedIdentityNeverChanges(role: StoreIdentity.Role, word: String) throws {
        let identity = StoreIdentity(
            role, cluster: ClusterID(high: 3, low: 4), node: NodeID(rawValue: 9),
            store: StoreID(high: 5, low: 6), incarnation: Incarnation(rawValue: 7),
            ring: try #require(HashRing(partitionCount: 256, seed: (1, 2)))
        ).marked(with: .v3)
        let text = """
            apus-store 3
            cluster 00000000-0000-0003-0000-000000000004
            node 9
            store 00000000-0000-0005-0000-000000000006
            incarnation 7
            partitions 256
            seed 00000000-0000-0001-0000-000000000002
            role \(word)

            """
        let bytes = Array("\(text)crc32c \(CRC32C.checksum(Array(text.utf8)))\n".utf8)
        #expect(IdentityFile.encode(identity) == bytes)
        #expect(try IdentityFile.decode(bytes) == identity)
        for index in bytes.indices {
            var broken = bytes
            broken[index] ^= 1
            #expect(throws: StoreError.self) { try IdentityFile.decode(broken) }
        }
    }

    @Test("A record above 16 MiB opens with its data")
    func recordAbove16MiBOpensWithItsData() throws {
        let state = [UInt8](repeating: 7, count: 17 << 20)
        try append(creationBody("a", [.set(.state, state)]))
        let store = try open()
        let isWhole = try store.actor(actor, in: partition)?.state == state
        #expect(isWhole)
        try store.close()
    }

    #if SYSTEM_TIER
    @Test("A record with more operations than a node may write is read to its end", .systemTier)
    func recordWithMoreOperationsThanNodeMayWriteIsReadToItsEnd() throws {
        // Each `[3, 0]` pair encodes one `wake(at: nil)` operation.
        let body = [1] + repeatElement([3, 0] as [UInt8], count: TurnBody.operationsMax + 1).joined()
        var reader = try TurnBody.Reader(body, from: 0)
        var count = 0
        while try reader.next() != nil { count += 1 }
        #expect(count == TurnBody.operationsMax + 1)
    }
    #endif

    @Test("An unknown operation is reported as a newer format")
    func unknownOperationIsReportedAsNewerFormat() throws {
        try append(creationBody("a") + [200])
        let error = #expect(throws: StoreError.self) { try open() }
        guard case .unknownFormat(_, let detail) = error else { throw try #require(error) }
        #expect(detail.contains("200"))
    }

    @Test("A journal row with an unknown version is a newer format only if it is intact")
    func journalRowWithUnknownVersionIsNewerFormatOnlyIfItIsIntact() throws {
        var row = [UInt8](repeating: 0, count: BatchHeader.byteCount)
        _ = BatchHeader.seal(&row, version: 9, entryCount: 0, sequence: 1, oldest: 1, previousHash: 0)
        let error = try #require(throws: WireError.self) { try BatchHeader.decode(row) }
        let detail = "row 1: \(error)"
        #expect(
            StoreError.unreadableRow(row, sequence: 1, error)
                == .unknownFormat(what: "the journal", detail: detail))
        row[0] = 8
        #expect(
            StoreError.unreadableRow(row, sequence: 1, error) == .damaged(what: "the journal", detail: detail)
        )
    }

    @Test("Tables with a newer schema are reported as a newer format")
    func tablesWithNewerSchemaAreReportedAsNewerFormat() throws {
        try append(creationBody("a"))
        try open().close()
        try Connection(verifying: stateStorePath).execute("DROP TABLE meta; PRAGMA user_version=12")
        try Connection(verifying: stateStorePath).checkpoint()
        let what = "partition 0 (\(stateStorePath))"
        let expected = StoreError.newerFormat(what: what, found: 12, newest: 11)
        #expect(throws: expected) { try open() }
        #expect(try StoreExamination(of: scratch.subpath("data")).faults == [expected.description])
        #expect(throws: StoreError.newerFormat(what: stateStorePath, found: 12, newest: 11)) {
            try StagedBackup.verifyStateStore(stateStorePath, position: LogPosition(rawValue: 1), hash: 0)
        }
    }

    @Test("An examination does not call a directory of a newer release damaged")
    func examinationDoesNotCallDirectoryOfNewerReleaseDamaged() throws {
        try append(creationBody("a"))
        try "apus-store 12\n".write(
            toFile: scratch.subpath("data/identity"), atomically: true, encoding: .utf8)
        let found = try StoreExamination(of: scratch.subpath("data"))
        let expected = StoreError.newerFormat(what: "the identity file", found: 12, newest: 11)
        #expect(found.hasNewerFormat && found.faults == [expected.description])
    }
}
