import ApusBase
import ApusProtocol
import Testing

@Suite("Filtering pages of actors")
struct ActorFilterTests {
    private static let page = Payload(
        """
        {"actors":[{"kind":"order","key":["a"],"awake":true,"state":{"x":[1,{"run":2}]},
        "run":{"status":"failed"}},
        {"kind":"order","key":["b"],"awake":false,"state":null}],"more":false}
        """)

    @Test(
        "A filter selects fields",
        arguments: [
            (
                "", "run,awake",
                #"{"actors":[{"kind":"order","key":["a"],"awake":true,"run":{"status":"failed"}},"#
                    + #"{"kind":"order","key":["b"],"awake":false}],"more":false}"#
            ),
            ("failed", "kind", #"{"actors":[{"kind":"order","key":["a"]}],"more":false}"#),
            ("running", "state", #"{"actors":[],"more":false}"#),
        ])
    func filterSelectsFields(_ status: String, _ fields: String, _ expected: String) throws {
        let filter = ActorFilter(
            statuses: status.isEmpty ? [] : [status], fields: Set(try ActorFilter.fields(fields)))
        #expect(
            try filter.selectMatches(from: ActorPage(Self.page), limit: 10, now: 0).document.text == expected)
    }

    @Test(
        "A filter accepts ages",
        arguments: [("0s", "a b"), ("1m", "a b"), ("61s", "a"), ("1H", "a"), ("2h", ""), ("99999d", "")])
    func filterAcceptsAges(_ age: String, _ keys: String) throws {
        let page = Payload(
            """
            {"actors":[{"kind":"o","key":["a"],"run":{"status":"failed","since":"1970-01-01T01:00:00.000Z"}},
            {"kind":"o","key":["b"],"run":{"status":"failed","since":"1970-01-01T01:59:00.000Z"}}],
            "more":false}
            """)
        var filter = ActorFilter()
        filter.olderSeconds = ActorFilter.seconds(ofAge: age)
        let found = try filter.selectMatches(from: ActorPage(page), limit: 10, now: 7_200_000_000).actors
        #expect(found.flatMap(\.address.key.parts).joined(separator: " ") == keys)
    }

    @Test("Unknown fields are named")
    func unknownFieldsAreNamed() {
        #expect { _ = try ActorFilter.fields("run,stat") } throws: { error in
            (error as? ActorError)?.message.contains("unknown field \"stat\"") ?? false
        }
    }
}
