import ApusBase
import ApusProtocol

/// Prints the plans of a command for many actors, and their totals.
struct BulkPreview {
    enum Format {
        case text
        /// Only the first actors, and the totals.
        case abridgedText
        /// One object for each actor. The totals go to standard error.
        case json
    }

    /// The number of actors that are listed before a question.
    private static let listedMax: Int = 20

    private let format: Format
    private var plans: [PlanTotals] = []
    /// The options that the command lacks for each actor.
    private(set) var needs: [ActorAddress: Acceptance] = [:]
    private(set) var rejectedCount: Int = 0

    init(_ format: Format) { self.format = format }

    mutating func show(
        _ steering: Steering, for targets: [ActorSelection.Target], _ filter: ActorFilter,
        at node: NodeConnection
    ) async throws {
        var node: NodeConnection = node
        node.waitsForUpgrade = false
        for (index, target) in targets.enumerated() {
            let detail = try await add(
                steering.limited(to: filter, run: target.run), for: target.address, at: node)
            if format == .json {
                Console.print(json: Payload.object(target.address.members + ["detail": detail]).bytes)
            } else if format != .abridgedText || index < Self.listedMax {
                print(Phrases.plan(detail, of: target.address))
            } else if index == Self.listedMax {
                print("and \(targets.count - index) more; pass --preview to list all")
            }
        }
        let heading =
            "\(targets.count) selected: \(plans.count) would change, \(rejectedCount) rejected the preview"
        for line in [heading] + totalLines + needLines { print(line) }
    }

    private func print(_ line: String) {
        switch format {
        case .text, .abridgedText: Console.print(line)
        case .json: Console.printError(line)
        }
    }

    /// Requests the plan of one actor, and returns its description.
    private mutating func add(
        _ steering: Steering, for address: ActorAddress, at node: NodeConnection
    ) async throws
        -> String
    {
        do throws(OperatorFailure) {
            let outcome: SteeringOutcome = try node.decode(from: await node.sendCommand(address, steering))
            if let plan = outcome.plan { plans.append(plan) }
            needs[address] = outcome.plan?.needs
            return outcome.detail
        } catch .refused(let error) where error.is(.actorNotFound) {
            return "skipped: the actor no longer exists"
        } catch {
            guard case .refused = error else { throw error }
            rejectedCount += 1
            return "rejected: \(error)"
        }
    }

    /// Names the work that a confirmation accepts, including that of the actors which were not listed.
    private var needLines: [String] {
        guard !needs.isEmpty else { return [] }
        let all = Acceptance(
            repeats: Set(needs.values.flatMap(\.repeats)).sorted(),
            messages: needs.values.contains(where: \.messages),
            noRollback: needs.values.contains(where: \.noRollback))
        return ["  \(needs.count) need \(Phrases.oneLine(all.flags))"]
    }

    private var totalLines: [String] {
        let rows: KeyValuePairs<String, KeyPath<PlanTotals, Int>> = [
            "operations rolled back first": \.rolledBack, "external effects repeated": \.repeated,
            "operations not rolled back": \.unreversed, "rollbacks owed": \.owed,
            "messages redelivered": \.redelivered, "messages kept as dead letters": \.deadLetters,
            "messages that will not return": \.notRedelivered, "messages deleted": \.deleted,
        ]
        return rows.compactMap { title, count in
            let total: Int = plans.reduce(0) { $0 + $1[keyPath: count] }
            return total > 0 ? "  \(title): \(total)" : nil
        }
    }
}

extension Phrases {
    /// Formats the description of a plan, with one item on each line.
    static func plan(_ detail: String, of address: ActorAddress) -> String {
        let items: [String] = oneLine(detail).split(separator: "; ").map(String.init)
        return "\(address)  " + items.joined(separator: "\n    ")
    }
}
