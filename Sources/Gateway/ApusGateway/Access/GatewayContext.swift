import ApusBase
import ApusProtocol
import Logging

/// The services and settings that all connections of a gateway share. Connection handlers use it from their
/// event loops and from tasks.
final class GatewayContext: Sendable {
    let service: any ActorService
    let cluster: any ClusterAdministration
    let configuration: GatewayConfiguration
    let logger: Logger
    let access: AccessGate
    let backups: any BackupSource
    let drainTracker = DrainTracker()
    let requestMonitor: RequestMonitor
    let requestLog: RequestLog?
    let buffers: BufferBudget

    init(
        service: any ActorService, cluster: any ClusterAdministration, access: any TokenRegistry,
        backups: any BackupSource,
        configuration: GatewayConfiguration, logger: Logger
    ) {
        self.service = service
        self.cluster = cluster
        self.configuration = configuration
        self.logger = logger
        self.backups = backups
        requestMonitor = RequestMonitor(service, configuration)
        requestLog = RequestLog(logger)
        buffers = BufferBudget(bytesMax: configuration.bufferBytesMax)
        self.access = AccessGate(configuration.access, access)
    }

    /// Authorizes a request and submits it to the node. `address` is the client's network address, which is
    /// recorded in the audit log.
    func submit(
        _ request: ActorRequest, authenticatedBy credentials: ClientAuth,
        from address: @autoclosure () -> String,
        verdict: KindDecision,
        reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) throws(ActorError) -> RequestToken {
        if case .job(let job) = request.operation {
            try access.admit(credentials, toWorkOn: job.lease?.task ?? request.target.taskName ?? "")
            return requestMonitor.submit(request, reply: reply)
        }
        var request = request
        try requireReadScope(toMatchErrorsIn: request, credentials)
        if case .key = request.identity { request.caller = try access.authenticate(credentials).identity }
        let scope = request.operation.definition.scope
        let operation = AccessRequest.Operation(request.operation)
        guard scope == .operate || scope == .cancel, let trail = configuration.audit else {
            let caller = try access.admit(
                credentials, for: scope, at: request.target, operation: operation, verdict: verdict)
            for webhook in configuration.webhooks() {
                if let rejection = webhook.rejection(of: request, from: caller) { throw rejection }
            }
            request.setCaller(caller)
            auditDecision(in: request, by: caller, from: address())
            let mayReadActor = access.mayRead(request.target, caller)
            var reply = mayReadActor ? reply : Self.hidingDescription(reply)
            if scope == .follow { reply = presenting(request, to: caller, reply) }
            if case .describe = request.operation, mayReadActor, caller.may(.read, at: nil) {
                reply = LimitHolders.addingHolders(from: service, to: reply)
            }
            return requestMonitor.submit(request, mayReadActor: mayReadActor, reply: reply)
        }
        var entry: AuditTrail.Entry = try auditEntry(for: request, credentials, from: address())
        let caller: Caller
        do throws(ActorError) {
            caller = try access.admit(credentials, for: scope, at: request.target, verdict: verdict)
        } catch {
            entry.error = error
            trail.add(entry)
            throw error
        }
        request.setCaller(caller)
        let asked = entry
        let isPreview: Bool = Self.isPreview(request)
        let progressMember: String? = Self.progressMember(of: request.operation)
        return requestMonitor.submit(request, mayReadActor: access.mayRead(request.target, caller)) {
            result in
            // Audit only the last chunk of a database import or blob upload. Earlier chunks have no visible
            // effect, and would flood the log.
            if let progressMember, case .success(.output(let progress)) = result,
                progress[progressMember] != nil
            {
                return reply(result)
            }
            var entry = asked
            if case .failure(let error) = result { entry.error = error }
            // The output of an internal call comes from the actor's code.
            if entry.reason == nil, case .success(.output(let json)) = result,
                let outcome = SteeringOutcome(json)
            {
                entry.record(outcome, isPreview: isPreview)
            }
            trail.add(entry)
            reply(result)
        }
    }

    private func auditEntry(
        for request: ActorRequest, _ credentials: ClientAuth, from address: String
    ) throws(ActorError) -> AuditTrail.Entry {
        var entry = AuditTrail.Entry(
            caller: try access.authenticate(credentials).name ?? "", clientAddress: address,
            command: request.operation.definition.label,
            actor: "\(request.target)")
        if case .steer(let steering) = request.operation, !access.policy.requiresTokens {
            entry.caller = steering.by.prefix(bytes: 512)
        }
        if case .callInternal(let call) = request.operation {
            entry.command += " " + call.action.prefix(bytes: 128)
            entry.reason = call.reason
        }
        return entry
    }

    private static func isPreview(_ request: ActorRequest) -> Bool {
        guard case .steer(let command) = request.operation else { return false }
        return command.isPreview
    }

    /// Rejects a command whose precondition would let its caller guess the text of an error (A230).
    private func requireReadScope(
        toMatchErrorsIn request: ActorRequest, _ credentials: ClientAuth
    ) throws(ActorError) {
        guard case .steer(let steering) = request.operation, let filter = steering.condition.filter,
            filter.error != nil || filter.text != nil
        else { return }
        let caller: Caller = try access.authenticate(credentials)
        guard !caller.may(.read, at: request.target), !caller.scopes.contains(.operate) else { return }
        throw ActorError(.forbidden, "matching the text of an error needs the scope read")
    }

    /// Passes the description in a reply through the caller's view.
    private func presenting(
        _ request: ActorRequest, to caller: Caller,
        _ reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> @Sendable (Result<ActorReply, ActorError>) -> Void {
        let view = CallerView(of: caller, isHTTPRequest: request.context?.connection == nil, at: self)
        return { [actor = request.target] result in
            if case .success(.document(let description)) = result {
                view.present(description, of: actor) { reply(.success(.document($0))) }
            } else {
                reply(result)
            }
        }
    }

    /// Adds an entry to the audit log if the request sends an approval or a denial.
    private func auditDecision(
        in request: ActorRequest, by caller: Caller, from address: @autoclosure () -> String
    ) {
        guard let name = caller.name, let decision = request.operation.decision else { return }
        configuration.audit?.add(
            .init(
                caller: name, clientAddress: address(), command: decision, actor: "\(request.target)",
                outcome: "submitted"))
    }

    /// Returns the name of the JSON member that a response contains while a chunked operation is incomplete,
    /// or `nil` if the operation is not chunked.
    private static func progressMember(of operation: ActorRequest.Operation) -> String? {
        switch operation {
        case .database(let use) where use.command == .replace: "remaining"
        case .blob(.write): "offset"
        default: nil
        }
    }

    /// Collects the node's service, request, backup and certificate metrics.
    func metrics() async -> [NodeMetric] {
        let certificate =
            configuration.tlsListener.map { [NodeMetric.certificateExpiry("clients", $0.certificate.expiry)] }
            ?? []
        return await service.metrics() + requestMonitor.metrics + buffers.metrics + backups.metrics()
            + certificate
    }

    /// Removes the actor's description from a creation reply, for callers that cannot read the actor.
    private static func hidingDescription(
        _ reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> @Sendable (Result<ActorReply, ActorError>) -> Void {
        { result in
            guard case .success(.created(let isNew, let description)) = result else { return reply(result) }
            let isDiscarded = !isNew && description["inputDiscarded"] != nil
            reply(.success(.created(isNew, Payload(isDiscarded ? #"{"inputDiscarded":true}"# : "{}"))))
        }
    }
}

extension ActorRequest {
    /// Records the authenticated caller in the request's context. The context's connection ID and trace are
    /// preserved.
    fileprivate mutating func setCaller(_ caller: Caller) {
        context = RequestContext(
            name: caller.name, scopes: caller.scopes, connection: context?.connection, trace: context?.trace)
        context?.claims = caller.claims
        // Use the authenticated name, so that a client cannot forge the author in the run's command log.
        if case .steer(var steering) = operation, let name = caller.name {
            steering.by = name
            operation = .steer(steering)
        }
    }
}

extension ActorRequest.Operation {
    /// The command name to write to the audit log if this operation sends an approval or a denial to a queue.
    /// `nil` for all other operations.
    fileprivate var decision: String? {
        switch self {
        case .send(let queue, let body, _), .request(let queue, let body, _, _):
            // Treat the message as a decision if it contains a Boolean with one of these names. The inspector
            // shows Approve and Reject buttons for the same names.
            let names = ["approve", "approved", "approval", "approvals", "accept", "accepted"]
            let verdicts = (body.members ?? [queue: body]).filter { name, value in
                value.boolean != nil
                    && names.contains(String(name.lowercased().trimmingPrefix("is").trimmingPrefix("_")))
            }
            return verdicts.min { $0.key < $1.key }?.value.boolean.map {
                ($0 ? "approve " : "deny ") + queue.prefix(bytes: 256)
            }
        default: return nil
        }
    }
}
