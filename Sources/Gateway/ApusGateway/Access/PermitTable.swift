import ApusBase
import ApusProtocol
import NIOCore

/// Decides which permits of a connection to check again, and withholds their output meanwhile. Performs no
/// I/O.
///
/// Output that follows an actor's notice is released only by a call of `authorize` that started after that
/// notice (A232). A permit can be older than the subscription to the notices, so its output also waits until
/// the actor's owner has reported the time of the latest notice.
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
        /// Whether output waits for a check.
        var isSuspended: Bool = false
        /// The earliest `askedAt` of the holders that wait for the owner's report.
        var unconfirmedSince: NIODeadline?
        var withheld: [Output] = []
        var withheldBytes: Int = 0
    }

    /// Limits the load that one connection puts on a permission service.
    private static var checksMax: Int { 16 }
    private static var withheldBytesMax: Int { 4 << 20 }

    private var entries: [Permit: Entry] = [:]
    private var permits: [PermitHolder: Permit] = [:]
    private var permitsByActor: [ActorAddress: Set<Permit>] = [:]
    /// The time after which no notice has concerned the caller. An actor has none while its notices can be
    /// missed.
    private var quietSince: [ActorAddress: NIODeadline] = [:]
    /// The `connect` requests that have delivered nothing yet.
    private var openingConnections: Set<PermitHolder> = []
    /// The due permits without a check in progress.
    private var ready: Set<Permit> = []
    private var checkCount: Int = 0
    private var lastNumber: UInt64 = 0

    func holders(of permit: Permit) -> Set<PermitHolder> { entries[permit]?.holders ?? [] }

    func receivesNotices(of actor: ActorAddress) -> Bool { quietSince[actor] != nil }
    func needsNotices(of actor: ActorAddress) -> Bool {
        permitsByActor[actor]?.contains(where: needsNotices) ?? false
    }

    /// The actor closes an open connection itself, and its client must receive the reason.
    private func needsNotices(_ permit: Permit) -> Bool {
        guard permit.operation == .connect, let entry = entries[permit] else { return true }
        return !entry.withheld.isEmpty || !entry.holders.isDisjoint(with: openingConnections)
    }

    mutating func add(_ holder: PermitHolder, with issued: IssuedPermit) {
        let permit: Permit = issued.permit
        permits[holder] = permit
        entries[permit, default: Entry()].holders.insert(holder)
        permitsByActor[permit.actor, default: []].insert(permit)
        if permit.operation == .connect { openingConnections.insert(holder) }
        if let quietSince = quietSince[permit.actor] {
            if issued.askedAt <= quietSince { suspend(permit) }
        } else {
            let earlier: NIODeadline = entries[permit]?.unconfirmedSince ?? .distantFuture
            entries[permit]?.unconfirmedSince = min(earlier, issued.askedAt)
        }
    }

    /// Records that a holder has delivered output. Returns its permit if this has opened a connection.
    mutating func recordDelivery(of holder: PermitHolder) -> Permit? {
        openingConnections.remove(holder).flatMap { permits[$0] }
    }

    /// Returns the holder's permit, or nil if it had none.
    mutating func remove(_ holder: PermitHolder) -> Permit? {
        guard let permit = permits.removeValue(forKey: holder) else { return nil }
        openingConnections.remove(holder)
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

    /// Applies the owner's report that an actor has published no notice after `time`, and suspends the
    /// permits that are not newer. Returns the output to deliver.
    mutating func confirm(_ actor: ActorAddress, quietSince time: NIODeadline) -> [Output] {
        quietSince[actor] = time
        var released: [Output] = []
        for permit in permitsByActor[actor] ?? [] {
            if let askedAt = entries[permit]?.unconfirmedSince, askedAt <= time { suspend(permit) }
            entries[permit]?.unconfirmedSince = nil
            released += release(permit)
        }
        return released
    }

    /// Requests a check of an actor's permits after a notice, and withholds their output until it succeeds.
    mutating func suspend(_ actor: ActorAddress, at now: NIODeadline) {
        quietSince[actor] = now
        for permit in permitsByActor[actor] ?? [] where needsNotices(permit) {
            entries[permit]?.unconfirmedSince = nil
            suspend(permit)
        }
    }

    /// Records the end of the subscription to an actor's notices. Output waits for the next subscription.
    mutating func loseNotices(of actor: ActorAddress) { quietSince[actor] = nil }

    private mutating func suspend(_ permit: Permit) {
        entries[permit]?.isSuspended = true
        markDue(permit)
    }

    private mutating func markDue(_ permit: Permit) {
        entries[permit]?.isDue = true
        if entries[permit]?.check == nil { ready.insert(permit) }
    }

    /// Returns the holder's permit if its output must wait.
    ///
    /// A failure that contains no data of the actor does not wait for the owner's report, because the owner
    /// may be unreachable.
    func blockedPermit(of holder: PermitHolder, isFailure: Bool = false) -> Permit? {
        guard let permit = permits[holder], let entry = entries[permit] else { return nil }
        if entry.isSuspended || !entry.withheld.isEmpty { return permit }
        return !isFailure && awaitsReport(permit) ? permit : nil
    }

    private func awaitsReport(_ permit: Permit) -> Bool {
        !receivesNotices(of: permit.actor) && needsNotices(permit)
    }

    /// Removes and returns the withheld output, unless it must wait longer.
    private mutating func release(_ permit: Permit) -> [Output] {
        guard let entry = entries[permit], !entry.isSuspended, !awaitsReport(permit) else { return [] }
        entries[permit]?.withheld = []
        entries[permit]?.withheldBytes = 0
        return entry.withheld
    }

    /// Keeps the output of a blocked permit. Returns false if its holders must end for lack of room.
    mutating func withhold(_ output: Output, bytes: Int, of permit: Permit) -> Bool {
        guard let used = entries[permit]?.withheldBytes, used < Self.withheldBytesMax else { return false }
        entries[permit]?.withheld.append(output)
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
        entries[check.permit]?.check = nil
        if entry.isDue {
            ready.insert(check.permit)
            return []
        }
        entries[check.permit]?.isSuspended = false
        return release(check.permit)
    }

    /// Returns the holders, which the caller must end and remove.
    mutating func refuse(_ check: Check) -> Set<PermitHolder> {
        checkCount -= 1
        return entries[check.permit]?.check == check ? holders(of: check.permit) : []
    }
}
