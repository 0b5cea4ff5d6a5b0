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
    /// Call this before you submit the holder's request, so that the actor's notices precede its output, also
    /// when both subscriptions move to a new owner.
    func add(_ holder: PermitHolder, with permit: IssuedPermit) {
        if review == nil { review = AccessReview(of: self) }
        review?.add(holder, with: permit)
    }
}

/// Calls `authorize` again for everything that one connection has open: after a token renewal, and after an
/// actor has disconnected the user (A232). Used on the connection's event loop.
final class AccessReview {
    enum Input: Sendable {
        case notice(EventDelivery, watch: UInt64)
        case decision(PermitTable<Delivery>.Check, refusal: ActorError?)
    }

    /// The subscription to the notices of one actor.
    private enum Watch {
        /// The number identifies the deliveries of this subscription.
        case active(RequestToken, number: UInt64)
        case retrying(Scheduled<Void>)
    }

    private static let quietMicrosMax: UInt64 = 3_600_000_000

    private unowned let connection: any ReviewedConnection
    private var table: PermitTable<Delivery> = PermitTable()
    private var watches: [ActorAddress: Watch] = [:]
    private var watchCount: UInt64 = 0
    private var gateway: GatewayContext { connection.gateway }

    init(of connection: any ReviewedConnection) { self.connection = connection }

    func add(_ holder: PermitHolder, with issued: IssuedPermit) {
        table.add(holder, with: issued)
        if watches[issued.permit.actor] == nil { watch(issued.permit.actor, after: nil) }
        startChecks()
    }

    func remove(_ holder: PermitHolder) {
        if let permit = table.remove(holder) { stopWatchingIfUnused(permit.actor) }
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
            let bytes: Int = event.payload.bytes.count
            return withhold(delivery, bytes: bytes, for: .subscription(id), isFailure: event.ending != nil)
        case .part(let id, let part):
            if withhold(delivery, bytes: part.cost, for: .request(id)) { return true }
            if let permit = table.recordDelivery(of: .request(id)) { stopWatchingIfUnused(permit.actor) }
            return false
        case .reply(let id, .failure(let error)) where !error.is(.runFailed):
            return withhold(delivery, bytes: 0, for: .request(id), isFailure: true)
        case .reply(let id, _): return withhold(delivery, bytes: 0, for: .request(id))
        default: return false
        }
    }

    private func withhold(
        _ delivery: Delivery, bytes: Int, for holder: PermitHolder, isFailure: Bool = false
    ) -> Bool {
        guard let permit = table.blockedPermit(of: holder, isFailure: isFailure) else { return false }
        let isKept = table.withhold(delivery, bytes: bytes, of: permit)
        if !isKept { end(table.holders(of: permit), with: permit.undecidedError) }
        return true
    }

    private func deliver(_ released: [Delivery]) { for delivery in released { connection.receive(delivery) } }

    private func receive(_ input: Input) {
        switch input {
        case .notice(let event, let number):
            guard case .active(_, number)? = watches[event.actor] else { return }
            if let error = event.ending {
                watchLater(event.actor, after: error)
            } else {
                apply(AccessNotice(event.payload), of: event.actor)
            }
        case .decision(let check, nil): deliver(table.allow(check))
        case .decision(let check, let refusal?):
            let isUndecided: Bool = refusal.isUndecided || refusal.isTransient
            end(table.refuse(check), with: isUndecided ? check.permit.undecidedError : refusal)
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
                reply(permit.undecidedError)
                continue
            }
            var request = AccessRequest(key: permit.actor.key, operation: permit.operation)
            request.http = permit.http
            authorize(caller, request, reply)
        }
    }

    // MARK: Notices

    private func apply(_ notice: AccessNotice, of actor: ActorAddress) {
        if case .quiet(let micros) = notice {
            // The owner's clock may run slightly faster. The report's transit time adds to the margin.
            let certainMicros: UInt64 = min(micros, Self.quietMicrosMax) / 100 * 99
            deliver(table.confirm(actor, quietSince: .now() - .microseconds(Int64(certainMicros))))
        } else if !table.receivesNotices(of: actor) || concernsCaller(notice) {
            // Any other first notice leaves it open whether an earlier one was missed.
            table.suspend(actor, at: .now())
        }
    }

    private func watch(_ actor: ActorAddress, after position: String?) {
        watchCount += 1
        do {
            let token = try gateway.service.subscribe(to: AccessNotice.event, of: actor, after: position) {
                [port = connection.port, watchCount] in port.post(.review(.notice($0, watch: watchCount)))
            }
            watches[actor] = .active(token, number: watchCount)
        } catch {
            watchLater(actor, after: error)
        }
    }

    /// Subscribes again after a failure. Output waits meanwhile, unless the owner's release has no notices.
    private func watchLater(_ actor: ActorAddress, after error: ActorError) {
        stopWatching(actor)
        let timer = connection.inbox.loop.assumeIsolated().scheduleTask(in: .seconds(2)) {
            [weak self] () -> Void in
            self?.watch(actor, after: AccessNotice.position)
        }
        watches[actor] = .retrying(timer)
        if error.is(.eventUnknown) { deliver(table.confirm(actor, quietSince: .distantPast)) }
    }

    private func stopWatchingIfUnused(_ actor: ActorAddress) {
        if !table.needsNotices(of: actor) { stopWatching(actor) }
    }

    private func stopWatching(_ actor: ActorAddress) {
        table.loseNotices(of: actor)
        switch watches.removeValue(forKey: actor) {
        case .active(let token, _): gateway.service.abandon(token)
        case .retrying(let timer): timer.cancel()
        case nil: break
        }
    }
}
