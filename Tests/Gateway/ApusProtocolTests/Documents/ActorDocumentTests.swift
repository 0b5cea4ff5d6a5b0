import ApusBase
import ApusProtocol
import Testing

@Suite("Actor descriptions") struct ActorDocumentTests {
    private struct Synthesized: Encodable {
        let document: ActorDocument
        func encode(to encoder: any Encoder) throws { try document.encode(to: encoder) }
    }

    @Test("The direct encoding equals the synthesized encoding for every member")
    func encodingsAreEqual() {
        let run = RunDocument {
            ($0.status, $0.since, $0.startedAt) = (.waiting, Instant(micros: 1_000), Instant(micros: .max))
            ($0.id, $0.reason, $0.waitingFor, $0.explanation, $0.step) = ("a", "b", "c", "d\"", "e")
            ($0.error, $0.failure) = (FailureDocument(), FailureDocument { $0.type = "f" })
            ($0.waits, $0.awaits, $0.failedBranches) = (["g"], ["h"], [FailureDocument()])
            ($0.open, $0.output, $0.previous) = ([.string("i")], .string("j"), .string("k"))
            ($0.steering, $0.strikes) = ([CommandDocument()], [StrikeDocument()])
        }
        let actor = ActorDocument {
            ($0.kind, $0.key, $0.awake, $0.kept, $0.run) = ("l", ["{", ""], true, false, run)
            ($0.expiresAt, $0.parent, $0.callers) = (Instant(micros: 2_000), "m", ["n"])
            ($0.state, $0.input) = (.encoded(Array("{}".utf8)), .encoded(Array("{".utf8)))
            ($0.attributes, $0.undelivered, $0.limits) = (.string("o"), .string("p"), [.string("q")])
            ($0.queues, $0.schedules) = (["s": 1, "r": 2], [ScheduleDocument()])
        }
        for member in Array(Mirror(reflecting: actor).children) + Array(Mirror(reflecting: run).children) {
            #expect("\(member.value)" != "nil", "set \(member.label ?? "") in this test")
        }
        for document in [actor, ActorDocument()] {
            #expect(
                Payload(encoding: Synthesized(document: document)).text == Payload(encoding: document).text)
        }
    }

    @Test("A document keeps its member order, and writes what would make a user value fall back")
    func documentStyle() {
        let members: JSONMembers = [
            "z/\n": ["b": 1, "a": 2], "omitted": nil, "a": [1e16, 0.5, -0.0], "texts": [["/"], []],
            "raw": Payload("[1, 2]").verbatim, "bad": JSONValue.encoded(Array("NaN".utf8)),
        ]
        let expected =
            #"{"z/\n":{"a":2,"b":1},"a":[10000000000000000,0.5,0],"texts":[["/"],[]],"raw":[1, 2],"#
            + #""bad":"NaN"}"#
        #expect(Payload.object(members).text == expected)
        let deep = (0..<70).reduce(JSONValue.null) { inner, _ in [inner] }
        #expect(Payload(encoding: deep).bytes.count == 2 * 70 + 4)
    }
}
