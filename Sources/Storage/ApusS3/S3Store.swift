#if TLS
import ApusBackup
import ApusTransport
import ApusCrypto
import ApusHTTP
import Foundation

/// A backup folder in S3-compatible object storage.
struct S3Store: BackupStore {
    private static let attemptsMax = 5

    let folder: S3Location
    let signer: S3Signer

    var location: String { folder.description }
    var scratchDirectory: String { NSTemporaryDirectory() }

    /// Does nothing, because S3 prefixes exist implicitly. The bucket must already exist.
    func create() {}

    /// Does nothing, because an object is durable as soon as its upload succeeds.
    func sync(_ directory: String) {}

    func read(_ name: String, range: Range<Int>?) async throws(OperatorFailure) -> [UInt8]? {
        let headers = range.map { ["range": "bytes=\($0.lowerBound)-\($0.upperBound - 1)"] } ?? [:]
        let response = try await send("GET", name, headers: headers)
        if Self.isAbsent(response) { return nil }
        // The object ends before the range.
        if response.status == 416 { return [] }
        try require(response, to: "read \(path(name))")
        guard let range, response.status != 206 else { return response.body }
        return Array(response.body.dropFirst(range.lowerBound).prefix(range.count))
    }

    func write(_ bytes: [UInt8], to name: String) async throws(OperatorFailure) {
        // Buckets with Object Lock require this checksum.
        let headers = [
            "content-md5": Data(HashFunction.md5.hash(bytes)).base64EncodedString(),
            "content-type": "application/octet-stream",
        ]
        try require(await send("PUT", name, headers: headers, body: bytes), to: "write \(path(name))")
    }

    func delete(_ name: String) async throws(OperatorFailure) {
        let response = try await send("DELETE", name)
        if !Self.isAbsent(response) { try require(response, to: "delete \(path(name))") }
    }

    func list(_ directory: String) async throws(OperatorFailure) -> [String: StoredFile] {
        var query = [
            "list-type": "2", "delimiter": "/",
            "prefix": folder.key(directory.isEmpty ? "" : directory + "/"),
        ]
        var files: [String: StoredFile] = [:]
        while true {
            let response = try await send("GET", nil, query: query)
            try require(response, to: "list \(location)")
            guard let page = S3Listing(response.body),
                page.next == nil || page.next != query["continuation-token"]
            else { throw .ended("cannot list \(location): \(signer.endpoint) did not return an S3 listing") }
            files.merge(page.files) { $1 }
            guard let next = page.next else { return files }
            query["continuation-token"] = next
        }
    }

    /// Sends a request, and repeats it after a network error or a temporary server error.
    private func send(
        _ method: String, _ name: String?, query: [String: String] = [:], headers: [String: String] = [:],
        body: [UInt8] = []
    ) async throws(OperatorFailure) -> HTTPAnswer {
        var attempt = 1
        while true {
            var call = signer.request(
                method, key: name.map(folder.key), query: query, headers: headers, body: body, at: Date())
            call.answerBytesMax = 1 << 30
            let isLast = attempt == Self.attemptsMax
            do {
                let response = try await HTTP.send(call)
                let isTemporary =
                    [408, 429, 500, 502, 503, 504].contains(response.status)
                    || response.status == 400 && Self.code(of: response) == "RequestTimeout"
                if isLast || !isTemporary { return response }
            } catch {
                guard error is HTTPCallError, !isLast else {
                    throw .ended("the request to \(signer.endpoint) for \(location) failed: \(error)")
                }
            }
            do { try await Task.sleep(for: .milliseconds(100 << attempt) * Double.random(in: 0.5...1)) } catch
            {
                throw .ended("the request for \(location) was cancelled")
            }
            attempt += 1
        }
    }

    private static func code(of response: HTTPAnswer) -> String? {
        S3Listing.text(of: "Code", in: response.body.prefix(4_096))
    }

    private static func isAbsent(_ response: HTTPAnswer) -> Bool {
        response.status == 404 && code(of: response) != "NoSuchBucket"
    }

    private func require(_ response: HTTPAnswer, to action: String) throws(OperatorFailure) {
        guard !(200..<300 ~= response.status) else { return }
        let code = Self.code(of: response)
        let region =
            response.header("x-amz-bucket-region") ?? S3Listing.text(of: "Region", in: response.body[...])
        let advice =
            switch code {
            case "NoSuchBucket": "; create the bucket \(folder.bucket) first"
            case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken": "; check the S3 credentials"
            case "AccessDenied": "; allow s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject"
            case "RequestTimeTooSkewed": "; correct this machine's clock"
            default: region.map { "; the bucket is in region \($0), so pass --s3-region \($0)" } ?? ""
            }
        let cause = [code, S3Listing.text(of: "Message", in: response.body.prefix(4_096))].compactMap { $0 }
        let detail = cause.isEmpty ? "" : " (\(cause.joined(separator: ": ")))"
        let text = "cannot \(action): \(signer.endpoint) returned status \(response.status)\(detail)\(advice)"
        throw .ended(text.components(separatedBy: .controlCharacters.union(.newlines)).joined(separator: " "))
    }
}
#endif
