import ApusActorData
import ApusBase
import ApusProtocol

/// Formats the rows of many actors as one result, whose first columns are each actor's kind and key.
struct RowFormatter {
    enum Format {
        case table(Style)
        case csv
        case jsonLines
    }

    private static let addressColumns: [String] = ["actor_kind", "actor_key"]
    /// A table's widths depend on all of its rows, so a long result is printed as several tables.
    private static let tableRowsMax: Int = 1_000

    private let format: Format
    /// The columns of the first result, as the statement names them and as they are printed.
    private var columns: (selected: [String], printed: [String])?
    private var tableRows: [[SQLValue]] = []
    private(set) var rowCount: Int = 0

    init(_ format: Format) { self.format = format }

    /// Returns why the result does not fit under the earlier rows, or nil if it does.
    func mismatch(of result: DatabaseDocuments.Result) -> String? {
        let found: [String] = result.columns ?? []
        guard let expected = columns?.selected, found != expected else { return nil }
        return """
            its columns are (\(found.joined(separator: ", "))), but those of earlier actors are \
            (\(expected.joined(separator: ", "))); name the columns in the statement
            """
    }

    /// Adds an actor's rows, and returns the text to print now.
    mutating func add(_ result: DatabaseDocuments.Result, of address: ActorAddress) -> String {
        let isFirst: Bool = columns == nil
        let names: [String] = columns?.printed ?? Self.distinct(Self.addressColumns + (result.columns ?? []))
        columns = (selected: result.columns ?? [], printed: names)
        let prefix: [SQLValue] = [.text(address.kind.name), .text(address.key.description)]
        let rows: [[SQLValue]] = (result.rows ?? []).map { prefix + $0 }
        rowCount += rows.count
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
        guard case .table(let style) = format, let names = columns?.printed, !tableRows.isEmpty else {
            return ""
        }
        let lines: [String] = DatabaseText.table(names, exchange(&tableRows, with: []), style)
        return lines.joined(separator: "\n") + "\n"
    }

    /// Numbers repeated names, because a reader of JSON would keep only one of their values.
    private static func distinct(_ names: [String]) -> [String] {
        var used: Set<String> = []
        return names.map { name in
            var candidate: String = name
            var number: Int = 1
            while !used.insert(candidate).inserted {
                number += 1
                candidate = "\(name)_\(number)"
            }
            return candidate
        }
    }
}
