import AccessCore
import ClientProtocol

/// Whom a gateway asks for a token.
public struct AccessPolicy: Sendable {
    /// Of the operator's token; nil: nobody is asked for one.
    private(set) var operatorDigest: [UInt8]?
    /// Whether everybody may do everything if nobody is asked for a token. Else operators' commands are taken
    /// from the node's own machine only.
    public var isOpen = false

    /// How often each caller may ask in a second, recognised by its token or its address; nil: without a
    /// limit. Operators with a token are not counted.
    public var callerRate: Int?
    /// How often each actor may be asked in a second, by whomever.
    public var actorRate: Int?
    /// The kinds that decide for themselves, by name. Each replies once, with its refusal or nil.
    package var authorizers:
        [String: @Sendable (Caller, AccessRequest, @escaping @Sendable (ActorError?) -> Void) -> Void] = [:]

    public init() {}

    /// From now on every request needs a token. This one lets its holder do everything.
    /// - Throws: for one that can be guessed, or that no header can carry.
    public mutating func require(operatorToken: String) throws(WeakToken) {
        guard operatorToken.utf8.count >= AccessToken.charactersMin,
            operatorToken.utf8.allSatisfy({ 0x21...0x7E ~= $0 })
        else { throw WeakToken() }
        operatorDigest = AccessToken.digest(of: operatorToken)
    }
}

/// An operator's token that protects nothing.
public struct WeakToken: Error, CustomStringConvertible {
    public var description: String {
        "the operator's token must be one word of \(AccessToken.charactersMin) characters or more, such as "
            + "`openssl rand -hex 32` makes"
    }
}

/// Where the tokens are kept that a node has given out.
public protocol AccessRegister: Sendable {
    /// Nil while the node does not know it yet.
    var book: AccessBook? { get }
    func add(_ grant: AccessGrant) async throws(ActorError)
    func revoke(_ digests: [[UInt8]]) async throws(ActorError)
}

/// No place for tokens.
public struct NoAccessRegister: AccessRegister {
    public init() {}
    public var book: AccessBook? { AccessBook() }
    public func add(_ grant: AccessGrant) async throws(ActorError) { throw .noTokens }
    public func revoke(_ digests: [[UInt8]]) async throws(ActorError) { throw .noTokens }
}

extension ActorError {
    fileprivate static let noTokens = ActorError(
        "no_tokens", "this node keeps no tokens", group: "access")
    static let tokenNeeded = ActorError(
        "unauthenticated", "the node asks for a token: send the header Authorization: Bearer TOKEN",
        group: "access")
    static let tokensUnread = ActorError(
        "unavailable", "the node does not know yet which tokens are good; try again in a moment",
        group: "node")
    static let limited = ActorError(
        "limited", "too many requests came from here; try again in a second", group: "access")
    static let actorLimited = ActorError(
        "limited", "too many requests came for this actor; try again in a second", group: "access")
    static let tokenUnknown = ActorError(
        "unauthenticated", "the token is unknown here, expired, or was revoked", group: "access")
    static let strangersOperate = ActorError(
        "forbidden",
        "a node that asks for no token takes this from its own machine only; start it with "
            + "--operator-token-file, or with --open if its network is closed",
        group: "access")

    static func outOfScope(_ scope: AccessScopes, _ caller: Caller) -> ActorError {
        let missing = scope.subtracting(caller.scopes).names
        return ActorError(
            "forbidden",
            missing.isEmpty
                ? "the token is not good for this actor"
                : "the token does not allow this: it lacks the scope \(missing.joined(separator: " and "))",
            group: "access")
    }
}
