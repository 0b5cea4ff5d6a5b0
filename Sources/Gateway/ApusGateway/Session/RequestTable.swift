import ApusProtocol

/// The pending requests of one WebSocket connection. Each request is either active (expected to finish soon)
/// or waiting (long-lived, such as a wait for a run).
///
/// Too many active requests pause reading. Waiting requests have a separate limit and never pause reading,
/// because their completion may depend on a later frame from the same client.
struct RequestTable: Sendable {
    struct Entry: Sendable {
        /// The token with which the request can be abandoned, or `nil` until the request has been submitted.
        var token: RequestToken?
        var bytes: Int
    }

    private let limits: SessionLimits
    private var active: [UInt64: Entry] = [:]
    private var waiting: [UInt64: Entry] = [:]
    private var waitingBytes = 0

    init(limits: SessionLimits) { self.limits = limits }

    var count: Int { active.count + waiting.count }
    var activeCount: Int { active.count }
    var tokens: [RequestToken] { active.values.compactMap(\.token) + waiting.values.compactMap(\.token) }

    func token(of id: UInt64) -> RequestToken? { (active[id] ?? waiting[id])?.token }

    func contains(_ id: UInt64) -> Bool { active[id] != nil || waiting[id] != nil }

    /// Adds a request. A wait for a run, or for a message's reply without a timeout, is added as a waiting
    /// request. Returns `false` if such a request exceeds the waiting limit.
    mutating func insert(_ id: UInt64, _ operation: ActorRequest.Operation, bytes: Int) -> Bool {
        let entry = Entry(token: nil, bytes: bytes)
        switch operation {
        case .awaitRun, .request(_, _, nil, _): return addWaiting(id, entry)
        default:
            active[id] = entry
            return true
        }
    }

    mutating func set(_ token: RequestToken, of id: UInt64) {
        active[id]?.token = token
        waiting[id]?.token = token
    }

    mutating func remove(_ id: UInt64) -> Entry? {
        if let entry = active.removeValue(forKey: id) { return entry }
        let entry = waiting.removeValue(forKey: id)
        waitingBytes -= entry?.bytes ?? 0
        return entry
    }

    /// Reclassifies active requests as waiting, oldest first, up to the waiting limit.
    mutating func markAllWaiting() {
        for (id, entry) in active.sorted(by: { $0.key < $1.key }) where addWaiting(id, entry) {
            active[id] = nil
        }
    }

    /// Reclassifies one request as waiting, unless the waiting limit is reached.
    mutating func markWaiting(_ id: UInt64) {
        if let entry = active[id], addWaiting(id, entry) { active[id] = nil }
    }

    private mutating func addWaiting(_ id: UInt64, _ entry: Entry) -> Bool {
        guard waiting.count < limits.waitingMax, waitingBytes + entry.bytes <= limits.waitingBytesMax else {
            return false
        }
        waiting[id] = entry
        waitingBytes += entry.bytes
        return true
    }
}
