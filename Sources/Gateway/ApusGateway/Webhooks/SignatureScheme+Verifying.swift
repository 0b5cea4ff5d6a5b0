import ApusBase
import ApusCrypto
import ApusProtocol
import CApusOpenSSL
import Foundation

extension SignatureScheme {
    /// The unverified signature data of a request.
    private struct SignatureHeaders {
        /// The text that the provider prepends to the body before signing it.
        var prefix = ""
        var timestamp: String?
        var signatures: [String]
        var ed25519Signatures: [String] = []
    }

    /// Verifies the request's signature and timestamp. `now` is in seconds since 1970.
    /// - Returns: The secret that signed the request, or `nil` if a public key verified it.
    @discardableResult
    package func verify(_ request: RawRequest, now: UInt64) throws(ActorError) -> [UInt8]? {
        do {
            return try verifySignature(of: request, now: now)
        } catch {
            // Shopify's review of an app requires status 401 for a wrong signature.
            guard case .header(let name, _) = format, name.starts(withLowercase: "x-shopify-"),
                error.is(.invalidSignature)
            else { throw error }
            throw ActorError(.unauthenticated, error.message)
        }
    }

    private func verifySignature(of request: RawRequest, now: UInt64) throws(ActorError) -> [UInt8]? {
        guard !keys.isEmpty || !publicKeys.isEmpty else {
            throw ActorError(.webhookUnconfigured, "this webhook has no valid signing secret")
        }
        let claimed = try signatureHeaders(of: request)
        let key = keys.first { key in
            let code = Self.hmac(claimed.prefix, request.body, key: key)
            let hex = code.hex
            let base64 = Data(code).base64EncodedString()
            return !code.isEmpty
                && claimed.signatures.contains {
                    Self.constantTimeEquals($0.lowercased(), hex) || Self.constantTimeEquals($0, base64)
                }
        }
        guard key != nil || hasEd25519Signature(claimed, of: request.body) else {
            throw ActorError(
                .invalidSignature,
                "the signature does not match; check the secret, and that no proxy changes the body")
        }
        guard let timestamp = claimed.timestamp else { return key }
        guard let time = UInt64(timestamp), max(time, now) - min(time, now) <= Self.toleranceSeconds else {
            throw ActorError(
                .invalidSignature,
                "the signature's timestamp is over \(Self.toleranceSeconds) seconds from the node's clock"
            )
        }
        return key
    }

    private func hasEd25519Signature(_ claimed: SignatureHeaders, of body: [UInt8]) -> Bool {
        // Check at most four signatures, because each check hashes the whole body and the client is not
        // authenticated yet.
        claimed.ed25519Signatures.prefix(4).compactMap { Self.base64Decoded($0[...]) }.contains { signature in
            publicKeys.contains { $0.isValid(signature: signature, of: Array(claimed.prefix.utf8) + body) }
        }
    }

    /// Whether the body is Slack's unsigned `ssl_check` request, which tests the TLS certificate of a slash
    /// command URL.
    func isCertificateCheck(_ body: [UInt8]) -> Bool {
        // Exclude JSON bodies, because the text of an event could contain `&ssl_check=1&`.
        guard case .slack = format, body.count <= 1_024, !body.contains(UInt8(ascii: "\"")) else {
            return false
        }
        return body.split(separator: UInt8(ascii: "&")).contains { $0.elementsEqual("ssl_check=1".utf8) }
    }

    /// Returns the JSON response to a Slack or Zoom URL verification challenge, or `nil` if the body is not a
    /// challenge. `key` is the secret that signed the request.
    func challengeResponse(to body: [UInt8], key: [UInt8]) -> [UInt8]? {
        struct Slack: Decodable { var type: String, challenge: String }
        struct Zoom: Decodable {
            struct Content: Decodable { var plainToken: String }
            var event: String, payload: Content
        }
        let members: [String: String]
        switch format {
        case .slack:
            guard let test = try? JSONDecoder().decode(Slack.self, from: Data(body)),
                test.type == "url_verification"
            else { return nil }
            members = ["challenge": test.challenge]
        case .zoom:
            guard let test = try? JSONDecoder().decode(Zoom.self, from: Data(body)),
                test.event == "endpoint.url_validation"
            else { return nil }
            let token = test.payload.plainToken
            members = ["plainToken": token, "encryptedToken": Self.hmac(token, [], key: key).hex]
        default: return nil
        }
        return try? Array(JSONEncoder().encode(members))
    }

    /// The header name prefix for Slack or Zoom. Apart from this prefix, their signature schemes are
    /// identical.
    private var headerPrefix: String {
        if case .slack = format {
            "X-Slack"
        } else {
            "X-Zm"
        }
    }

    /// Returns the signature headers that the provider would send with `body`. Used in tests.
    package func headers(signing body: [UInt8], now: UInt64) -> [RawHeader] {
        guard let key = keys.first else { return [] }
        switch format {
        case .stripe:
            let code = Self.hmac("\(now).", body, key: key).hex
            return [RawHeader("Stripe-Signature", "t=\(now),v1=\(code)")]
        case .standardWebhooks:
            let id = "msg_" + Self.hmac("", body, key: key).hex.prefix(24)
            let code = Data(Self.hmac("\(id).\(now).", body, key: key)).base64EncodedString()
            return [
                RawHeader("webhook-id", id), RawHeader("webhook-timestamp", "\(now)"),
                RawHeader("webhook-signature", "v1,\(code)"),
            ]
        case .slack, .zoom:
            return [
                RawHeader("\(headerPrefix)-Request-Timestamp", "\(now)"),
                RawHeader("\(headerPrefix)-Signature", "v0=" + Self.hmac("v0:\(now):", body, key: key).hex),
            ]
        case .header(let name, let prefix):
            return [RawHeader(name, prefix + Self.hmac("", body, key: key).hex)]
        }
    }

    private var keys: [[UInt8]] {
        guard case .standardWebhooks = format else { return secrets.map { Array($0.utf8) } }
        // Strip the `v1,` prefix of Supabase secrets. Skip public keys, which must never be used as HMAC
        // secrets.
        return secrets.filter { !$0.contains("whpk_") }.compactMap {
            Self.base64Decoded($0.trimmingPrefix("v1,").trimmingPrefix("whsec_"))
        }
    }

    private var publicKeys: [VerifyingKey] {
        guard case .standardWebhooks = format else { return [] }
        return secrets.map { $0.trimmingPrefix("v1a,") }.filter { $0.hasPrefix("whpk_") }
            .compactMap { Self.base64Decoded($0.dropFirst(5)) }.compactMap {
                VerifyingKey(raw: $0, scheme: .ed25519)
            }
    }

    /// Decodes base64 with or without padding. Returns `nil` for empty text.
    private static func base64Decoded(_ text: Substring) -> [UInt8]? {
        let padding = String(repeating: "=", count: (4 - text.utf8.count % 4) % 4)
        return Data(base64Encoded: text + padding).flatMap { $0.isEmpty ? nil : Array($0) }
    }

    private func signatureHeaders(of request: RawRequest) throws(ActorError) -> SignatureHeaders {
        func header(_ names: String...) throws(ActorError) -> String {
            let wanted = names.map { $0.lowercased() }
            guard let header = request.headers.first(where: { wanted.contains($0.name.lowercased()) }) else {
                throw ActorError(.invalidSignature, "the request has no \(names[0]) header")
            }
            return header.value
        }
        func values(after prefix: String, in text: String) -> [String] {
            let separators: [Character] = prefix.contains(",") ? [" "] : [" ", ","]
            return text.split { separators.contains($0) }.filter { $0.hasPrefix(prefix) }
                .map { String($0.dropFirst(prefix.count)) }
        }
        switch format {
        case .stripe:
            let text = try header("Stripe-Signature")
            let time = values(after: "t=", in: text).first ?? ""
            return SignatureHeaders(
                prefix: time + ".", timestamp: time, signatures: values(after: "v1=", in: text))
        case .standardWebhooks:
            let id = try header("webhook-id", "svix-id")
            let time = try header("webhook-timestamp", "svix-timestamp")
            let text = try header("webhook-signature", "svix-signature")
            return SignatureHeaders(
                prefix: "\(id).\(time).", timestamp: time, signatures: values(after: "v1,", in: text),
                ed25519Signatures: values(after: "v1a,", in: text))
        case .slack, .zoom:
            let time = try header("\(headerPrefix)-Request-Timestamp")
            let signatures = values(after: "v0=", in: try header("\(headerPrefix)-Signature"))
            return SignatureHeaders(prefix: "v0:\(time):", timestamp: time, signatures: signatures)
        case .header(let name, let prefix):
            return SignatureHeaders(signatures: [String(try header(name).trimmingPrefix(prefix))])
        }
    }

    /// The HMAC-SHA256 of the prefix and the body; empty if OpenSSL fails.
    private static func hmac(_ prefix: String, _ body: [UInt8], key: [UInt8]) -> [UInt8] {
        HashFunction.sha256.hmac(Array(prefix.utf8) + body, key: key)
    }

    /// Compares in constant time, so that response times do not reveal the expected signature.
    private static func constantTimeEquals(_ given: String, _ expected: String) -> Bool {
        given.utf8.count == expected.utf8.count
            && CRYPTO_memcmp(Array(given.utf8), Array(expected.utf8), expected.utf8.count) == 0
    }
}
