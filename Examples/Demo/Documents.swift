import ApusBase

/// The members of `GET /actors/KIND/KEY` that the demo checks.
struct ActorDocument: Decodable, Sendable {
    var kind: String
    var key: [String]
    var state: JSONValue?
    var run: RunDocument?

    var name: String { ([kind] + key).joined(separator: "/") }

    /// The number of messages that a loop has not processed yet, or 1 for another run that has not ended.
    var remainingWork: Int {
        if run?.hasEnded == true { return 0 }
        return switch kind {
        case "counter": 0
        case "worker": Plan.jobsOfWorker - (state?["processed"]?.integer ?? 0)
        case "agent": 2 * Plan.promptsOfAgent - (state?["messages"]?.array?.count ?? 0)
        default: 1
        }
    }
}

struct RunDocument: Decodable, Sendable {
    var status: String

    var hasEnded: Bool { ["completed", "failed", "cancelled"].contains(status) }
}

/// The members of `GET /actors/KIND/KEY/history` that the demo checks.
struct HistoryDocument: Decodable, Sendable {
    struct Entry: Decodable, Sendable {
        var path, kind, status: String
        var idempotencyKey: String?
        var value: JSONValue?
    }

    var entries: [Entry]

    var completedSteps: [Entry] { entries.filter { $0.kind == "step" && $0.status == "completed" } }
}

struct ObservedRun: Sendable {
    var actor: ActorDocument
    var history: HistoryDocument
}
