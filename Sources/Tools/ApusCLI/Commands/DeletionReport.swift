import ApusBase
import ApusProtocol

/// Prints a line for each actor, and a summary.
struct DeletionReport {
    /// The maximum number of actors listed in a text preview.
    private static let previewLinesMax = 20

    let isPreview: Bool
    let isJSON: Bool
    private var deletedByStatus: [String: Int] = [:]
    private var count = 0
    private var unreversedCount: Int = 0
    private(set) var deletedTargets: [ActorSelection.Target] = []
    private(set) var rejectedCount = 0
    /// The actors that are kept or have rejected their deletion.
    private(set) var exemptAddresses: Set<ActorAddress> = []

    init(isPreview: Bool, isJSON: Bool) {
        self.isPreview = isPreview
        self.isJSON = isJSON
    }

    mutating func add(_ outcome: ActorDeletion.Outcome, of target: ActorSelection.Target) {
        let address = target.address
        var detail: String
        switch outcome {
        case .deleted(let status, let deletion, let consequences):
            if !consequences.isEmpty { unreversedCount += 1 }
            deletedTargets.append(target)
            deletedByStatus[status, default: 0] += 1
            let preview: [String] = ["would be \(deletion) (\(status))"] + consequences
            detail = isPreview ? preview.joined(separator: "; ") : deletion
        case .kept:
            exemptAddresses.insert(address)
            detail = "skipped: the actor is kept; pass --include-kept to delete it"
        case .changed: detail = "skipped: the actor has changed since it was listed"
        case .rejected(let message):
            rejectedCount += 1
            exemptAddresses.insert(address)
            detail = "rejected: \(message)"
        }
        if let delegator = target.delegator { detail += "; it is a sub-agent of \(delegator)" }
        count += 1
        if isJSON {
            Console.print(json: Payload.object(address.members + ["detail": detail]).bytes)
        } else if !isPreview || count <= Self.previewLinesMax {
            let lines: [String] = detail.split(separator: "\n").map { Phrases.oneLine(String($0)) }
            let result: String = "\(address)  " + lines.joined(separator: "\n    ")
            Console.print(isPreview ? Phrases.plan(detail, of: address) : result)
        }
    }

    func printSummary() {
        var lines: [String] = []
        if isPreview, !isJSON, count > Self.previewLinesMax {
            lines.append("and \(count - Self.previewLinesMax) more; pass --json to list all")
        }
        let total = deletedByStatus.values.reduce(0, +)
        let statuses = deletedByStatus.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }
        var summary = "\(total) \(isPreview ? "would be deleted" : "deleted")"
        if total > 0 { summary += " (\(statuses.joined(separator: ", ")))" }
        lines.append("\(summary), \(count - total - rejectedCount) skipped, \(rejectedCount) rejected")
        if unreversedCount > 0 { lines.append("\(unreversedCount) may leave work that is not rolled back") }
        if isPreview, total > 0 { lines.append("nothing was changed; pass --yes to delete") }
        for line in lines {
            if isJSON {
                Console.printError(line)
            } else {
                Console.print(line)
            }
        }
    }
}
