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
                "run,awake",
                #"{"actors":[{"kind":"order","key":["a"],"awake":true,"run":{"status":"failed"}},"#
                    + #"{"kind":"order","key":["b"],"awake":false}],"more":false}"#
            ),
            ("kind", #"{"actors":[{"kind":"order","key":["a"]},{"kind":"order","key":["b"]}],"more":false}"#),
        ])
    func filterSelectsFields(_ fields: String, _ expected: String) throws {
        let filter = ActorFilter(fields: Set(try ActorFilter.fields(fields)))
        #expect(try filter.project(ActorPage(Self.page), limit: 10).document.text == expected)
    }

    @Test("Unknown fields are named")
    func unknownFieldsAreNamed() {
        #expect { _ = try ActorFilter.fields("run,stat") } throws: { error in
            (error as? ActorError)?.message.contains("unknown field \"stat\"") ?? false
        }
    }
}
