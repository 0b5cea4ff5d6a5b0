import ApusBase
import ApusCLI
import ApusProtocol
import Foundation
import Testing

@Suite("Actors and the node as text")
struct ActorTextTests {
    private static let now = Instant(seconds: 1_795_406_700)

    private func decode<Value: Decodable>(_ json: String) throws -> Value {
        try JSONDecoder().decode(Value.self, from: Data(json.utf8))
    }

    @Test("An actor list is printed as a table with a pagination cursor")
    func aListIsATableWithACursor() throws {
        let list: ListDocument = try decode(
            """
            {"actors":[{"kind":"counter","key":["c 1"],"createdAt":"2026-11-23T03:00:00.000Z","awake":false,
            "state":{"count":6},"run":{"status":"waiting","since":"2026-11-23T03:40:00.000Z",
            "startedAt":"2026-11-23T03:00:00.000Z","waitingFor":"a message in \\"requests\\""},"queues":{}},
            {"kind":"note","key":[""],"createdAt":"2026-11-23T03:00:00.000Z","awake":false,"state":null,
            "queues":{}}],"more":true}
            """)
        let now = Instant(seconds: list.actors[0].createdAt.seconds + 2_700)
        #expect(
            ActorText.list(list, now: now, .plain) == [
                "ACTOR          RUN         FOR  WAITING FOR              STATE",
                #"counter/c%201  waiting  5m 00s  a message in "requests"  {"count":6}"#,
                "note/", "more: add --after note/",
            ])
    }

    @Test("An empty list prints an explanatory message")
    func emptyListPrintsMessage() throws {
        let list: ListDocument = try decode(#"{"actors":[],"more":false}"#)
        var filter = ActorFilter()
        filter.kinds = ["counter"]
        #expect(ActorText.list(list, filter, now: Self.now, .plain) == ["no actors of kind counter"])
        filter.statuses = ["failed"]
        #expect(ActorText.list(list, filter, now: Self.now, .plain) == ["no actors match the filter"])
        #expect(ActorText.list(list, now: Self.now, .plain) == ["no actors yet"])
    }

    @Test("An actor shows its whole state")
    func anActorShowsItsWholeState() throws {
        let actor: ActorDocument = try decode(
            """
            {"kind":"counter","key":["c"],"createdAt":"2026-11-23T03:00:00.000Z","awake":false,
            "input":{"b":[1.5,true]},"queues":{"requests":3},
            "state":{"z":"\(String(repeating: "x", count: 100))","a":9007199254740993}}
            """)
        #expect(
            ActorText.detailLines(actor, now: Self.now, .plain) == [
                "counter/c", "  created     2026-11-23 03:00:00 UTC", "  in memory   no (hibernating)",
                "  queues      requests (3)", #"  input       {"b":[1.5,true]}"#,
                #"  state       {"a":9007199254740993,"z":"\#(String(repeating: "x", count: 100))"}"#,
            ])
    }

    @Test("The status lists kinds")
    func theStatusListsKinds() throws {
        let status: StatusDocument = try decode(
            """
            {"node":1,"cluster":"c","store":"s","incarnation":4,"partitions":256,"future":1,
            "startedAt":"2026-11-23T03:00:00.000Z","kinds":["a","b"],"actorsAwake":3,"timers":2,"records":18,
            "requests":13,"steps":4,"wakes":1,"creations":3,"hibernations":5,"repliesRepeated":2,
            "backlogBytes":20480}
            """)
        let lines = ActorText.status(
            status, at: .localDefault, now: Instant(seconds: status.startedAt.seconds + 93_600), .plain)
        #expect(lines[0] == "node 1 at http://127.0.0.1:7420  serving")
        #expect(lines[1] == "  up          1d 02h, since 2026-11-23 03:00:00 UTC")
        #expect(lines.contains("  requests    13 (2 duplicates)"))
        #expect(lines.contains("  backlog     20 KiB durable but not yet applied"))
    }

    @Test("The status mentions lost partitions, but not those that other members serve")
    func statusMentionsLostPartitions() {
        func text(served: Int, in cluster: ClusterDocument) -> String {
            var status = StatusDocument()
            status.partitions = 256
            status.partitionsServed = served
            return ActorText.status(status, in: cluster, at: .localDefault, now: .zero, .plain).joined(
                separator: "\n")
        }
        let single = ClusterDocument(member: false)
        #expect(text(served: 256, in: single).contains("  serving\n"))
        #expect(text(served: 255, in: single).contains("serving, but 1 of 256 partitions are unavailable"))
        #expect(text(served: 255, in: single).contains("apus salvage"))
        var cluster = ClusterDocument(member: true)
        cluster.partitionsOffline = 0
        #expect(text(served: 80, in: cluster).contains("  serving\n"))
        cluster.partitionsOffline = 3
        #expect(text(served: 80, in: cluster).contains("serving, but 3 of 256 partitions are unavailable"))
    }

    @Test("The status does not report a bootstrapping node without partitions as serving")
    func statusDuringBootstrap() {
        var status = StatusDocument()
        status.partitions = 4
        status.partitionsServed = 0
        var cluster = ClusterDocument(member: true)
        func title() -> String {
            ActorText.status(status, in: cluster, at: .localDefault, now: .zero, .plain)[0]
        }
        #expect(title().hasSuffix("  running, but this node serves no partition"))
        cluster.bootstrapping = true
        cluster.partitionsOffline = 0
        cluster.partitionsWithoutOwner = 4
        #expect(title().hasSuffix("  not serving: 4 of 4 partitions are unavailable"))
        cluster.partitionsWithoutOwner = 0
        #expect(title().hasSuffix("  bootstrapping"))
    }

    @Test(
        "Durations are formatted compactly",
        arguments: [
            (0.0, "0 ms"), (0.0004, "0 ms"), (0.34, "340 ms"), (0.9996, "1.0 s"), (4.25, "4.3 s"),
            (59.99, "1m 00s"),
            (192, "3m 12s"), (18_180, "5h 03m"), (187_200, "2d 04h"), (-5, "0 ms"),
        ])
    func durationsAreShort(_ seconds: Double, _ text: String) {
        #expect(Phrases.duration(seconds) == text)
    }

    @Test(
        "Numbers are shown as they are stored",
        arguments: [
            "9225169868124181606", "-9223372036854775808", "18446744073709551615",
            "123456789012345678901234567890",
            "0.1", "[1,null,true]",
        ])
    func numbersAreShownAsTheyAreStored(_ json: String) throws {
        #expect(try JSONValue(Array(json.utf8)).description == json)
    }
}
