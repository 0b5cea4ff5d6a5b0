import ApusProtocol

/// Formats the rollback states that a node reports in a history.
struct RollbackText {
    /// The number of operations that the summary names for each state.
    private static let namesMax: Int = 5

    /// The paths of the operations in each state, in the order of the history.
    private var operations: [RollbackState: [String]] = [:]
    private var states: [String: RollbackState] = [:]

    init(_ entries: [EntryDocument]) {
        for entry in entries where entry.kind == "rollback" {
            // Nodes of earlier releases report no state, and later releases can add states.
            let state: RollbackState = entry.rollbackState.flatMap(RollbackState.init) ?? .unknown
            let segments: [String] = entry.segments ?? entry.path.split(separator: "/").map(String.init)
            let path: String = segments.dropLast().joined(separator: "/")
            operations[state, default: []].append(path)
            states[path] = state
        }
    }

    /// A label and a list of operations for each state, the most urgent first.
    var summary: [(String, String)] {
        let clauses: [String] = RollbackState.allCases.compactMap { state in
            guard let title = state.title, let paths = operations[state] else { return nil }
            var names: [String] = paths.prefix(Self.namesMax).map { "\"\(Phrases.oneLine($0))\"" }
            if paths.count > Self.namesMax { names.append("and \(paths.count - Self.namesMax) more") }
            return "\(title): \(names.joined(separator: ", "))"
        }
        return clauses.enumerated().map { ($0.offset == 0 ? "effects" : "", $0.element) }
    }

    /// A label and a line for the work that each command removed from the history without rolling it back.
    /// Only the command's record still names that work, in the clauses that `PlanText` has written.
    static func earlierWork(of commands: [CommandDocument]) -> [(String, String)] {
        let clause = /(?s); (these [^:"]*not rolled back[^:"]*: ".*?"(?: and \d+ more)?)(?=; |\z)/
        // A cancellation keeps the history, which has the current states.
        return commands.filter { $0.command != "cancel" }.flatMap { command in
            let reason: Range<String.Index>? = command.outcome.firstRange(of: "; reason: ")
            let plan: Substring = command.outcome[..<(reason?.lowerBound ?? command.outcome.endIndex)]
            let source: String = "the \(command.command) at \(Phrases.time(command.at)) recorded that"
            return plan.matches(of: clause).map { ("earlier", Phrases.oneLine("\(source) \($0.1)")) }
        }
    }

    /// Returns an operation's status, followed by its rollback state if it has one.
    func statusCell(of entry: EntryDocument) -> TextTable.Cell {
        let status: String = entry.displayedStatus
        let usual: Style.Color? = Style.color(ofStatus: status)
        guard let state = states[entry.path], let title = state.title else { return .init(status, usual) }
        let color: Style.Color? =
            switch state {
            case .owed: .red
            case .notRolledBack, .rollingBack, .unknown: .yellow
            case .rolledBack: nil
            case .kept, .notApplicable: usual
            }
        return .init("\(status), \(title)", color)
    }
}
