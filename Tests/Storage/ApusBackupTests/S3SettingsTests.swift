#if TLS
import ApusHTTP
import ApusTransport
import ArgumentParser
import Foundation
import ApusStubServer
import Synchronization
import TestSupport
import Testing

@testable import ApusS3
@testable import ApusBackup

/// These tests send requests only to local mocks.
@Suite("S3 URLs, credentials and listings")
struct S3SettingsTests {
    private static let credentialVariables = ["AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret\n"]

    private func request(
        _ url: String, _ environment: [String: String], _ options: [String] = []
    ) async throws -> HTTPCall {
        let folder = try S3Options.parse(options).folder(
            at: url, environment: environment.merging(Self.credentialVariables) { $1 })
        let store = try #require(folder.store as? S3Store)
        return store.signer.request(
            "GET", key: store.folder.key("f"), as: try await store.credentials.current(),
            at: Date(timeIntervalSince1970: 0))
    }

    @Test(
        "URLs are derived from the settings",
        arguments: [
            ("s3://bucket", [:], "https://bucket.s3.us-east-1.amazonaws.com/f"),
            (
                " S3://bucket//a b/ ", ["AWS_REGION": "eu-west-1"],
                "https://bucket.s3.eu-west-1.amazonaws.com/a%20b/f"
            ),
            (
                "s3://bucket", ["AWS_REGION": "eusc-de-east-1"],
                "https://bucket.s3.eusc-de-east-1.amazonaws.eu/f"
            ),
            ("s3://my.bucket/a", ["AWS_REGION": ""], "https://s3.us-east-1.amazonaws.com/my.bucket/a/f"),
            ("s3://bucket/a", ["AWS_ENDPOINT_URL": "http://[::1]:9000/"], "http://[::1]:9000/bucket/a/f"),
            ("s3://bucket", ["AWS_ENDPOINT_URL_S3": "https://S3.test:443/v1"], "https://s3.test/v1/bucket/f"),
        ] as [(String, [String: String], String)])
    func urlsAreDerivedFromSettings(
        location: String, environment: [String: String], expected: String
    ) async throws {
        #expect(try await request(location, environment).url == expected)
    }

    @Test("The bucket can be part of an endpoint's host name")
    func bucketCanBeInHostName() async throws {
        let call = try await request(
            "s3://bucket", [:], ["--s3-endpoint", "https://s3.test", "--s3-virtual-hosted"])
        #expect(call.url == "https://bucket.s3.test/f")
    }

    @Test("A session token is sent and signed")
    func aSessionTokenIsSentAndSigned() async throws {
        let headers = try await request("s3://bucket", ["AWS_SESSION_TOKEN": "token"]).headers
        #expect(headers["x-amz-security-token"] == "token")
        #expect(headers["authorization"]?.contains(";x-amz-security-token,") == true)
    }

    @Test(
        "Invalid settings are rejected",
        arguments: [
            ("s3://", credentialVariables, "no valid bucket"),
            ("s3://id:password@bucket", credentialVariables, "no valid bucket"),
            ("s3://localhost:9000/bucket", credentialVariables, "--s3-endpoint"),
            ("s3://bucket/../a", credentialVariables, "segments"),
            ("s3://bucket", [:], "no S3 credentials"),
            (
                "s3://bucket", ["AWS_WEB_IDENTITY_TOKEN_FILE": "t", "AWS_ROLE_ARN": "r"],
                "AWS_ENDPOINT_URL_STS"
            ),
            ("s3://bucket", ["AWS_ACCESS_KEY_ID": "id"], "AWS_SECRET_ACCESS_KEY is not"),
            (
                "s3://bucket", credentialVariables.merging(["AWS_ENDPOINT_URL": "localhost:9000"]) { $1 },
                "http://HOST:PORT"
            ),
            (
                "s3://bucket", credentialVariables.merging(["AWS_REGION": "a.test/"]) { $1 },
                "not a valid S3 region"
            ),
        ] as [(String, [String: String], String)])
    func rejectsInvalidSettings(location: String, environment: [String: String], cause: String) throws {
        let options = try S3Options.parse([])
        let failure = #expect(throws: OperatorFailure.self) {
            try options.folder(at: location, environment: environment)
        }
        #expect(failure?.description.contains(cause) == true)
        #expect(failure?.description.contains("password") == false)
    }

    @Test("A credentials file overrides the environment")
    func aCredentialsFileOverridesTheEnvironment() throws {
        let file = NSTemporaryDirectory() + "apus-credentials-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: file) }
        let lines = [
            "\u{FEFF}[default]", "aws_access_key_id=a", "aws_secret_access_key = b=", "[backup] ",
            "# aws_session_token = old", "AWS_ACCESS_KEY_ID = c", "aws_secret_access_key = d",
        ]
        try Data(lines.joined(separator: "\r\n").utf8).write(to: URL(filePath: file))
        #expect(
            try S3CredentialSource.select(file: file, environment: Self.credentialVariables)
                == .key(.init(keyID: "a", secret: "b=")))
        let environment = ["AWS_SHARED_CREDENTIALS_FILE": file, "AWS_PROFILE": "backup"]
        #expect(
            try S3CredentialSource.select(file: nil, environment: environment)
                == .key(.init(keyID: "c", secret: "d")))
    }

    /// Returns the URL and the access key of a request under an AWS configuration file, or the error.
    private func outcome(of lines: String, _ variables: [String: String]) async throws -> String {
        let file = NSTemporaryDirectory() + "apus-config-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: file) }
        let text = "[default]\naws_access_key_id = a\naws_secret_access_key = b\n" + lines
        try Data(text.utf8).write(to: URL(filePath: file))
        do {
            let environment = variables.merging(["AWS_CONFIG_FILE": file]) { $1 }
            let store =
                try S3Options.parse([]).folder(at: "s3://bucket", environment: environment).store as? S3Store
            let key = try await #require(store).credentials.current()
            return "\(store?.signer.request("GET", key: "f", as: key, at: Date()).url ?? "") \(key.keyID)"
        } catch { return "\(error)" }
    }

    @Test(
        "A81: a profile's settings are followed or rejected",
        arguments: [
            (
                "endpoint_url = http://a\nservices = own\n[services own]\ns3 =\n  endpoint_url = http://b",
                [:],
                "http://b/bucket/f a"
            ),
            ("dynamodb =\n  endpoint_url = http://b\nendpoint_url: http://a", [:], "http://a/bucket/f a"),
            ("endpoint_url = http://a\ns3 =\n\taddressing_style = virtual", [:], "http://bucket.a/f a"),
            ("endpoint_url = http://a\nignore_configured_endpoint_urls = true", [:], "amazonaws.com/f a"),
            (
                "[profile b]\naws_access_key_id: c\naws_secret_access_key: d=", ["AWS_DEFAULT_PROFILE": "b"],
                "amazonaws.com/f c"
            ),
            ("endpoint_url = http://[::1]\ns3 =\n addressing_style = virtual", [:], "[::1]/bucket/f a"),
            (
                "", ["AWS_PROFILE": "c", "AWS_ENDPOINT_URL": "http://a"].merging(credentialVariables) { $1 },
                "http://a/bucket/f id"
            ),
            ("", ["AWS_DEFAULT_PROFILE": "b", "AWS_PROFILE": "c"], "differ"),
            ("", ["AWS_PROFILE": "c"], "no section [c]"), ("services = own", [:], "missing section"),
            ("role_arn = r\nsource_profile = default", [:], "role_arn"),
            ("", ["AWS_USE_FIPS_ENDPOINT": "true"], "use_fips_endpoint"),
        ] as [(String, [String: String], String)])
    func profileIsFollowedOrRejected(
        lines: String, variables: [String: String], expected: String
    ) async throws {
        let found = try await outcome(of: lines, variables)
        #expect(found.contains(expected), "\(found)")
    }

    @Test(
        "A session that a login tool has stored is used, unless it is the source of the profile's role",
        arguments: [
            ("sso_session = s", "/f c"), ("role_arn = r\nsource_profile = other", "/f c"),
            ("role_arn = r\nsource_profile = default", "role_arn"),
        ])
    func storedSessionIsUsed(lines: String, expected: String) async throws {
        let file = NSTemporaryDirectory() + "apus-credentials-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: file) }
        try "[default]\naws_access_key_id = c\naws_secret_access_key = d\naws_session_token = t"
            .write(toFile: file, atomically: false, encoding: .utf8)
        #expect(try await outcome(of: lines, ["AWS_SHARED_CREDENTIALS_FILE": file]).contains(expected))
    }

    /// Writes to a mock that always sends one error. Returns the failure and the number of requests.
    private func failure(
        status: Int, code: String, message: String = "", options: [String] = []
    ) async throws -> (text: String, requests: Int) {
        let count = Atomic<Int>(0)
        let server = try await StubHTTPServer { _, response in
            count.add(1, ordering: .relaxed)
            try await response.send(
                status, headers: [:], body: Array("<Code>\(code)</Code><Message>\(message)</Message>".utf8))
        }
        let parsed = try S3Options.parse(["--s3-endpoint", server.url] + options)
        var store = try #require(
            try parsed.folder(at: "s3://bucket", environment: Self.credentialVariables).store as? S3Store)
        store.sleep = { _ in }
        var text = ""
        do { try await store.write([1], to: "f") } catch { text = "\(error)" }
        await server.stop()
        return (text, count.load(ordering: .relaxed))
    }

    @Test("A denial names the KMS permissions if the flag or the bucket uses KMS")
    func denialNamesPermissions() async throws {
        for (message, options, advice) in [
            ("", [], "allow s3:ListBucket"), ("", ["--s3-encryption", "aws:kms"], "allow kms:"),
            ("not authorized to perform: kms:GenerateDataKey", [], "allow kms:"),
        ] as [(String, [String], String)] {
            let found = try await failure(
                status: 403, code: "AccessDenied", message: message, options: options)
            #expect(found.text.contains(advice), "\(found)")
        }
    }

    @Test("Only a temporary conflict is retried")
    func temporaryConflictIsRetried() async throws {
        #expect(try await failure(status: 409, code: "OperationAborted").requests > 1)
        #expect(try await failure(status: 409, code: "InvalidBucketState").requests == 1)
    }

    @Test(
        "A key's expiry respects its UTC offset",
        arguments: ["1970-01-02T00:00:00Z", "1970-01-02T02:00:00.000000+02:00", "1970-01-01T19:00:00-0500"])
    func expiryRespectsOffset(text: String) async throws {
        let server = try await StubHTTPServer { _, response in
            let json = #"{"AccessKeyId":"a","SecretAccessKey":"b","Expiration":"\#(text)"}"#
            try await response.send(200, headers: [:], body: Array(json.utf8))
        }
        let source = S3CredentialSource.container(url: server.url, token: nil, tokenFile: nil)
        #expect(try await source.load(environment: [:]).expiry == Date(timeIntervalSince1970: 86_400))
        await server.stop()
    }

    @Test("An incomplete listing is rejected")
    func anIncompleteListingIsRejected() {
        let text = """
            <ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>p/a&amp;&#x62;</Key>\
            <LastModified>1970-01-01T00:01:00.000Z</LastModified><Size>7</Size></Contents>\
            <NextContinuationToken>x&lt;</NextContinuationToken></ListBucketResult>
            """
        let listing = S3Listing(Array(text.utf8))
        #expect(listing?.files == ["a&b": StoredFile(bytes: 7, modified: Date(timeIntervalSince1970: 60))])
        #expect(listing?.continuationToken == "x<")
        for broken in [String(text.dropLast()), text.replacing("NextCont", with: ""), "<html>OK</html>"] {
            #expect(S3Listing(Array(broken.utf8)) == nil)
        }
    }
}
#endif
