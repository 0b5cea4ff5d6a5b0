import ApusIdentifiers

/// Picks actors by what their runs are doing out of the pages in which a node lists them, and of each as
/// much as somebody wants to see.
public struct ActorFilter: Hashable, Sendable {
    /// Actors that one page looks at: it takes as long as a page of so many, however few are found.
    public static let lookedAtMax = 500

    /// What a run can be at, as lists and documents of actors tell it.
    public static let statusNames = [
        "pending", "running", "sleeping", "waiting", "retrying", "rollingBack", "paused", "stalled",
        "completed", "failed", "cancelled", "quarantined", "parked",
    ]

    /// A status as people type it; letter case does not matter.
    public static func status(_ text: String) throws(ActorError) -> String {
        let known = statusNames.first { $0.lowercased() == text.lowercased() }
        if let known { return known }
        let names = statusNames.joined(separator: ", ")
        throw .validation("unknown status \"\(text.prefix(40))\"; expected one of: \(names)", field: "status")
    }

    /// The statuses of runs that neither stand still nor have ended.
    public static let going = ["pending", "running", "sleeping", "waiting", "retrying"]

    /// The seconds of an age as people type it: `90s`, `15m`, `1h`, `2d`.
    public static func seconds(ofAge text: String) -> UInt64? {
        let units: [String: UInt64] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]
        guard let unit = units[text.suffix(1).lowercased()], let count = UInt32(text.dropLast()) else {
            return nil
        }
        return UInt64(count) * unit
    }

    /// The members of an actor's document besides its address.
    private static let fieldNames = [
        "createdAt", "awake", "state", "input", "run", "queues", "undelivered",
        "schedules",
    ]

    /// Names of members, with commas between them.
    public static func fields(_ text: String) throws(ActorError) -> [String] {
        let names = text.split(separator: ",").map(String.init)
        for name in names where !(["kind", "key"] + fieldNames).contains(name) {
            let known = fieldNames.joined(separator: ", ")
            throw .validation(
                "unknown field \"\(name.prefix(40))\"; expected one of: \(known)", field: "fields")
        }
        return names
    }

    /// Of `statusNames`; empty: all.
    public var statuses: Set<String>
    /// What is told of each actor besides its address; empty: everything.
    public var fields: Set<String>
    /// Only runs that have been at their status for so long.
    public var olderSeconds: UInt64?

    /// Whether some actors of a page may not fit.
    public var leavesOut: Bool { !statuses.isEmpty || olderSeconds != nil }

    public init(statuses: Set<String> = [], fields: Set<String> = []) {
        (self.statuses, self.fields) = (statuses, fields)
    }

    /// The actors of a page that fit, as a page that says where the next one begins.
    /// - Parameters:
    ///   - limit: how many, at the most.
    ///   - now: microseconds since 1970.
    package func pick(from document: Payload, limit: Int, now: UInt64) throws(ActorError) -> ActorPage {
        // Times are written at one length, so their texts sort as they do.
        let latest = olderSeconds.flatMap { $0 > 0 ? $0 : nil }.map {
            JSONText.text(ofTime: now - min(now / 1_000_000, $0) * 1_000_000) ?? ""
        }
        let shown = ["kind", "key"] + Self.fieldNames.filter(fields.contains)
        let page = try ActorPage.split(document)
        var found = ActorPage()
        found.olderSeconds = olderSeconds
        var rest = page.descriptions[...]
        var last: ListedActor?
        while found.actors.count < limit, let description = rest.popFirst() {
            let actor = try ListedActor(description)
            last = actor
            guard !leavesOut || fits(actor, latest: latest) else { continue }
            found.actors.append((try actor.address, fields.isEmpty ? description : actor.cut(to: shown)))
        }
        found.hasMore = page.hasMore || !rest.isEmpty
        if found.hasMore { found.next = try last?.address }
        return found
    }

    /// - Parameter latest: the time since which its run must have had its status.
    private func fits(_ actor: ListedActor, latest: String?) -> Bool {
        let run = actor.run
        guard statuses.isEmpty || run.status.map(statuses.contains) == true else { return false }
        guard let latest else { return true }
        return run.since.map { $0 <= latest } ?? false
    }
}
