import AccessCore
import ClientProtocol
import TimeAndChance

extension AccessGate {
    /// Replaces the token of an open connection, so that its subscriptions and streams outlive the old token.
    ///
    /// Open subscriptions are not authorized again. The old token must therefore still be valid, and the new
    /// token must have the same name and permissions.
    /// - Returns: the reply, which has `expiresInMs` if the connection's token now expires.
    func renew(_ pass: inout AccessPass, with token: String, id: UInt64) -> ServerFrame {
        var renewed = pass
        renewed.show(token)
        do throws(ActorError) {
            _ = try caller(pass)
            _ = try caller(renewed)
        } catch { return .error(id: id, error) }
        let (old, new) = (grant(of: pass), grant(of: renewed))
        guard old?.permissions == new?.permissions else {
            let message =
                "the new token has another name or other permissions; open a new connection to use it"
            return .error(id: id, ActorError(.forbidden, message))
        }
        pass = renewed
        guard let expiry = new?.expiresAt else { return .reply(id: id, .document(Payload("{}"))) }
        let millis = (expiry.rawValue - min(expiry.rawValue, now.rawValue)) / 1_000
        return .reply(id: id, .document(Payload(#"{"expiresInMs":\#(millis)}"#)))
    }

    private func grant(of pass: AccessPass) -> AccessGrant? { pass.digest.flatMap { register.book?[$0] } }
}

extension AccessGrant {
    /// The members that decide what the token's holder may do.
    fileprivate var permissions: [[String]] {
        [[name, String(scopes.rawValue)], kinds.sorted(), keys.map(\.description).sorted()]
    }
}
