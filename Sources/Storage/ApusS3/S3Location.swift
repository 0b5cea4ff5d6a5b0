import ApusTransport
import Foundation

/// A backup folder in a bucket, written as `s3://BUCKET/PREFIX`.
struct S3Location: Sendable, Equatable, CustomStringConvertible {
    let bucket: String
    /// The key prefix, without a leading or trailing slash. It can be empty.
    let prefix: String

    /// Returns `nil` if the text is not an `s3://` URL, and throws if it is an invalid one.
    init?(_ text: String) throws(OperatorFailure) {
        let url = text.trimmingCharacters(in: .whitespacesAndNewlines)
        guard url.lowercased().hasPrefix("s3://") else { return nil }
        bucket = String(url.dropFirst(5).prefix { $0 != "/" })
        guard bucket.wholeMatch(of: /[A-Za-z0-9][A-Za-z0-9._-]{1,253}[A-Za-z0-9]/) != nil else {
            // Leave the URL out of the error message, because it may contain a password.
            throw .ended(
                """
                the S3 URL has no valid bucket name; expected s3://BUCKET/PREFIX. Specify a server with \
                --s3-endpoint, and credentials with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
                """)
        }
        let segments = url.dropFirst(5 + bucket.count).split(separator: "/")
        guard !segments.contains(where: { $0 == "." || $0 == ".." }) else {
            throw .ended("the prefix of \(url) must not contain the segments . or ..")
        }
        prefix = segments.joined(separator: "/")
    }

    /// The object key of a file in the backup folder.
    func key(_ name: String) -> String { prefix.isEmpty ? name : prefix + "/" + name }

    var description: String { "s3://" + bucket + (prefix.isEmpty ? "" : "/" + prefix) }
}
