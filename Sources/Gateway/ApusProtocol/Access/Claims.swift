import ApusBase

/// The claims of the JSON Web Token with which a caller authenticated.
///
/// ```swift
/// let isAdmin = turn.caller?.claims?.strings("roles").contains("admin") ?? false
/// ```
public struct Claims: Hashable, Sendable {
    /// Boxes the fields to keep `RequestContext` small, because every turn copies it.
    private final class Storage: Sendable {
        let subject: String
        let json: [UInt8]
        let lastingBytes: [UInt8]?

        init(subject: String, json: [UInt8], lastingBytes: [UInt8]? = nil) {
            self.subject = subject
            self.json = json
            self.lastingBytes = lastingBytes
        }
    }

    /// The prefix of a JWT caller's name, which distinguishes it from the names of stored tokens.
    package static let namePrefix = "jwt:"

    /// The claims that differ in every issued token. Clerk issues `fva`, and Microsoft Entra issues `aio`,
    /// `rh` and `uti`.
    private static let changingNames: Set<String> = [
        "exp", "iat", "nbf", "jti", "nonce", "at_hash", "c_hash", "auth_time", "fva", "aio", "rh", "uti",
    ]

    private var storage: Storage

    /// The `sub` claim, which identifies the user.
    public var subject: String { storage.subject }
    /// The token's payload, which is a JSON object in UTF-8.
    public var json: [UInt8] { storage.json }
    /// The caller's name: `jwt:` followed by the subject.
    package var callerName: String { Self.namePrefix + subject }

    /// An encoding of the claims that a renewed token keeps, regardless of their order.
    ///
    /// Connections store its hash, so a change to it makes every connection run `onConnect` again.
    package var lastingBytes: [UInt8] {
        if let known = storage.lastingBytes { return known }
        let members: [String: Payload] = (try? Payload(json).allMembers()) ?? [:]
        let lasting = members.filter { !Self.changingNames.contains($0.key) }
        var writer = ByteWriter(capacity: json.count)
        for (name, value) in lasting.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }) {
            writer.string(name)
            writer.blob(value.bytes)
        }
        return writer.bytes
    }

    /// Computes `lastingBytes` once for all later requests of a token, because every signal needs it.
    mutating func storeLastingBytes() {
        storage = Storage(subject: subject, json: json, lastingBytes: lastingBytes)
    }

    /// Creates claims, for example to test an `authorize` function.
    ///
    /// - Parameters:
    ///   - subject: The `sub` claim, which identifies the user.
    ///   - json: A JSON object with the other claims.
    public init(subject: String, json: String = "{}") { self.init(subject: subject, bytes: Array(json.utf8)) }

    package init(subject: String, bytes: [UInt8]) { storage = Storage(subject: subject, json: bytes) }

    public static func == (left: Self, right: Self) -> Bool {
        left.subject.exact == right.subject.exact && left.json == right.json
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(json) }
}
