#if TLS
import ApusBackup
import ApusTransport
import ApusCrypto
import ApusHTTP
import Foundation

/// A backup folder in S3-compatible object storage.
struct S3Store: BackupStore {
    /// The maximum total delay between the retries of one request. It is long because S3 returns SlowDown
    /// while it scales.
    private static let retryPeriod: Duration = .seconds(120)
    /// The maximum total delay between retries if the server is unreachable. It is short because the usual
    /// cause is a wrong setting.
    private static let connectPeriod: Duration = .seconds(10)

    let folder: S3Location
    let signer: S3Signer
    let credentials: S3CredentialCache
    let transport: HTTPTransport
    /// The headers that request server-side encryption.
    let encryptionHeaders: [String: String]
    var sleep: @Sendable (Duration) async throws -> Void = { try await Task.sleep(for: $0) }

    var location: String { folder.description }

    /// Does nothing, because S3 prefixes exist implicitly. The bucket must already exist.
    func create() {}

    /// Does nothing, because an object is durable as soon as its upload succeeds.
    func sync(_ directory: String) {}

    func read(_ name: String, range: Range<Int>?) async throws(OperatorFailure) -> [UInt8]? {
        let headers = range.map { ["range": "bytes=\($0.lowerBound)-\($0.upperBound - 1)"] } ?? [:]
        let response = try await send("GET", name, headers: headers)
        if Self.isAbsent(response) { return nil }
        // Status 416 means that the range starts beyond the end of the object.
        if response.status == 416 { return [] }
        try requireSuccess(response, to: "read \(path(name))")
        guard let range, response.status != 206 else { return response.body }
        return Array(response.body.dropFirst(range.lowerBound).prefix(range.count))
    }

    /// Reads the first byte. A response to HEAD has no error code, so it could not show that a key expired.
    func attributes(of name: String) async throws(OperatorFailure) -> StoredFile? {
        let response = try await send("GET", name, headers: ["range": "bytes=0-0"])
        if Self.isAbsent(response) { return nil }
        // Without a time, only a change of the size is noticed.
        let modified = response.header("last-modified").flatMap(HTTPDate.parse(header:)) ?? .distantPast
        if response.status == 416 { return StoredFile(bytes: 0, modified: modified) }
        try requireSuccess(response, to: "read \(path(name))")
        guard response.status == 206 else {
            return StoredFile(bytes: response.body.count, modified: modified)
        }
        guard let total = response.header("content-range")?.split(separator: "/").last,
            let bytes = Int(total), bytes > 0
        else { throw .ended("cannot read \(path(name)): \(signer.endpoint) did not return its size") }
        return StoredFile(bytes: bytes, modified: modified)
    }

    func write(_ bytes: [UInt8], to name: String) async throws(OperatorFailure) {
        // Send a checksum, because buckets with Object Lock reject uploads without one.
        let headers = [
            "content-md5": Data(HashFunction.md5.hash(bytes)).base64EncodedString(),
            "content-type": "application/octet-stream",
        ].merging(encryptionHeaders) { $1 }
        try requireSuccess(await send("PUT", name, headers: headers, body: bytes), to: "write \(path(name))")
    }

    func delete(_ name: String) async throws(OperatorFailure) {
        let response = try await send("DELETE", name)
        if !Self.isAbsent(response) { try requireSuccess(response, to: "delete \(path(name))") }
    }

    func list(_ directory: String) async throws(OperatorFailure) -> [String: StoredFile] {
        var query = [
            "list-type": "2", "delimiter": "/",
            "prefix": folder.key(directory.isEmpty ? "" : directory + "/"),
        ]
        var files: [String: StoredFile] = [:]
        while true {
            let response = try await send("GET", nil, query: query)
            try requireSuccess(response, to: "list \(location)")
            guard let page = S3Listing(response.body),
                page.continuationToken == nil || page.continuationToken != query["continuation-token"]
            else { throw .ended("cannot list \(location): \(signer.endpoint) did not return an S3 listing") }
            files.merge(page.files) { $1 }
            for name in page.folders where !directory.isEmpty && files[name] == nil {
                files[name] = StoredFile(bytes: 0, modified: Date())
            }
            guard let next = page.continuationToken else { return files }
            query["continuation-token"] = next
        }
    }

    /// Sends a request. Retries after network errors and temporary server errors, and with renewed
    /// credentials if S3 rejects the current ones.
    private func send(
        _ method: String, _ name: String?, query: [String: String] = [:], headers: [String: String] = [:],
        body: [UInt8] = []
    ) async throws(OperatorFailure) -> HTTPAnswer {
        var waited: Duration = .zero
        var backoff: Duration = .milliseconds(200)
        while true {
            var pause = backoff * Double.random(in: 0.5...1)
            do {
                let key = try await credentials.current()
                var call = signer.request(
                    method, key: name.map(folder.key), query: query, headers: headers, body: body, as: key,
                    at: Date())
                call.answerBytesMax = 1 << 30
                // Resend an unanswered request soon, and wait longer each time. Sending the body counts as
                // idle time, so allow for a slow link.
                let sending = Duration.seconds(Double(body.count) / 131_072)
                call.idleTimeout = .seconds(3) + waited * 8 + sending
                call.timeout = .seconds(300) + sending
                let response = try await transport.perform(call)
                guard waited < Self.retryPeriod else { return response }
                if !response.isTemporaryAWSError {
                    guard Self.rejectsKey(response), try await credentials.current(replacing: key) != key
                    else { return response }
                }
                pause = max(pause, min(response.retryAfter ?? .zero, Self.retryPeriod - waited))
            } catch {
                guard let cause = error as? HTTPCallError, waited < Self.retryBudget(after: cause) else {
                    throw .ended("the request to \(signer.endpoint) for \(location) failed: \(error)")
                }
            }
            do {
                try await sleep(pause)
            } catch {
                throw .ended("the request for \(location) was cancelled")
            }
            waited += pause
            backoff = min(backoff * 2, .seconds(15))
        }
    }

    private static func retryBudget(after error: HTTPCallError) -> Duration {
        if case .brokenOff = error {
            retryPeriod
        } else {
            connectPeriod
        }
    }

    private static func rejectsKey(_ response: HTTPAnswer) -> Bool {
        let codes = [
            "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "InvalidAccessKeyId",
            "SignatureDoesNotMatch",
        ]
        return response.status >= 400 && codes.contains(response.awsCode ?? "")
    }

    /// Status 404 alone proves nothing, because a proxy or a wrong endpoint also returns it.
    private static func isAbsent(_ response: HTTPAnswer) -> Bool {
        response.status == 404 && response.awsCode == "NoSuchKey"
    }

    private func requireSuccess(_ response: HTTPAnswer, to action: String) throws(OperatorFailure) {
        guard !(200..<300 ~= response.status) else { return }
        let region =
            response.header("x-amz-bucket-region") ?? S3Listing.text(of: "Region", in: response.body[...])
        let advice =
            switch response.awsCode {
            case "NoSuchBucket": "; create the bucket \(folder.bucket) first"
            case _ where Self.rejectsKey(response): "; check the S3 credentials"
            case "AccessDenied" where response.awsSummary.contains("kms:"),
                "AccessDenied" where encryptionHeaders.values.contains { $0.hasPrefix("aws:kms") }:
                "; allow kms:GenerateDataKey and kms:Decrypt for the key, in addition to the S3 actions"
            case "AccessDenied": "; allow s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject"
            case "RequestTimeTooSkewed": "; correct this machine's clock"
            case _ where region == signer.region: ""
            default: region.map { "; the bucket is in region \($0), so pass --s3-region \($0)" } ?? ""
            }
        let text = "cannot \(action): \(signer.endpoint) returned \(response.awsSummary)\(advice)"
        throw .ended(text.components(separatedBy: .controlCharacters.union(.newlines)).joined(separator: " "))
    }
}
#endif
