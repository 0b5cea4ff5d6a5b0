#if TLS
import ApusBase
import ApusTransport
import ApusCrypto
import ApusHTTP
import Foundation

/// Builds the requests for one bucket, and signs them with AWS Signature Version 4.
struct S3Signer: Sendable {
    let region: String
    private let scheme: String
    private let host: String
    /// The path of the bucket, without a trailing slash.
    private let bucketPath: String

    /// Creates a signer. `endpoint` is the URL of an S3-compatible server, or `nil` for Amazon S3. Set
    /// `isVirtualHosted` if that server expects the bucket in the host name instead of the path.
    init(
        bucket: String, endpoint: String?, region: String, isVirtualHosted: Bool
    ) throws(OperatorFailure) {
        guard region.wholeMatch(of: /[A-Za-z0-9_-]+/) != nil else {
            throw .ended("\"\(region)\" is not a valid S3 region; expected a name such as eu-west-1")
        }
        self.region = region
        guard let endpoint else {
            let domain = region.hasPrefix("cn-") ? "com.cn" : region.hasPrefix("eusc-") ? "eu" : "com"
            let service = "s3.\(region).amazonaws.\(domain)"
            // Put the bucket in the host name only if it is a single DNS label, as Amazon's wildcard
            // certificate requires. Otherwise, put it in the path.
            let isLabel = bucket.wholeMatch(of: /[a-z0-9-]+/) != nil
            scheme = "https"
            host = isLabel ? "\(bucket).\(service)" : service
            bucketPath = isLabel ? "" : "/" + bucket
            return
        }
        guard let url = URLComponents(string: endpoint), let scheme = url.scheme?.lowercased(),
            ["http", "https"].contains(scheme), let name = url.encodedHost?.lowercased(), !name.isEmpty,
            url.user == nil, url.query == nil
        else { throw .ended("the S3 endpoint is not a valid URL; expected https://HOST or http://HOST:PORT") }
        self.scheme = scheme
        let port = url.port.map { $0 == (scheme == "https" ? 443 : 80) ? "" : ":\($0)" } ?? ""
        // An IP address has no subdomains.
        let isVirtualHosted: Bool = isVirtualHosted && !name.contains(":") && name.contains(where: \.isLetter)
        host = (isVirtualHosted ? "\(bucket).\(name)" : name) + port
        let base: String = url.path.split(separator: "/").map { "/" + $0 }.joined()
        bucketPath = isVirtualHosted ? base : "\(base)/\(bucket)"
    }

    /// The server's URL, for messages.
    var endpoint: String { "\(scheme)://\(host)" }

    /// Builds a signed request for the object `key`, or for the bucket if `key` is `nil`.
    func request(
        _ method: String, key: String?, query: [String: String] = [:], headers: [String: String] = [:],
        body: [UInt8] = [], as credentials: S3Credentials, at time: Date
    ) -> HTTPCall {
        let path = Self.escape(
            key.map { bucketPath + "/" + $0 } ?? (bucketPath.isEmpty ? "/" : bucketPath), keeping: "/")
        let query = Self.encoded(query: query)
        let stamp = Date.ISO8601FormatStyle(dateSeparator: .omitted, timeSeparator: .omitted).format(time)
        let bodyHash = HashFunction.sha256.hash(body).hex
        var headers = headers
        headers["host"] = host
        headers["x-amz-date"] = stamp
        headers["x-amz-content-sha256"] = bodyHash
        headers["x-amz-security-token"] = credentials.sessionToken

        let sorted = headers.sorted { $0.key < $1.key }
        let names = sorted.map(\.key).joined(separator: ";")
        let canonical =
            [method, path, query] + sorted.map { "\($0.key):\($0.value)" } + ["", names, bodyHash]
        let scope = [String(stamp.prefix(8)), region, "s3", "aws4_request"]
        let text: [String] = [
            "AWS4-HMAC-SHA256", stamp, scope.joined(separator: "/"),
            HashFunction.sha256.hash(Array(canonical.joined(separator: "\n").utf8)).hex,
        ]
        let signature = (scope + [text.joined(separator: "\n")])
            .reduce(Array("AWS4\(credentials.secret)".utf8)) { key, message in
                HashFunction.sha256.hmac(Array(message.utf8), key: key)
            }
        headers["authorization"] = """
            AWS4-HMAC-SHA256 Credential=\(credentials.keyID)/\(text[2]), SignedHeaders=\(names), \
            Signature=\(signature.hex)
            """
        return HTTPCall(
            method, endpoint + path + (query.isEmpty ? "" : "?" + query), headers: headers, body: body)
    }

    static func encoded(query: [String: String]) -> String {
        query.sorted { $0.key < $1.key }.map { "\($0.key)=\(escape($0.value))" }.joined(separator: "&")
    }

    private static func escape(_ text: String, keeping extra: String = "") -> String {
        text.utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isKept = character.isLetter || character.isNumber || ("-._~" + extra).contains(character)
            return byte < 128 && isKept ? String(character) : "%" + [byte].hex.uppercased()
        }.joined()
    }
}
#endif
