import Apus
import ApusCLI

/// Checks after every script line that search results match each actor's current status and attributes.
struct Searches: Feature {
    enum Operation: Codable { case tag(Int) }

    /// Whether the actor has been tagged. `check` is skipped until then, because the format version may be
    /// too old for search.
    private var isChecked = false

    static func randomOperation(_ dice: inout Dice) -> Operation { .tag(dice.nextID()) }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        if try await actor.call(Self.self, operation) { isChecked = true }
    }

    func handle(_ event: ActorEvent, _ actor: TestActor) {}

    func check(_ actor: TestActor) async throws {
        guard isChecked else { return }
        var query = "/actors?fields=key&kind=subject&prefix=\(actor.key)&key=\(actor.key)/%25"
        if let status = actor.status { query += "&status=\(status)" }
        // Skip the attribute filter for a parked actor, because a restored actor has no search attributes
        // until it is released.
        if actor.exists, !actor.isParked {
            let tags = actor.list(Self.name)
            query += "&attr.tagCount=\(tags.count)&attr.tags=\(tags.last.map(String.init) ?? "")"
        }
        var page = try await actor.world.get(query)
        // Poll while actors are unindexed, because a released actor is indexed in the background.
        for _ in 0..<300 where page.body["actors"]?.array?.isEmpty == true && page.body["unindexed"] != nil {
            guard actor.exists, page.body["unindexed"]?.integer != 0 else { break }
            try await Task.sleep(for: .milliseconds(100))
            page = try await actor.world.get(query)
        }
        try verify(
            page.body["actors"]?.array?.count == (actor.exists ? 1 : 0), "a search finds an actor as it is",
            "\(query): \(page); \(actor.runSummary)")
        try await checkCounts(actor)
    }

    private func checkCounts(_ actor: TestActor) async throws {
        // List the actors, because some features create actors that the test does not track. Skip the check
        // if there are 20 or more.
        let listed = try await actor.world.get("/actors?fields=key&kind=subject&limit=20").body["actors"]
        let keys = (listed?.array ?? []).compactMap { $0["key"]?.array?.first?.string }
        guard keys.count < 20 else { return }
        let others = keys.filter { !ActorKeys.all.contains($0) }
        try await actor.world.refreshDescriptions(of: others)
        let counts = try await actor.world.get("/actors/count?kind=subject&group=status")
        let counted = counts.body["groups"]?.array?.flatMap {
            repeatElement($0["values"]?["status"]?.string ?? "", count: $0["count"]?.integer ?? 0)
        }
        let statuses = (ActorKeys.all + others).compactMap { actor.world.actor($0).status }
        try verify(
            counted?.sorted() == statuses.sorted(), "counts by status are exact",
            "\(counts), expected \(statuses)")
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        if case .tag(let id) = operation { turn.append(id, to: name) }
    }
}
