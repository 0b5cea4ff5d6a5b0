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

        init(subject: String, json: [UInt8]) {
            self.subject = subject
            self.json = json
        }
    }

    /// The prefix of a JWT caller's name, which distinguishes it from the names of stored tokens.
    package static let namePrefix = "jwt:"

    private let storage: Storage

    /// The `sub` claim, which identifies the user.
    public var subject: String { storage.subject }
    /// The token's payload, which is a JSON object in UTF-8.
    public var json: [UInt8] { storage.json }
    /// The caller's name: `jwt:` followed by the subject.
    package var callerName: String { Self.namePrefix + subject }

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
