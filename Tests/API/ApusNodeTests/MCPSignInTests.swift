import ApusProtocol
import NIOHTTP1
import Testing

@testable import ApusGateway

@Suite("MCP sign-in metadata")
struct MCPSignInTests {
    @Test("The resource is an accepted audience if possible, and otherwise the URL that the client used")
    func resourceIsPublicURL() throws {
        let cases: [(audiences: [String], host: String, origin: String, path: String)] = [
            (["shop"], "a.example", "https://a.example", "/mcp"),
            (["https://app.example"], "a.example:8443", "https://a.example:8443", "/mcp"),
            (["shop"], "[::1]:7420", "http://[::1]:7420", "/mcp"),
            (["https://a.example"], "A.example", "https://a.example", ""),
            (["https://a.example/mcp", "https://b.example/mcp"], "b.example", "https://b.example", "/mcp"),
            (["shop", "https://a.example/api/mcp"], "127.0.0.1:7420", "https://a.example", "/api/mcp"),
        ]
        let issuers = ["https://login.example", "login.example", "https://login.example"]
        for (audiences, host, origin, path) in cases {
            let signIn = try #require(MCPSignIn(issuers: issuers, audiences: audiences, servesTLS: false))
            let document = Payload(signIn.metadata(for: ["host": host]).body)
            #expect(document["resource"]?.string == origin + path)
            #expect(document["authorization_servers"]?.strings == ["https://login.example"])
            let target = "/.well-known/oauth-protected-resource" + path
            #expect(
                signIn.challenge(for: ["host": host]) == "Bearer resource_metadata=\"\(origin)\(target)\"")
            #expect(try HTTPRoute(method: "GET", uri: target) == .mcpMetadata)
        }
    }

    @Test("An invalid Host header is never quoted", arguments: ["", "a\"b", "a b"])
    func invalidHostIsRejected(host: String) throws {
        let signIn = try #require(MCPSignIn(issuers: ["https://a.example"], audiences: [], servesTLS: false))
        #expect(signIn.challenge(for: ["host": host]) == nil)
        #expect(signIn.metadata(for: ["host": host]).status == .badRequest)
    }

    @Test("Advertised scopes appear in the metadata and in the challenge")
    func scopesAreAdvertised() throws {
        var signIn = try #require(MCPSignIn(issuers: ["https://a.example"], audiences: [], servesTLS: false))
        try signIn.advertise(["mcp:tools, openid", "email"])
        let document = Payload(signIn.metadata(for: ["host": "a.example"]).body)
        #expect(document["scopes_supported"]?.strings == ["mcp:tools", "openid", "email"])
        #expect(
            signIn.challenge(for: ["host": "a.example"])?.hasSuffix(#"scope="mcp:tools openid email""#)
                == true)
        #expect(throws: (any Error).self) { try signIn.advertise(["a\"b"]) }
    }
}
