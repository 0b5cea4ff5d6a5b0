import ApusBase
import ApusProtocol
import NIOCore

/// A connection whose subscriptions and long requests can lose their permits.
protocol ReviewedConnection: DeliveryReceiver {
    var gateway: GatewayContext { get }
    /// The credentials of the permits' holders, or nil if the connection has no request.
    var currentCredentials: ClientAuth? { get }
    var connectionID: ConnectionID? { get }
    /// Nil until the connection has its first permit.
    var review: AccessReview? { get set }
    func end(_ holder: PermitHolder, with error: ActorError)
}

extension ReviewedConnection {
    func add(_ holder: PermitHolder, with permit: Permit) {
        if review == nil { review = AccessReview(of: self) }
        review?.add(holder, with: permit)
    }
}

/// Calls `authorize` again for everything that one connection has open: after a token renewal, and after an
/// actor has disconnected the user (A232). Used on the connection's event loop.
final class AccessReview {
    enum Input: Sendable {
        case notice(EventDelivery)
        case decision(PermitTable<Delivery>.Check, refusal: ActorError?)
    }

    /// The subscription to the notices of one actor.
    private enum Watch {
        case active(RequestToken)
        case retrying(Scheduled<Void>)
    }

    /// Every released client repeats a request after this error, and that request is authorized as usual.
    private static let undecided: ActorError = ActorError(
        .nodeUnavailable, "the node could not confirm the caller's access; try again")

    private unowned let connection: any ReviewedConnection
    private var table: PermitTable<Delivery> = PermitTable()
    private var watches: [ActorAddress: Watch] = [:]
    private var gateway: GatewayContext { connection.gateway }

    init(of connection: any ReviewedConnection) { self.connection = connection }

    func add(_ holder: PermitHolder, with permit: Permit) {
        table.add(holder, with: permit)
        if watches[permit.actor] == nil, permit.operation != .connect { watch(permit.actor, after: nil) }
    }

    func remove(_ holder: PermitHolder) {
        guard let actor = table.remove(holder)?.actor, !table.hasPermits(for: actor) else { return }
        stopWatching(actor)
    }

    func close() {
        table = PermitTable()
        for actor in Array(watches.keys) { stopWatching(actor) }
    }

    func checkAll() {
        table.markAllDue()
        startChecks()
    }

    /// Returns true if the delivery is for this review, or must wait for a decision.
    func intercept(_ delivery: Delivery) -> Bool {
        switch delivery {
        case .review(let input):
            receive(input)
            return true
        case .event(let id, _, let event):
            return withhold(delivery, bytes: event.payload.bytes.count, for: .subscription(id))
        case .part(let id, let part): return withhold(delivery, bytes: part.cost, for: .request(id))
        case .reply(let id, _): return withhold(delivery, bytes: 0, for: .request(id))
        default: return false
        }
    }

    private func withhold(_ delivery: Delivery, bytes: Int, for holder: PermitHolder) -> Bool {
        guard let permit = table.suspendedPermit(of: holder) else { return false }
        let isKept = table.withhold(delivery, bytes: bytes, of: permit)
        if !isKept { end(table.holders(of: permit), with: Self.undecided) }
        return true
    }

    private func receive(_ input: Input) {
        switch input {
        case .notice(let event) where event.ending != nil:
            if watches[event.actor] != nil { watchLater(event.actor) }
        case .notice(let event):
            if concernsCaller(AccessNotice(event.payload)) { table.suspend(event.actor) }
        case .decision(let check, nil):
            for delivery in table.allow(check) { connection.receive(delivery) }
        case .decision(let check, let refusal?):
            end(
                table.refuse(check),
                with: refusal.isUndecided || refusal.isTransient ? Self.undecided : refusal)
        }
        startChecks()
    }

    private func end(_ holders: Set<PermitHolder>, with error: ActorError) {
        for holder in holders {
            remove(holder)
            connection.end(holder, with: error)
        }
    }

    private var caller: Caller? {
        connection.currentCredentials.flatMap { try? gateway.access.authenticate($0) }
    }

    private func concernsCaller(_ notice: AccessNotice) -> Bool {
        guard let caller else { return true }
        let identities = [caller.subject ?? caller.name, connection.connectionID?.description]
        return notice.concerns(anyOf: identities.compactMap { $0 })
    }

    private func startChecks() {
        while let check = table.startCheck() {
            let reply: @Sendable (ActorError?) -> Void = { [port = connection.port] in
                port.post(.review(.decision(check, refusal: $0)))
            }
            let permit = check.permit
            guard let caller, let authorize = gateway.access.policy.authorizers[permit.actor.kind.name] else {
                reply(Self.undecided)
                continue
            }
            var request = AccessRequest(key: permit.actor.key, operation: permit.operation)
            request.http = permit.http
            authorize(caller, request, reply)
        }
    }

    // MARK: Notices

    private func watch(_ actor: ActorAddress, after position: String?) {
        do {
            let token = try gateway.service.subscribe(to: AccessNotice.event, of: actor, after: position) {
                [port = connection.port] in port.post(.review(.notice($0)))
            }
            watches[actor] = .active(token)
        } catch {
            watchLater(actor)
        }
    }

    /// Subscribes again after a failure, for example because the owner runs a release without notices.
    private func watchLater(_ actor: ActorAddress) {
        stopWatching(actor)
        let timer = connection.inbox.loop.assumeIsolated().scheduleTask(in: .seconds(2)) {
            [weak self] () -> Void in
            self?.watch(actor, after: AccessNotice.position)
        }
        watches[actor] = .retrying(timer)
    }

    private func stopWatching(_ actor: ActorAddress) {
        switch watches.removeValue(forKey: actor) {
        case .active(let token): gateway.service.abandon(token)
        case .retrying(let timer): timer.cancel()
        case nil: break
        }
    }
}
