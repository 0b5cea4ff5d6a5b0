import Apus
import ApusProtocol
import ApusStorage
import Testing

@testable import ApusRuntime

private struct Album: DurableActor {
    let options: ActorOptions = ActorOptions(uploadBytesMax: 2 << 20)

    /// Allows only uploads to the actor with the key "upload", and only downloads from all other actors.
    func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool {
        request.operation == (request.key.parts == ["upload"] ? .upload : .download)
    }
}

private struct Albums: Registry { let album: Album = Album() }

@Suite("Blobs over HTTP", .timeLimit(.minutes(5)))
struct BlobRouteTests {
    private let deployment: Deployment
    private var wire: WireExchange { WireExchange(port: deployment.ports[0]) }

    init() throws { deployment = try Deployment(nodes: 1, idleTimeout: .seconds(600)) }

    @Test("Ranges, content types, access checks, retries and restores behave as documented")
    func blobRoutesBehaveAsDocumented() async {
        deployment.registry = Albums()
        do {
            try await deployment.bootstrap()
            try await checkRanges()
            try await checkPresentation()
            try await checkAccess()
            try await checkRetryAndRestore()
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    /// Uploads a blob, and returns its path below `/v2/actors/`.
    private func upload(
        _ body: String, to path: String = "a/blobs", _ headers: String...
    ) async throws -> String {
        let response = try await wire.send("POST album/\(path)", body, headers: headers)
        try #require(response.status == 201, "\(response.text)")
        return String(try #require(response.headers["location"]).dropFirst(11))
    }

    private func checkRanges() async throws {
        let path = try await upload("0123456789")
        let tag = "\"\(path.suffix(32))\""
        let whole = "200 - 0123456789"
        let cases: [String: String] = [
            "Range: bytes=2-4": "206 bytes 2-4/10 234", "Range: bytes=-2": "206 bytes 8-9/10 89",
            "Range: bytes=9-99999999999999999999": "206 bytes 9-9/10 9",
            "Range: bytes=10-": "416 bytes */10 ",
            "Range: bytes=-0": "416 bytes */10 ", "Range: bytes=4-2": whole, "Range: bytes=0-1,3-4": whole,
            "Range: bytes=7-\r\nIf-Range: \(tag)": "206 bytes 7-9/10 789",
            "Range: bytes=7-\r\nIf-Range: \"other\"": whole, "If-None-Match: \"x\", W/\(tag)": "304 - ",
        ]
        for (header, expected) in cases {
            let response = try await wire.send("GET \(path)", headers: [header])
            #expect(
                "\(response.status) \(response.headers["content-range"] ?? "-") \(response.text)" == expected)
        }
        let head = try await wire.send("HEAD \(path)")
        #expect(head.headers["content-length"] == "10" && head.body.isEmpty)
    }

    private func checkPresentation() async throws {
        let opaque = "application/octet-stream attachment"
        let cases: [String: String] = [
            "text/html": opaque, "image/svg+xml": opaque, "text/javascript": opaque,
            "image/png,text/html": opaque,
            "IMAGE/PNG;,text/html": "image/png inline", "text/plain": "text/plain; charset=utf-8 inline",
            "text/csv; charset=\"ISO-8859-1\"": "text/csv; charset=iso-8859-1 attachment",
        ]
        for (type, expected) in cases {
            let headers = try await wire.send("GET " + upload("<p>", "Content-Type: \(type)")).headers
            #expect("\(headers["content-type"] ?? "") \(headers["content-disposition"] ?? "")" == expected)
            #expect(headers["x-content-type-options"] == "nosniff")
            #expect(headers["content-security-policy"]?.hasPrefix("default-src 'none'; sandbox") == true)
        }
        let path = try await upload("", to: "a/blobs?name=%C3%BC+%22%0D%0A.png", "Content-Type: image/png")
        #expect(
            try await wire.send("GET \(path)?download").headers["content-disposition"]
                == "attachment; filename=\"_ ___.png\"; filename*=UTF-8''%C3%BC%20%22%0D%0A.png")
        #expect(try await wire.send("POST album/a/blobs?nmae=a").status == 400)
        #expect(try await wire.send("POST album/a/b/blobs").text.contains("commas"))
        for (header, status) in [("Content-Type: multipart/form-data", 400), ("Content-Encoding: gzip", 415)]
        {
            #expect(try await wire.send("POST album/a/blobs", "x", headers: [header]).status == status)
        }
    }

    private func checkAccess() async throws {
        let token = try await World(deployment, isReference: false).createToken(#"{"may":["call"]}"#).secret
        for (key, secret, expected) in [
            ("upload", token, [201, 403, 403, 403]), ("download", token, [403, 200, 200, 403]),
            ("a", "x", [401, 401, 401, 401]),
        ] {
            let path = try await upload("x", to: "\(key)/blobs")
            let user = WireExchange(port: wire.port, token: secret)
            var statuses: [Int] = []
            for line in [
                "POST album/\(key)/blobs", "GET \(path)", "POST album/\(key)/actions/apus:blob-read",
                "DELETE \(path)",
            ] {
                statuses.append(try await user.send(line, #"{"id":"\#(path.suffix(32))"}"#).status)
            }
            #expect(statuses == expected)
        }
    }

    private func checkRetryAndRestore() async throws {
        let text = String(repeating: "1234567", count: 160_000)
        let key = "Idempotency-Key: 1"
        let path = try await upload(text, to: "b/blobs", key)
        #expect(try await upload(text, to: "b/blobs", key) == path)
        #expect(try await upload("other", to: "b/blobs", key) != path)
        #expect(Payload(try await wire.send("GET album/b/blobs").body)["blobs"]?.elements?.count == 2)
        let host = deployment.hosts[0]
        let address = try #require(ActorAddress(path: "album/b"))
        let partition = host.ring.partition(of: address)
        let id = try #require(try host.store.actor(at: address, in: partition)).id
        #expect(try host.store.items(of: id, in: partition, space: .blobChunk).count == 6)

        let world = World(deployment, isReference: false)
        let folder = deployment.newPath()
        try await world.runCLI(["backup", "create", "--to", folder], port: wire.port)
        _ = try await wire.send("DELETE album/b")
        #expect(try await wire.send("GET \(path)").status == 404)
        try await world.runCLI(
            [
                "actors", "restore", "album", "b", "--from", folder, "--yes", "--repeat", "*", "--reason",
                "ticket 7",
            ],
            port: wire.port)
        let isRestored = try await wire.send("GET \(path)").text == text
        #expect(isRestored)
        #expect(try await wire.send("GET album/b/history").text.contains("reason: ticket 7"))
    }
}
