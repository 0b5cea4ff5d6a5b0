import ApusBase
import ApusProtocol

extension CountsDocument {
    /// Formats the total count, with a table of the groups if there are any.
    package func lines(_ groupings: [ActorGrouping], now: Instant, _ style: Style) -> [String] {
        guard !groups.isEmpty else { return ["\(count)"] }
        let hasExamples = groups.contains { $0.example != nil }
        let hasMessages = groups.contains { $0.messages != nil }
        let titles = groupings.map { "\($0)".trimmingPrefix(ActorFilter.attributePrefix).uppercased() }
        let counts: [(String, TextTable.Alignment)] =
            hasMessages ? [("SENDERS", .right), ("MESSAGES", .right)] : [("COUNT", .right)]
        var table = TextTable(
            titles.map { ($0, .left) } + counts
                + (hasExamples ? [("OLDEST", .right), ("EXAMPLE", .left), ("MESSAGE", .left)] : []))
        for group in groups {
            var cells = groupings.map { grouping in
                let value = group.values["\(grouping)"] ?? .null
                return value == .null ? "-" : value.string ?? "\(value)"
            }
            cells.append("\(group.count)")
            if let messages = group.messages { cells.append("\(messages)") }
            if let oldest = group.oldest {
                cells += [Phrases.duration(now - oldest), group.example ?? "", group.message ?? ""]
            }
            table.add(cells.map { .init(Phrases.truncated(Phrases.oneLine($0), 80)) })
        }
        let rest = more ? "; raise --limit to see the smaller groups" : ""
        return table.lines(style) + [style(.faint, "\(count) in total\(rest)")]
    }
}
