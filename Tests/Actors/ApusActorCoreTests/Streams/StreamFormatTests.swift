import ApusActorCore
import ApusBase
import ApusProtocol
import Testing

@Suite struct StreamFormatTests {
    private static let kinds: [StreamEntry.Kind] = [
        .started(attempt: 1, step: "a\"", number: 2), .value(json(7), attempt: 1),
        .value(json(8), attempt: nil),
        .completed(attempt: 1), .abandoned(attempt: 1, reason: .rewound), .end(.finished),
        .end(.failed("no")),
        .end(.cancelled), .end(.destroyed),
    ]

    @Test("Events keep their stored form")
    func eventsKeepTheirStoredForm() throws {
        let golden: [[UInt8]] = [
            [1, 1, 1, 2, 97, 34, 2], [1, 2, 1, 1, 55], [1, 2, 0, 1, 56], [1, 3, 1], [1, 4, 1, 3], [1, 5],
            [1, 6, 2, 110, 111], [1, 7], [1, 8],
        ]
        for (kind, content) in zip(Self.kinds, golden) {
            let (entry, bytes) = StreamEntry.encode(kind, after: StreamOffset(index: 4, checksum: 9))
            #expect(Array(bytes.dropLast(4)) == content)
            #expect(try StreamEntry.decode(bytes, index: 5) == entry)
            let stored = try StreamEntry.decode(content + [0x78, 0x56, 0x34, 0x12], index: 5)
            #expect(stored.offset.description == "5-12345678")
            #expect(stored.kind == kind)
        }
        #expect(throws: WireError.version(what: "a stream event", found: 3, newest: 2)) {
            try StreamEntry.decode([3, 5, 0, 0, 0, 0], index: 1)
        }
    }

    @Test("W116: an abandonment after a checkpoint keeps its stored form and its JSON")
    func discardedCountKeepsItsForms() throws {
        let kind = StreamEntry.Kind.abandoned(attempt: 1, reason: .interrupted)
        let (entry, bytes) = StreamEntry.encode(
            kind, discardedCount: 2, after: StreamOffset(index: 4, checksum: 9))
        #expect(Array(bytes.dropLast(4)) == [2, 4, 1, 1, 2])
        #expect(try StreamEntry.decode(bytes, index: 5) == entry && entry.discardedCount == 2)
        #expect(entry.json.text.hasSuffix(#""attempt":1,"reason":"interrupted","discarded":2}"#))
        #expect(try StreamEntry.parse(entry.json.bytes) == entry)
    }

    @Test("A header keeps its stored form")
    func aHeaderKeepsItsStoredForm() throws {
        var golden: [UInt8] = [1, 1, 97, 100, 50, 3, 2]
        golden += [0, 1, 0, 0, 0, 2, 2, 0, 0, 0, 5, 3, 0, 0, 0]
        golden += [7, 1, 5, 3, 0, 0, 0, 40, 2, 1, 2]
        let header = try StreamHeader.decode(golden)
        #expect(header.settings == StreamSettings(name: "a", bytesMax: 100, retentionMicros: 50))
        #expect(header.state == .endedWithRun)
        #expect([header.start, header.oldest, header.last].map(\.index) == [0, 2, 5])
        #expect(header.runningAttempts == [2])
        #expect(header.expiry == 57)
        #expect(header.id(ofEvent: 258) == [1, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 1, 2])
        #expect(header.encoded() == golden)
        let checkpointed: [UInt8] = [2] + golden.dropFirst().dropLast(2) + [2, 2, 0, 3, 1, 4]
        #expect(try StreamHeader.decode(checkpointed).valuesSinceCheckpoint == [3: 4])
        #expect(try StreamHeader.decode(checkpointed).encoded() == checkpointed)
    }

    @Test("Readers receive the documented JSON")
    func readersReceiveTheDocumentedJSON() throws {
        let members = [
            #""started","attempt":1,"step":"a\"","number":2"#, #""value","attempt":1,"value":7"#,
            #""value","value":8"#, #""completed","attempt":1"#,
            #""abandoned","attempt":1,"reason":"rewound""#,
            #""end","status":"finished""#, #""end","status":"failed","message":"no""#,
            #""end","status":"cancelled""#, #""end","status":"destroyed""#,
        ]
        for (kind, text) in zip(Self.kinds, members) {
            let entry = StreamEntry(offset: StreamOffset(index: 3, checksum: 0xAB), kind: kind)
            #expect(entry.json.text == #"{"offset":"3-000000ab","type":\#(text)}"#)
            #expect(try StreamEntry.parse(entry.json.bytes) == entry)
        }
        #expect(try StreamEntry.parse(Array(#"{"offset":"3-000000ab","type":"newer"}"#.utf8)) == nil)
    }

    @Test("A request names its invalid member")
    func aRequestNamesItsInvalidMember() throws {
        let request = StreamRequest(name: "a/\"b", position: .latest, waits: false)
        #expect(try StreamRequest(request.document) == request)
        let resumed = try StreamRequest(request.document, after: "3-000000ab")
        #expect(resumed.position == .after(StreamOffset(index: 3, checksum: 0xAB)))
        let invalid = [
            "null": "name", #"{"name":""}"#: "name", #"{"name":"a","from":3}"#: "from",
            #"{"name":"a","from":"18446744073709551615-00000000"}"#: "from",
            #"{"name":"a","wait":1}"#: "wait",
        ]
        for (document, field) in invalid {
            let error = #expect(throws: ActorError.self) { try StreamRequest(Payload(document)) }
            #expect(error?.metadata["field"] == field)
        }
    }
}
