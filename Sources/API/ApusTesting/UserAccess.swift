import Apus
import ApusBase
import ApusGateway
import ApusProtocol
import ApusRuntime
import Foundation
import Logging
import Synchronization

/// The `authorize` and `authorizeSearch` methods of a test's most recently deployed registry.
final class UserAccess: Sendable {
    private struct Hooks {
        let authorizer: Authorizer?
        let searchAuthorizer: SearchAuthorizer?
        let actionsWithoutLateOutput: Set<String>
    }

    private let logger: Logger
    private let hooksByKind: Mutex<[String: Hooks]> = Mutex([:])

    init(_ kinds: [any ActorKindDefinition], logger: Logger) {
        self.logger = logger
        deploy(kinds)
    }

    func deploy(_ kinds: [any ActorKindDefinition]) {
        var deployed: [String: Hooks] = [:]
        for kind in kinds {
            deployed[kind.name] = Hooks(
                authorizer: Authorizer(kind, logger: logger),
                searchAuthorizer: SearchAuthorizer(kind, logger: logger),
                actionsWithoutLateOutput: kind.actionsWithoutLateOutput)
        }
        hooksByKind.withLock { [deployed] in $0 = deployed }
    }

    /// Returns the policy of a gateway that accepts any JWT as a token with these claims.
    func policy(for claims: Claims) throws -> AccessPolicy {
        var policy = AccessPolicy()
        // An operator token enables authentication. No client receives it.
        try policy.require(operatorToken: UUID().uuidString)
        policy.jwtVerifier = FixedClaims(claims: claims)
        for (kind, first) in hooksByKind.withLock({ $0 }) {
            if let search = first.searchAuthorizer {
                policy.searchAuthorizers[kind] = { [self] caller in
                    await (hooks(of: kind)?.searchAuthorizer ?? search).permission(for: caller)
                }
            }
            guard first.authorizer != nil else { continue }
            policy.actionsWithoutLateOutput[kind] = first.actionsWithoutLateOutput
            policy.authorizers[kind] = { [self] caller, request, reply in
                guard let authorizer = hooks(of: kind)?.authorizer else {
                    reply(nil)
                    return
                }
                authorizer.authorize(caller, request, reply)
            }
        }
        policy.restrictHolders(ofKind: UndeliveredHolder.kindName)
        return policy
    }

    /// Returns an error if a deploy has added an `authorize` method that a gateway with `policy` would skip.
    func outdatedError(of policy: AccessPolicy, for kind: String) -> ActorError? {
        guard policy.authorizers[kind] == nil, hooks(of: kind)?.authorizer != nil else { return nil }
        return .badRequest(
            "a deploy has added `authorize` to kind \(kind) since the user was created; call `user(_:)` again"
        )
    }

    private func hooks(of kind: String) -> Hooks? { hooksByKind.withLock { $0[kind] } }
}

/// Gives every token the same claims, and the scopes that an end user can have.
private struct FixedClaims: JWTVerifier {
    let claims: Claims

    func verify(_ token: String, now: Timestamp) -> VerifiedJWT {
        let grant = AccessGrant(
            digest: [], name: claims.callerName, scopes: [.call, .follow, .cancel], createdAt: now)
        return VerifiedJWT(grant: grant, claims: claims, operations: nil, key: 0)
    }

    func trusts(key: UInt64) -> Bool { true }
    func lacksKey(for token: String) -> Bool { false }
    func reloadKeys(for token: String, completion: @escaping @Sendable () -> Void) { completion() }
}
