import ApusBase
import ApusGateway
import Testing

@Suite("Escaped paths") struct EscapedPathTests {
    private static let texts: [String] = [
        "a", ".", "..", "Doe, Jane", "x/../globex,7", "%2F", "~", "~2F", "escaped", "a\\b?c#d;e+",
        "\u{301}/\t",
    ]

    @Test("An escaped path has the route of its percent-encoded form", arguments: texts)
    func escapedPathKeepsItsRoute(text: String) throws {
        let name: String = ActorKey.percentEncoded(text)
        let requests: [(method: String, path: String)] = [
            ("GET", "/v2/actors/box/"), ("GET", "/v2/actors/box//streams/\(name)?from=a.b"),
            ("DELETE", "/v2/actors/box/\(name),,%2C"), ("POST", "/v2/actors/box/\(name)/queues/a%2Fb"),
            ("DELETE", "/limits/%2F\(name)"), ("DELETE", "/access/%2F\(name)"),
        ]
        for (method, path) in requests {
            let escaped: String = try #require(EscapedPath.escape(path))
            let expected = try HTTPRoute(method: method, uri: path)
            let encodedByProxy: String = escaped.replacing("~", with: "%7E").replacing(",", with: "%2C")
            #expect(!escaped.contains("%") && !escaped.contains("//") && !escaped.contains("/."))
            #expect(try HTTPRoute(method: method, uri: escaped) == expected)
            #expect(try HTTPRoute(method: method, uri: encodedByProxy) == expected)
        }
    }

    @Test(
        "A path that no proxy can redirect keeps its form",
        arguments: [
            "/v2/actors/box/a%40b.c,,~/history?a=%2F", "/limits?after=%2F", "/limits/a", "/cluster/map",
        ])
    func safePathIsNotEscaped(path: String) { #expect(EscapedPath.escape(path) == nil) }

    @Test("A blob's path is escaped if its key contains a delimiter")
    func blobPathIsEscaped() {
        let blob = Blob(id: "1", kind: "box", key: ["a", "../b,c"], size: 0, name: nil, contentType: nil)
        #expect(blob.path == "/v2/actors/box/~/escaped/a,~2E~2E~2Fb~2Cc/blobs/1")
    }
}
