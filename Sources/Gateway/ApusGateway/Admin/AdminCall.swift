import ApusBase
import ApusProtocol
import Logging

/// Authorizes, performs and audits one administrative request according to its definition.
///
/// Create it on the connection's event loop, and perform it in a task.
struct AdminCall: Sendable {
    let gateway: GatewayContext
    let body: Payload
    let credentials: ClientAuth
    /// Whether the request's connection is closing because the node stops.
    let isStopping: Bool
    private let match: AdminMatch
    private let query: Substring
    private let clientAddress: String
    private let hasForeignHost: Bool
    /// The idempotency key. An invalid key fails only the operations that use it.
    private let identity: Result<RequestIdentity?, ActorError>

    init(
        _ match: AdminMatch, _ exchange: HTTPExchange, _ connection: HTTPConnectionHandler
    ) throws(ActorError) {
        let json: Payload? = match.definition.options.readsBody ? try exchange.payload(field: "body") : nil
        self.match = match
        body = json ?? .null
        gateway = connection.gateway
        credentials = exchange.credentials
        isStopping = connection.state.isStopping
        query = exchange.query
        clientAddress = connection.clientAddress
        hasForeignHost = exchange.hasForeignHost
        identity = Result { () throws(ActorError) in try exchange.identity }
    }

    /// The caller of an open route, or `nil` if it is not authenticated.
    var knownCaller: Caller? { hasForeignHost ? nil : try? gateway.access.authenticate(credentials) }

    func perform() async throws(ActorError) -> Payload {
        guard let command = match.auditedCommand else {
            try authorize()
            return try await dispatch()
        }
        var entry = AuditTrail.Entry(
            caller: knownCaller?.name ?? "", clientAddress: clientAddress, command: command)
        if let audit = match.definition.audit { entry.outcome = audit.outcome }
        defer { gateway.configuration.audit?.add(entry) }
        do throws(ActorError) {
            try authorize()
            let ignored: [String] = try match.definition.ignoredNames(of: command, body: body, query: query)
            let response: Payload = try await dispatch()
            // If the command created a token, add the token's name to the audit entry.
            if let name = response["name"]?.string { entry.command += " " + name }
            return response.adding(ignored, as: "ignored")
        } catch {
            entry.error = error
            throw error
        }
    }

    private func authorize() throws(ActorError) {
        switch match.definition.access {
        // `HTTPAdmission` has checked the token of every route that is not open.
        case .open, .authenticated: break
        case .scope(let scope): try gateway.access.admit(credentials, for: scope)
        }
    }

    private func dispatch() async throws(ActorError) -> Payload {
        switch match.action {
        case .node(let operation): try await NodeCommands(call: self).perform(operation)
        case .cluster(.describe): try await describeCluster()
        case .cluster(let operation): try await gateway.cluster.perform(operation, body)
        case .access(let operation): try await gateway.access.perform(operation, body)
        case .backup(let operation): try await gateway.backups.perform(operation, session: body)
        case .limits(let operation): try await operation.perform(body, identity.get(), on: gateway.service)
        case .releaseHold: try await releaseHold()
        }
    }

    private func releaseHold() async throws(ActorError) -> Payload {
        let wasHeld: Bool = try await gateway.backups.releaseHold()
        let message: String =
            wasHeld ? "the hold is released, and overdue work starts now" : "the deployment is not on hold"
        return Payload(encoding: DoneDocument(message: message))
    }

    /// Callers without the `cluster` scope learn only whether the node is a member, and whether it could
    /// join a new cluster.
    private func describeCluster() async throws(ActorError) -> Payload {
        let whole: Payload = try await gateway.cluster.perform(.describe, .null)
        let isTrusted: Bool = knownCaller?.may(.cluster, at: nil) ?? false
        guard isTrusted else { return .object(whole.members(["member", "instance", "hasData", "share"])) }
        return whole.adding(["hold": gateway.backups.holdNotice])
    }
}
