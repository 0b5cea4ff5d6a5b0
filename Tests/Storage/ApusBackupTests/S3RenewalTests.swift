#if TLS
import ApusTransport
import ArgumentParser
import Foundation
import ApusStubServer
import Synchronization
import TestSupport
import Testing

@testable import ApusBackup
@testable import ApusS3

/// A single local server mocks the S3 bucket, the STS endpoint and the container credentials endpoint.
@Suite("S3 key renewal and retries", .timeLimit(.minutes(2)))
final class S3RenewalTests: Sendable {
    private let home: String = NSTemporaryDirectory() + "apus-home-\(UUID())"
    private let validKey: Mutex<String> = Mutex("")
    private let slowDowns: Atomic<Int> = Atomic(0)
    private let tokenRejections: Atomic<Int> = Atomic(0)
    private let issuedCount: Atomic<Int> = Atomic(0)

    deinit { try? FileManager.default.removeItem(atPath: home) }

    private func rotate(to key: String) throws {
        validKey.withLock { $0 = key }
        try FileManager.default.createDirectory(atPath: home + "/.aws", withIntermediateDirectories: true)
        let files = [
            "token": "\(key)\n", ".aws/config": "[profile backup]\nregion = eu-west-1",
            ".aws/credentials": "[backup]\naws_access_key_id = \(key)\naws_secret_access_key = s",
        ]
        for (name, text) in files {
            try text.write(toFile: "\(home)/\(name)", atomically: false, encoding: .utf8)
        }
    }

    private func respond(to request: StubRequest) -> (status: Int, body: String) {
        let key = validKey.withLock { $0 }
        let authorization = request.headers["authorization"] ?? ""
        guard request.method == "PUT" else {
            guard
                authorization == key
                    || String(decoding: request.body, as: UTF8.self).hasSuffix("Token=" + key)
            else { return (403, "") }
            if tokenRejections.subtract(1, ordering: .relaxed).oldValue > 0 {
                return (400, "<Code>InvalidIdentityToken</Code>")
            }
            issuedCount.add(1, ordering: .relaxed)
            let fields = [
                "AccessKeyId": key, "SecretAccessKey": "s", "Expiration": (Date() + 3_600).ISO8601Format(),
            ]
            let json = "{" + fields.map { "\"\($0)\":\"\($1)\"" }.joined(separator: ",") + "}"
            return (200, request.method == "GET" ? json : fields.map { "<\($0)>\($1)</\($0)>" }.joined())
        }
        if slowDowns.subtract(1, ordering: .relaxed).oldValue > 0 { return (503, "<Code>SlowDown</Code>") }
        guard request.headers["x-amz-server-side-encryption-aws-kms-key-id"] == "k" else { return (403, "") }
        return authorization.contains("Credential=\(key)/") ? (200, "") : (400, "<Code>ExpiredToken</Code>")
    }

    private func withStore(_ source: String, _ body: (S3Store) async throws -> Void) async throws {
        try rotate(to: "first")
        let server = try await StubHTTPServer { [self] request, response in
            let (status, text) = respond(to: request)
            try await response.send(
                status, headers: ["x-amz-bucket-region": "eu-west-1"], body: Array(text.utf8))
        }
        let environments = [
            "file": ["HOME": home, "AWS_PROFILE": "backup"],
            "web": [
                "AWS_WEB_IDENTITY_TOKEN_FILE": home + "/token", "AWS_ROLE_ARN": "r",
                "AWS_ENDPOINT_URL_STS": server.url,
            ],
            "container": [
                "AWS_CONTAINER_CREDENTIALS_FULL_URI": server.url,
                "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": home + "/token",
            ],
        ]
        let options = try S3Options.parse(["--s3-endpoint", server.url, "--s3-encryption", "aws:kms:k"])
        var store = try #require(
            try options.folder(at: "s3://bucket", environment: environments[source] ?? [:]).store as? S3Store)
        store.sleep = { _ in }
        try await body(store)
        await server.stop()
    }

    @Test(
        "A key is renewed after a rejection and before it expires", arguments: ["file", "web", "container"])
    func keyIsRenewedWhenNeeded(source: String) async throws {
        try await withStore(source) { (store) async throws in
            for key in ["first", "first", "second"] {
                try rotate(to: key)
                try await store.write([1], to: "f")
            }
            let count = issuedCount.load(ordering: .relaxed)
            #expect(count == (source == "file" ? 0 : 2))
            try rotate(to: "third")
            #expect(try await store.credentials.current(at: Date() + 3_000).keyID == "third")
            validKey.withLock { $0 = "unknown" }
            await #expect(throws: OperatorFailure.self) { try await store.write([1], to: "f") }
        }
    }

    @Test("A web identity token that STS cannot verify at first is sent again")
    func retriesUnverifiedIdentityToken() async throws {
        try await withStore("web") { (store) async throws in
            tokenRejections.store(2, ordering: .relaxed)
            try await store.write([1], to: "f")
            let count = issuedCount.load(ordering: .relaxed)
            #expect(count == 1)
        }
    }

    @Test(
        "Only NoSuchKey means that an object is absent",
        arguments: ["<Code>NoSuchKey</Code>", "<Code>NoSuchBucket</Code>", "<h1>Not Found</h1>", ""])
    func onlyNoSuchKeyMeansAbsent(body: String) async throws {
        let server = try await StubHTTPServer { try await $1.send(404, body: Array(body.utf8)) }
        let options = try S3Options.parse(["--s3-endpoint", server.url])
        let environment = ["AWS_ACCESS_KEY_ID": "k", "AWS_SECRET_ACCESS_KEY": "s"]
        let store = try #require(
            options.folder(at: "s3://bucket", environment: environment).store as? S3Store)
        if body.contains("NoSuchKey") {
            #expect(try await store.read("f", range: nil) == nil)
            #expect(try await store.attributes(of: "f") == nil)
            try await store.delete("f")
        } else {
            await #expect(throws: OperatorFailure.self) { try await store.read("f", range: nil) }
            await #expect(throws: OperatorFailure.self) { try await store.attributes(of: "f") }
            await #expect(throws: OperatorFailure.self) { try await store.delete("f") }
        }
        await server.stop()
    }

    @Test("A request is retried after SlowDown errors, up to a limit")
    func slowDownIsRetriedUpToLimit() async throws {
        try await withStore("file") { (store) async throws in
            slowDowns.store(12, ordering: .relaxed)
            try await store.write([1], to: "f")
            slowDowns.store(100, ordering: .relaxed)
            let failure = await #expect(throws: OperatorFailure.self) { try await store.write([1], to: "f") }
            #expect(failure?.description.hasSuffix("status 503 (SlowDown)") == true)
        }
    }
}
#endif
