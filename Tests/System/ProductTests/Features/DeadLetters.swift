import Apus
import ApusCLI
import NIOHTTP1

/// Tests listing, cancelling and redelivering messages as an operator. It uses the queues `letters` and
/// `retried`, which no run consumes.
struct DeadLetters: Feature {
    enum Operation: Codable {
        case add(Int)
        case cancelOldest
        case redeliverOldest
    }

    /// The expected message bodies by queue name, oldest first. Nil (unknown) after an actor restore, which
    /// merges old and new messages.
    private var queues: [String: [Int]]? = ["letters": [], "retried": []]
    private var till = TillModel()
    private var depot = ParcelDepotModel()

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([.add(id), .add(id), .cancelOldest, .redeliverOldest])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        try await depot.advance(beside: actor)
        if case .add(let id) = operation {
            if try await actor.enqueue("letters", String(id)) { queues?["letters"]?.append(id) }
            try await till.send(id, beside: actor)
            return
        }
        guard actor.exists, let oldest = try await messages(in: "letters", actor).first else { return }
        let redelivers = if case .redeliverOldest = operation { true } else { false }
        let response = try await actor.sendCommand(
            redelivers ? "redeliver" : "cancel-message", #"{"queue":"letters","message":\#(oldest.id)}"#)
        try verify(
            response.didChange || redelivers && response.errorCode == "run_ended",
            "a listed message can be cancelled or redelivered", "\(response)")
        guard response.didChange else { return }
        queues?["letters"]?.removeAll { $0 == oldest.body }
        if redelivers { queues?["retried"]?.append(oldest.body) }
    }

    func check(_ actor: TestActor) async throws {
        try await till.check(beside: actor)
        try await depot.check(beside: actor)
        guard actor.exists, let queues, queues.values.contains(where: { !$0.isEmpty }) else { return }
        let page = try await actor.world.get("/actors?kind=subject&attention=deadLetters&fields=key")
        let isFound = page.body["actors"]?.array?.contains {
            $0["key"]?.array?.first?.string == actor.key
        }
        // A cancellation or a failure also keeps the messages that the run was handling.
        let counts = actor.description?["queues"]
        let isKept = ["jobs", "signals", "texts", "approvals", "stops", "questions"].contains {
            counts?["\($0):failed"]?.integer ?? 0 > 0
        }
        try verify(
            isFound == (queues["letters"] != [] || isKept), "a search finds dead letters",
            "\(actor.key): \(page)")
        for (name, expected) in queues {
            let found = try await messages(in: name, actor).map(\.body)
            try verify(
                found == expected, "a queue lists its acknowledged messages once",
                "\(actor.key) has \(found) in \(name), expected \(expected)")
        }
    }

    private func messages(in queue: String, _ actor: TestActor) async throws -> [(id: Int, body: Int)] {
        let response = try await actor.world.get("\(actor.path)/queues/\(queue)")
        try verify(response.isSuccess, "a queue can be listed", "\(response)")
        return (response.body["messages"]?.array ?? []).map {
            ($0["id"]?.integer ?? 0, $0["body"]?.integer ?? 0)
        }
    }

    mutating func handle(_ event: ActorEvent, _ actor: TestActor) {
        if event == .destroyed { queues = Self().queues }
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        queues = scope == .actor ? nil : backup.queues
        if scope == .deployment {
            till = backup.till
            depot = backup.depot
        }
    }
}
