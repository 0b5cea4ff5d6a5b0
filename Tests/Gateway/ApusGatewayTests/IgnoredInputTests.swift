import ApusGateway
import ApusProtocol
import TestSupport
import Testing

@Suite("Options that would be ignored", .timeLimit(.minutes(5))) struct IgnoredInputTests {
    private static let actor = "/v2/actors/counter/a"

    @Test(
        "A81: an option that the node does not implement is rejected before the actor is reached",
        arguments: [
            ("PUT", "/blobs", "x", "Content-Range: bytes 9-9/10", "Content-Range"),
            ("PUT", "/blobs", "x", "Upload-Offset: 9", "Upload-Offset"),
            ("PUT", "/blobs", "x", "Content-MD5: AA==", "checksum"),
            ("DELETE", "", "dryRun=true", "", "the body is"),
            ("PUT", "/blobs", "x", "Content-Encoding: aws-chunked", "aws-chunked"),
            ("DELETE", "", "", "If-Match: \"1\"", "If-Match"),
            ("PUT", "", "1", "If-None-Match: *", "If-None-Match"),
            ("DELETE", "?ifRun=1", "", "", "POST /delete"),
            ("DELETE", "", #"{"preview":true}"#, "", "POST /delete"),
            ("DELETE", "", #"{"by":"ann","if_run":1}"#, "", "POST /delete"),
            ("DELETE", "/blobs/" + String(repeating: "a", count: 32), #"{"dryRun":true}"#, "", "dryRun"),
            ("POST", "/rewind?preview=true", #"{"step":"a"}"#, "", "JSON body"),
            ("POST", "/queues/requests?delay_ms=5", #"{"body":1}"#, "", "JSON body"),
            ("POST", "/rewind", #"{"step":"a","dryRun":true}"#, "", "did you mean"),
            ("POST", "/cancel", #"{"roll_back":true}"#, "", "did you mean"),
            ("POST", "/pause", #"{"preview":true}"#, "", "no preview"),
            ("POST", "/delete", #"{"preview":true}"#, "", "deletion-plan"),
            ("POST", "/await", #"{"timeout":5}"#, "", "timeoutMs"),
            ("POST", "/await?timeoutMs=5s", "", "", "timeoutMs"),
            ("GET", "/history?run=prev", "", "", "previous"),
        ])
    func unsupportedOptionIsRejected(
        method: String, path: String, body: String, header: String, hint: String
    )
        async throws
    {
        try await RunningGateway.with { running in
            let response = try await running.connect().request(
                method, Self.actor + path, body, headers: header.isEmpty ? [] : [header])
            #expect([400, 415].contains(response.status) && response.body.contains(hint), "\(response.body)")
            #expect(running.service.requests.isEmpty)
        }
    }

    @Test(
        "A checksum header is verified",
        arguments: [
            "Content-MD5: wgrU12/pd1mqJ6DJm/9nEA==",
            "Content-MD5: c20ad4d76fe97759aa27a0c99bff6710",
            "Content-Digest: other=:AA==:, sha-256=:a1HUMd9dfxQcvs7M957fPdhhw7QGnwsRZho+76y7qRg=:",
            "Repr-Digest: sha-256=:a1HUMd9dfxQcvs7M957fPdhhw7QGnwsRZho+76y7qRg=:",
            "Digest: SHA=e1IAm2T9CipJ5tipOXUwd3krBVQ=",
        ])
    func checksumIsVerified(header: String) async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let path: String = Self.actor + "/actions/echo"
            #expect(try await http.request("POST", path, "13", headers: [header]).status == 400)
            #expect(running.service.requests.isEmpty)
            #expect(try await http.request("POST", path, "12", headers: [header]).status == 200)
        }
    }

    @Test("Headers without an effect, and a parameter of another system, are accepted")
    func harmlessOptionsAreAccepted() async throws {
        try await RunningGateway.with { running in
            let response = try await running.connect().request(
                "PUT", Self.actor + "?utm_source=a", "12",
                headers: [
                    "Content-Range: bytes 0-1/2", "If-None-Match: \"a\"", "X-HTTP-Method-Override: PUT",
                ])
            #expect(response.status == 201)
        }
    }

    @Test(
        "A wait for a run ends after timeoutMs", arguments: [("?timeoutMs=1", ""), ("", #"{"timeoutMs":1}"#)])
    func awaitTimesOut(query: String, body: String) async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            #expect(
                try await http.request("POST", Self.actor + "/await" + query, body).body
                    == #"{"status":"timedOut"}"#)
            #expect(
                try await http.request("POST", Self.actor + "/actions/echo", "1").body == #"{"output":1}"#)
        }
    }

    @Test(
        "A large body for a wrong URL receives the error about the URL",
        arguments: [
            (actor + "/blobs/cat.png", 405), (actor + "/blobs?filename=a", 400), ("/webhooks/counter/a", 404),
        ])
    func wrongURLIsNamed(path: String, status: Int) async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            try await http.send("POST \(path) HTTP/1.1\r\ncontent-length: 2000000\r\n\r\n")
            #expect(try await http.takeResponse().status == status)
        }
    }
}
