import ApusBase
import ApusWorkflowCore
import Testing

/// The bytes that format version 3 adds to histories, run records and calls.
@Suite("Golden bytes of format version 3")
struct Version3GoldenTests {
    private static let digest: [UInt8] = [5, 0, 0, 0, 0, 0, 0, 0]
    private static let link: [UInt8] = [1, 2, 3].flatMap { [$0, 0, 0, 0, 0, 0, 0, 0] }

    @Test("An entry with an input digest keeps its encoding")
    func inputDigestEncodingIsStable() throws {
        var entry = HistoryEntry(
            sequence: 2, path: HistoryPath([.name("a")]), recordedAt: 5, operation: .attempt(nil))
        let old = entry.encoded()
        entry.inputDigest = InputDigest(rawValue: 5)
        let bytes = [9] + old.dropFirst().dropLast(2) + Self.digest + [13, 0]
        #expect(entry.encoded() == bytes)
        #expect(try HistoryEntry.decode(bytes) == entry)
        #expect(entry.idempotencyKey(run: [1]) != StableNames.idempotencyKey(run: [1], path: entry.path))
        #expect(
            try HistoryEntry.decode(old).idempotencyKey(run: [1])
                == StableNames.idempotencyKey(run: [1], path: entry.path))
    }

    @Test("A child call keeps its encoding")
    func childCallEncodingIsStable() throws {
        let bytes = [1] + Self.link + [0, 1, 0x31]
        let call = try ChildCall.decode(bytes)
        #expect(call.request == .start(input: [0x31]))
        #expect([call.parent.actorHash, call.parent.operationHash, call.parent.executionHash] == [1, 2, 3])
        #expect(call.encoded() == bytes)
        #expect(throws: WireError.self) { try ChildCall.decode([2] + bytes.dropFirst()) }
    }

    @Test("The child calls of format version 9 keep their encoding")
    func sagaCallEncodingIsStable() throws {
        let requests: [ChildCall.Request: [UInt8]] = [
            .startReversible(input: [0x31], abandons: true): [2, 1, 0x31, 1], .rollBack: [3],
        ]
        for (request, tail) in requests {
            let call = try ChildCall.decode([1] + Self.link + tail)
            #expect(call.request == request)
            #expect(call.encoded() == [1] + Self.link + tail)
        }
    }

    @Test("A run record with links keeps its encoding")
    func linksEncodingIsStable() throws {
        var run = RunRecord(status: .running, since: 9, startedAt: 8)
        run.inputDigest = InputDigest(rawValue: 5)
        run.links = RunLinks(parent: "a", callers: ["b"])
        let head: [UInt8] = [9, 2, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0]
        let bytes = head + Self.digest + [0, 0, 0, 0, 1, 1, 0x61, 1, 1, 0x62]
        #expect(try RunRecord.decode(run.encoded()) == run)
        #expect(try RunRecord.decode(bytes) == run.withEarlierRules)
    }

    @Test("A run record with linked children keeps its encoding")
    func linkedChildrenEncodingIsStable() throws {
        var run = RunRecord(status: .running, since: 9, startedAt: 8)
        run.children = ["a", "b"]
        run.linkedChildCount = 1
        let head: [UInt8] = [11, 2, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1, 0, 0, 0, 2, 1, 0x61, 1, 0x62]
        let bytes: [UInt8] = head + repeatElement(0, count: 16) + [1]
        #expect(try RunRecord.decode(run.encoded()) == run)
        #expect(try RunRecord.decode(bytes) == run.withEarlierRules)
        #expect(throws: WireError.self) { try RunRecord.decode(bytes.dropLast() + [3]) }
    }

    @Test("A run record keeps its encoding")
    func runRecordEncodingIsStable() throws {
        var run = RunRecord(status: .rollingBack, since: 9, startedAt: 8)
        run.inputDigest = InputDigest(rawValue: 5)
        run.parent = try ChildCall.decode([1] + Self.link + [1]).parent
        run.pendingCommand = PendingCommand(.rewind(to: "a"), after: [4])
        run.startingChildren = ["b"]
        let head: [UInt8] = [7, 6, 9, 0, 0, 0, 8, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0]
        let tail: [UInt8] = [1, 0, 1, 0x61, 1, 4, 1, 1, 0x62]
        let bytes = [head, Self.digest, [1], Self.link, tail].flatMap { $0 }
        #expect(try RunRecord.decode(run.encoded()) == run)
        #expect(try RunRecord.decode(bytes) == run.withEarlierRules)
    }
}
