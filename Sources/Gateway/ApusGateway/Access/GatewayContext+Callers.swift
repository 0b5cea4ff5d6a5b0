import ApusBase
import ApusProtocol

/// Routes whose responses depend on the caller's identity and permissions.
extension GatewayContext {
    /// `GET /whoami`: the caller's name and permissions.
    func describeCaller(_ credentials: ClientAuth) throws(ActorError) -> Payload {
        let caller = try access.admit(credentials, for: [])
        let kinds = caller.grant?.kinds ?? []
        let keys = caller.grant?.keys.map(\.description) ?? []
        return .object([
            "authentication": access.policy.requiresTokens, "name": caller.name, "subject": caller.subject,
            "may": caller.scopes.names, "kinds": kinds, "keys": keys, "tasks": caller.grant?.tasks.nonEmpty,
            "operations": caller.operations?.sorted(),
            "expiresAt": caller.grant?.expiresAt?.rawValue.instant,
        ])
    }

    /// Handles `GET /healthz`. Only callers that may read `/status` receive details.
    func health(showsDetails: Bool, isStopping: Bool) async throws(ActorError) -> Payload {
        guard let healthProblem = isStopping ? .stopping : service.healthProblem else {
            return showsDetails ? await service.status() : Payload(#"{"status":"ok"}"#)
        }
        if showsDetails { throw healthProblem }
        throw ActorError(healthProblem.typedCode, "the node cannot serve requests")
    }
}
