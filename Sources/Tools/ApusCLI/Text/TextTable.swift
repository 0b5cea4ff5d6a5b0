/// A text table whose columns fit their widest cell. On a narrow terminal, columns are truncated from the
/// right. The first column is never truncated, because users copy it into other commands.
package struct TextTable: Sendable {
    package enum Alignment: Sendable { case left, right }

    package struct Cell: Sendable {
        package var text: String
        package var color: Style.Color?
        package init(_ text: String, _ colour: Style.Color? = nil) {
            self.text = text
            self.color = colour
        }
    }

    private enum Row {
        case cells([Cell])
        case note(String, Style.Color?)
    }

    private let columns: [(title: String, side: Alignment)]
    private var rows: [Row] = []
    private let gap = "  "

    package init(_ columns: [(title: String, side: Alignment)]) { self.columns = columns }

    /// Creates a table whose columns are left-aligned, unless `right` contains their title.
    init(_ titles: String..., right: Set<String> = []) {
        columns = titles.map { ($0, right.contains($0) ? .right : .left) }
    }

    package var isEmpty: Bool { rows.isEmpty }

    package mutating func add(_ cells: [Cell]) { rows.append(.cells(cells)) }
    package mutating func add(_ texts: [String]) { rows.append(.cells(texts.map { Cell($0) })) }
    /// Adds a line that spans all columns.
    package mutating func addNote(_ text: String, _ colour: Style.Color? = nil) {
        rows.append(.note(text, colour))
    }

    package func lines(_ style: Style, indent: String = "") -> [String] {
        var widths = columns.map(\.title.count)
        for case .cells(let cells) in rows {
            for (index, cell) in cells.enumerated() where index < widths.count {
                widths[index] = max(widths[index], cell.text.count)
            }
        }
        narrow(&widths, to: style.columns.map { $0 - indent.count })
        let title = columns.map { Cell($0.title, .faint) }
        return [indent + line(title, widths, style)]
            + rows.map { row in
                switch row {
                case .cells(let cells): indent + line(cells, widths, style)
                case .note(let text, let colour): indent + (colour.map { style($0, text) } ?? text)
                }
            }
    }

    private func narrow(_ widths: inout [Int], to limit: Int?) {
        guard let limit else { return }
        var excess = widths.reduce(0, +) + gap.count * (widths.count - 1) - limit
        for index in widths.indices.dropFirst().reversed() where excess > 0 {
            let cut = min(excess, max(0, widths[index] - max(columns[index].title.count, 4)))
            widths[index] -= cut
            excess -= cut
        }
    }

    private func line(_ cells: [Cell], _ widths: [Int], _ style: Style) -> String {
        let last = cells.lastIndex { !$0.text.isEmpty } ?? 0
        var line = ""
        for (index, cell) in cells.enumerated() where index <= last && index < widths.count {
            let fitting = index == 0 ? cell.text : Phrases.truncated(cell.text, widths[index])
            let blanks = String(repeating: " ", count: widths[index] - fitting.count)
            let text = cell.color.map { style($0, fitting) } ?? fitting
            if index > 0 { line += gap }
            switch columns[index].side {
            case .left: line += index == last ? text : text + blanks
            case .right: line += blanks + text
            }
        }
        return line
    }
}
