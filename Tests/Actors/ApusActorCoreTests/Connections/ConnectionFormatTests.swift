import ApusActorCore
import ApusBase
import ApusProtocol
import Testing

struct ConnectionFormatTests {
    private let id = ConnectionID(rawValue: 0x0102)

    @Test("The encoding of a connection matches the golden bytes")
    func aConnectionHasItsGoldenBytes() throws {
        var record = ConnectionRecord(
            ConnectionKey(id: id, number: 3, subject: "s"), user: "u", since: Timestamp(rawValue: 6))
        record.ordinal = 4
        record.startEventNumber = 5
        record.tags = ["b", "a"]
        record.state = [0x31]
        record.presence = [0x32]
        record.presenceRevision = 7
        record.disconnectReason = .closedByActor("x")
        let golden: [UInt8] = [
            1, 2, 1, 0, 0, 0, 0, 0, 0, 3, 1, 1, 0x73, 4, 5, 6, 1, 0x75, 2, 1, 0x61, 1, 0x62, 1, 0x31, 1, 1,
            0x32, 7, 1, 4, 1, 0x78,
        ]
        #expect(record.encoded() == golden)
        #expect(try ConnectionRecord.decode(golden) == record)
        #expect(
            ConnectionChange.put(record).operation
                == .put(.connection, id: [0, 0, 0, 0, 0, 0, 0, 0, 4], golden))
        record.claimsDigest = [8, 9]
        let withDigest: [UInt8] = [2] + golden.dropFirst() + [2, 8, 9]
        #expect(record.encoded() == withDigest)
        #expect(try ConnectionRecord.decode(withDigest) == record)
        #expect(throws: WireError.unknown(what: "connection version", value: 3)) {
            try ConnectionRecord.decode([3] + golden.dropFirst())
        }
    }

    @Test("The encoding of events matches the golden bytes")
    func eventsHaveTheirGoldenBytes() throws {
        let cases: [(ConnectionEvent.Content, [UInt8])] = [
            (.value(Payload("1"), to: .all(except: 4)), [1, 9, 1, 1, 4, 1, 0x31]),
            (.value(Payload("1"), to: .only([2, 7])), [1, 9, 2, 2, 2, 5, 1, 0x31]),
            (.closed(id, number: 3, ordinal: 4, .timedOut), [1, 9, 3, 2, 1, 0, 0, 0, 0, 0, 0, 3, 4, 2]),
        ]
        for (content, golden) in cases {
            let event = ConnectionEvent(number: 9, content)
            #expect(event.encoded() == golden)
            #expect(try ConnectionEvent.decode(golden) == event)
            #expect(
                ConnectionChange.append(event).operation
                    == .put(.connection, id: [1, 0, 0, 0, 0, 0, 0, 0, 9], golden))
        }
    }

    @Test(
        "An invalid input names its field",
        arguments: [
            ("null", "number"), (#"{"number":"1"}"#, "number"),
            (#"{"number":1,"presence":"no"}"#, "presence"),
        ])
    func anInvalidInputNamesItsField(document: String, field: String) {
        let error = #expect(throws: ActorError.self) { try ConnectionInput(Payload(document)) }
        #expect(error?.metadata["field"] == field)
    }

    @Test("Pages list every connection once")
    func pagesListEveryConnectionOnce() throws {
        var room = Room()
        for user in ["a", "b", "a", "c", "d"] { try room.join(user) }
        var users: [String] = []
        var document = #"{"limit":2}"#
        while true {
            let page = try ConnectionPage(Payload(document)).document(of: room.table) { _ in true }.text
            #expect(page.hasPrefix(#"{"count":5,"users":4,"#))
            users += page.matches(of: /"user":"(\w)"/).map { String($0.1) }
            guard let next = page.firstMatch(of: /"next":("\d+")/)?.1 else { break }
            document = #"{"limit":"2","after":\#(next)}"#
        }
        #expect(users == ["a", "b", "a", "c", "d"])
        #expect(throws: ActorError.self) { try ConnectionPage(Payload(#"{"limit":1001}"#)) }
    }
}
