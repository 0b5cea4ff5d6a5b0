import ApusBase
import ApusProtocol
import NIOCore

/// The result of an actor kind's `authorize` function for a request.
enum KindDecision: Sendable {
    case notEvaluated
    /// The function was called no earlier than `askedAt`.
    case allowed(askedAt: NIODeadline)
    case refused(ActorError)
}

/// Per-kind authorization. A connection handler calls `authorizeKind` first, and passes the result to
/// `admit`.
extension AccessGate {
    /// Calls the `authorize` function of the actor's kind, and passes its decision to `reply`. `operation` is
    /// `nil` for operator commands, which bypass `authorize`.
    /// - Returns: `false` if `authorize` does not apply to this request. In that case, `reply` is not called.
    func authorizeKind(
        of actor: ActorAddress, about operation: AccessRequest.Operation?, http: AccessRequest.HTTP? = nil,
        _ credentials: ClientAuth,
        reply: @autoclosure () -> @Sendable (KindDecision) -> Void
    ) -> Bool {
        guard let authorizer = policy.authorizers[actor.kind.name], let operation,
            let caller = try? authenticate(credentials), case let scope = operation.scope(for: caller),
            !caller.bypassesAuthorize(for: scope), caller.may(scope, at: actor)
        else { return false }
        let reply = reply()
        // Reject a rate-limited caller here, so that it cannot occupy the kind's only authorization thread.
        guard !isRateLimited(caller, credentials) else {
            reply(.refused(.callerRateLimited))
            return true
        }
        var request = AccessRequest(key: actor.key, operation: operation)
        request.http = http
        let askedAt: NIODeadline = .now()
        authorizer(caller, request) {
            reply($0.map(KindDecision.refused) ?? .allowed(askedAt: askedAt))
        }
        return true
    }

    /// Whether the request can wait and then return data, so that it must keep its permit (A232).
    func mayReturnLateOutput(_ request: ActorRequest) -> Bool {
        switch request.operation {
        case .awaitRun, .request, .http: true
        case .action(let name, _):
            policy.actionsWithoutLateOutput[request.target.kind.name]?.contains(name) == false
        default: false
        }
    }

    /// Whether the caller may read everything about an actor, without a decision of `authorize`.
    func mayRead(_ actor: ActorAddress, _ caller: Caller) -> Bool {
        caller.may(.read, at: actor) && !needsKindAuthorization(of: caller, for: .read, at: actor)
    }

    /// Whether the kind's `authorize` function must approve this caller's request.
    func needsKindAuthorization(of caller: Caller, for scope: AccessScopes, at actor: ActorAddress) -> Bool {
        policy.authorizers[actor.kind.name] != nil && !caller.bypassesAuthorize(for: scope)
    }
}

extension Caller {
    /// Whether the caller is exempt from the kind's `authorize` function. Operators are exempt, so that a bug
    /// in the function cannot lock them out. Requests that need the `call` scope are never exempt on a node
    /// without authentication.
    fileprivate func bypassesAuthorize(for scope: AccessScopes) -> Bool {
        scopes.contains(.operate) && (name != nil || scope != .call)
    }
}

extension AccessRequest.Operation {
    /// Converts a request's operation to the form that `authorize` receives. Returns `nil` for operator
    /// commands, which bypass `authorize`.
    init?(_ operation: ActorRequest.Operation) {
        switch operation {
        case .getOrCreate, .create: self = .create
        case .action(let name, _): self = .action(name)
        case .send(let queue, _, _), .request(let queue, _, _, _): self = .send(queue: queue)
        case .http: self = .httpRequest
        case .connection(let request) where request.command != .list: self = .connect
        case .awaitRun: self = .awaitRun
        case .blob(let request) where request.definition.scope == .call:
            self = request.definition.idempotency == .readOnly ? .download : .upload
        // Authorize a stream read like a subscription. The actor rejects a missing stream name later.
        case .readStream(let input): self = .subscribe(event: input["name"]?.string ?? "")
        case _ where operation.definition.scope == .cancel: self = .cancelRun
        case _ where [.read, .follow].contains(operation.definition.scope): self = .read
        default: return nil
        }
    }

    /// Returns the scope against which this operation is checked: `follow` for a read, `cancel` for a run
    /// cancellation if the caller has that scope, and `call` otherwise.
    fileprivate func scope(for caller: Caller) -> AccessScopes {
        if self == .cancelRun, caller.scopes.allow(.cancel) { return .cancel }
        return self == .read ? .follow : .call
    }

    init(event: String) { self = event == ClientWire.changesEvent ? .read : .subscribe(event: event) }
}

extension AccessRequest.HTTP {
    init?(_ operation: ActorRequest.Operation) {
        guard case .http(let request) = operation else { return nil }
        self.init(method: request.method, path: RawRequest.path(of: request.target) ?? [])
    }
}
