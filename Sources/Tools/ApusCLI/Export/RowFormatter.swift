import ApusActorData
import ApusBase
import ApusProtocol

/// Formats a result whose rows arrive in batches.
struct RowFormatter {
    enum Format {
        case table(Style)
        case csv
        case jsonLines
    }

    /// A table's widths depend on all of its rows, so a long result is printed as several tables.
    private static let tableRowsMax: Int = 1_000

    private let format: Format
    /// The printed names of the columns.
    private var columns: [String]?
    private var tableRows: [[SQLValue]] = []

    init(_ format: Format) { self.format = format }

    /// Adds rows that have the same columns as all earlier rows, and returns the text to print now.
    mutating func add(_ result: DatabaseDocuments.Result) -> String {
        let isFirst: Bool = columns == nil
        let names: [String] = columns ?? Self.distinct(result.columns ?? [])
        columns = names
        let rows: [[SQLValue]] = result.rows ?? []
        switch format {
        case .table:
            tableRows += rows
            return tableRows.count >= Self.tableRowsMax ? finish() : ""
        case .csv:
            let header: [[SQLValue]] = isFirst ? [names.map(SQLValue.text)] : []
            return (header + rows).map(DatabaseText.csvLine).joined()
        case .jsonLines:
            return rows.map { row in
                let pairs: [(String, (any Encodable)?)] = zip(names, row).map {
                    ($0, DatabaseJSON.encode(value: $1).verbatim)
                }
                return Payload.object(JSONMembers(pairs: pairs)).text + "\n"
            }.joined()
        }
    }

    /// Returns the text that `add` has held back.
    mutating func finish() -> String {
        guard case .table(let style) = format, let names = columns, !tableRows.isEmpty else {
            return ""
        }
        let lines: [String] = DatabaseText.table(names, exchange(&tableRows, with: []), style)
        return lines.joined(separator: "\n") + "\n"
    }

    /// Numbers repeated names, because a reader of JSON would keep only one of their values.
    static func distinct(_ names: [String], comparedBy identity: (String) -> String = { $0 }) -> [String] {
        var used: Set<String> = []
        return names.map { name in
            var candidate: String = name
            var number: Int = 1
            while !used.insert(identity(candidate)).inserted {
                number += 1
                candidate = "\(name)_\(number)"
            }
            return candidate
        }
    }
}
