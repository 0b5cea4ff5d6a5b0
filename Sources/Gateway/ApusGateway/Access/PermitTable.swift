import ApusBase
import ApusProtocol

/// A request that a kind's `authorize` has allowed.
struct Permit: Hashable, Sendable {
    let actor: ActorAddress
    let operation: AccessRequest.Operation
    var http: AccessRequest.HTTP?
}

extension Permit {
    /// Returns nil unless `authorize` has allowed the request.
    init?(_ request: ActorRequest, _ verdict: KindDecision) {
        guard case .allowed = verdict, let operation = AccessRequest.Operation(request.operation) else {
            return nil
        }
        self.init(actor: request.target, operation: operation, http: .init(request.operation))
    }

    init?(_ subscription: SubscriptionTable.SubscriptionRequest, _ verdict: KindDecision) {
        guard case .allowed = verdict else { return nil }
        self.init(actor: subscription.actor, operation: .init(event: subscription.event))
    }
}

/// A subscription or a long request of one connection, which relies on a permit.
enum PermitHolder: Hashable, Sendable {
    case subscription(UInt64)
    case request(UInt64)
}

/// Decides which permits of a connection to check again, and withholds their output meanwhile. Performs no
/// I/O.
///
/// Output that follows a suspension is released only by a check that started after that suspension (A232).
struct PermitTable<Output> {
    /// A call of `authorize` that is in progress.
    struct Check: Hashable, Sendable {
        let permit: Permit
        fileprivate let number: UInt64
    }

    private struct Entry {
        var holders: Set<PermitHolder> = []
        var check: Check?
        /// Whether a check must start. One that is in progress may have read outdated permissions.
        var isDue: Bool = false
        /// The withheld output, or nil unless the permit is suspended.
        var withheld: [Output]?
        var withheldBytes: Int = 0
    }

    /// Limits the load that one connection puts on a permission service.
    private static var checksMax: Int { 16 }
    private static var withheldBytesMax: Int { 4 << 20 }

    private var entries: [Permit: Entry] = [:]
    private var permits: [PermitHolder: Permit] = [:]
    private var permitsByActor: [ActorAddress: Set<Permit>] = [:]
    /// The due permits without a check in progress.
    private var ready: Set<Permit> = []
    private var checkCount: Int = 0
    private var lastNumber: UInt64 = 0

    func hasPermits(for actor: ActorAddress) -> Bool { permitsByActor[actor] != nil }
    func holders(of permit: Permit) -> Set<PermitHolder> { entries[permit]?.holders ?? [] }

    mutating func add(_ holder: PermitHolder, with permit: Permit) {
        permits[holder] = permit
        entries[permit, default: Entry()].holders.insert(holder)
        permitsByActor[permit.actor, default: []].insert(permit)
    }

    /// Returns the holder's permit, or nil if it had none.
    mutating func remove(_ holder: PermitHolder) -> Permit? {
        guard let permit = permits.removeValue(forKey: holder) else { return nil }
        entries[permit]?.holders.remove(holder)
        guard holders(of: permit).isEmpty else { return permit }
        entries[permit] = nil
        ready.remove(permit)
        permitsByActor[permit.actor]?.remove(permit)
        if permitsByActor[permit.actor]?.isEmpty == true { permitsByActor[permit.actor] = nil }
        return permit
    }

    /// Requests a check of every permit. Output continues meanwhile.
    mutating func markAllDue() { for permit in Array(entries.keys) { markDue(permit) } }

    /// Requests a check of an actor's permits, and withholds their output until it succeeds.
    mutating func suspend(_ actor: ActorAddress) {
        // The actor closes a connection itself, and its client must receive the reason.
        for permit in permitsByActor[actor] ?? [] where permit.operation != .connect {
            if entries[permit]?.withheld == nil { entries[permit]?.withheld = [] }
            markDue(permit)
        }
    }

    private mutating func markDue(_ permit: Permit) {
        entries[permit]?.isDue = true
        if entries[permit]?.check == nil { ready.insert(permit) }
    }

    /// Returns the holder's permit if it is suspended.
    func suspendedPermit(of holder: PermitHolder) -> Permit? {
        permits[holder].flatMap { entries[$0]?.withheld == nil ? nil : $0 }
    }

    /// Keeps the output of a suspended permit. Returns false if its holders must end for lack of room.
    mutating func withhold(_ output: Output, bytes: Int, of permit: Permit) -> Bool {
        guard let used = entries[permit]?.withheldBytes, used < Self.withheldBytesMax else { return false }
        entries[permit]?.withheld?.append(output)
        entries[permit]?.withheldBytes += 64 + bytes
        return true
    }

    /// Returns the next check to start. The caller must pass it to `allow` or `refuse` once.
    mutating func startCheck() -> Check? {
        guard checkCount < Self.checksMax, let permit = ready.popFirst() else { return nil }
        checkCount += 1
        lastNumber += 1
        let check = Check(permit: permit, number: lastNumber)
        entries[permit]?.check = check
        entries[permit]?.isDue = false
        return check
    }

    /// Returns the output to deliver.
    mutating func allow(_ check: Check) -> [Output] {
        checkCount -= 1
        guard let entry = entries[check.permit], entry.check == check else { return [] }
        guard entry.isDue else {
            entries[check.permit] = Entry(holders: entry.holders)
            return entry.withheld ?? []
        }
        entries[check.permit]?.check = nil
        ready.insert(check.permit)
        return []
    }

    /// Returns the holders, which the caller must end and remove.
    mutating func refuse(_ check: Check) -> Set<PermitHolder> {
        checkCount -= 1
        return entries[check.permit]?.check == check ? holders(of: check.permit) : []
    }
}
