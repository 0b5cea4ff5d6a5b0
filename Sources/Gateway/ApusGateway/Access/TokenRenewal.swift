import ApusBase
import ApusProtocol

extension AccessGate {
    /// Replaces the token of an open connection, so that its subscriptions and streams outlive the old token.
    ///
    /// Open requests keep their caller, and `AccessReview` repeats only `authorize`. The old token must
    /// therefore still be valid, and the new token must have the same name, permissions and claims.
    /// - Returns: The frame to send to the client. It includes `expiresInMs` if the new token has an expiry.
    func renew(_ credentials: inout ClientAuth, as renewed: ClientAuth, id: UInt64) -> ServerFrame {
        let old: Caller
        let new: Caller
        do throws(ActorError) {
            old = try authenticate(credentials)
            new = try authenticate(renewed)
        } catch {
            return .error(id: id, error)
        }
        guard old.permissions == new.permissions else {
            let message =
                "the new token has other permissions or claims; open a new connection to use it"
            return .error(id: id, ActorError(.forbidden, message))
        }
        credentials = renewed
        credentials.markAccepted()
        guard let expiry = new.grant?.expiresAt else { return .reply(id: id, .document(Payload("{}"))) }
        let millis = (expiry.rawValue - min(expiry.rawValue, now.rawValue)) / 1_000
        return .reply(id: id, .document(Payload(#"{"expiresInMs":\#(millis)}"#)))
    }
}

extension Caller {
    /// The fields that determine the token's permissions, or `nil` for the operator token.
    fileprivate var permissions: [[ExactString]]? {
        guard let grant else { return nil }
        let fields: [[String]] = [
            [grant.name, String(grant.scopes.rawValue)], grant.kinds.sorted(),
            grant.keys.map(\.description).sorted(), grant.tasks.sorted(),
            [claims?.lastingBytes.hex ?? "none"],
        ]
        return fields.map { $0.map(\.exact) }
    }
}
