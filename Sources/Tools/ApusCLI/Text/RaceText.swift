import ApusBase
import ApusProtocol

/// Formats the outcome of a race.
enum RaceText {
    /// The branches of `withDeadline` and of `run(until:)`, which record their outcomes as enum cases.
    private static let stoppableWork: Set<[String]> = [["work", "timer"], ["stop", "work"]]

    static func result(of branches: [EntryDocument.Branch]) -> String {
        guard let winner = branches.first(where: { $0.status == "completed" }) else { return "" }
        if stoppableWork.contains(branches.map(\.name)), let ending = ending(ofWork: winner) { return ending }
        return "\(winner.name) \(Phrases.preview(winner.value))"
    }

    private static func ending(ofWork winner: EntryDocument.Branch) -> String? {
        if let finished = winner.value?["finished"] { return "finished \(Phrases.preview(finished["_0"]))" }
        if let stopped = winner.value?["stopped"] {
            return winner.name == "timer" ? "deadline passed" : "stopped \(Phrases.preview(stopped["_0"]))"
        }
        let failure: JSONValue? = winner.value?["failed"] ?? winner.value?["rejected"]
        guard let message = failure?["_0"]?["message"]?.string else { return nil }
        return "failed: \(Phrases.truncated(Phrases.oneLine(message), 160))"
    }
}
