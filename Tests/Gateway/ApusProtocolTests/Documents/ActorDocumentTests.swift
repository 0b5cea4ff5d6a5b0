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
            $0.status = .waiting
            $0.since = Instant(micros: 1_000)
            $0.startedAt = Instant(micros: .max)
            $0.id = "a"
            $0.reason = "b"
            $0.waitingFor = "c"
            $0.explanation = "d\""
            $0.step = "e"
            $0.error = FailureDocument()
            $0.failure = FailureDocument { $0.type = "f" }
            $0.waits = ["g"]
            $0.activity = ActivityDocument { $0.queues = ["t"] }
            $0.activities = [ActivityDocument()]
            $0.awaits = ["h"]
            $0.failedBranches = [FailureDocument()]
            $0.open = [.string("i")]
            $0.output = .string("j")
            $0.previous = .string("k")
            $0.steering = [CommandDocument()]
            $0.strikes = [StrikeDocument()]
            $0.owedRollbacks = 3
            $0.closedBy = "parent"
        }
        let actor = ActorDocument {
            $0.kind = "l"
            $0.key = ["{", ""]
            $0.awake = true
            $0.kept = false
            $0.run = run
            $0.expiresAt = Instant(micros: 2_000)
            $0.expiryPreventedBy = "u"
            $0.inputDiscarded = true
            $0.parent = "m"
            $0.callers = ["n"]
            $0.state = .encoded(Array("{}".utf8))
            $0.input = .encoded(Array("{".utf8))
            $0.attributes = .string("o")
            $0.undelivered = .string("p")
            $0.limits = [.string("q")]
            $0.queues = ["s": 1, "r": 2]
            $0.schedules = [ScheduleDocument()]
            $0.failedSchedules = [ListFirings.Firing()]
            $0.problems = [ActorProblem(.failed, message: "v")]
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
