import ApusBase
import ApusProtocol
import Foundation

/// Formats database schemas and query results.
package enum DatabaseText {
    package static func describe(_ database: DatabaseDocuments.Description) -> [String] {
        let migrations = "\(database.migrations) migration\(database.migrations == 1 ? "" : "s")"
        let size = "\(Phrases.bytes(UInt64(clamping: database.bytes))), \(migrations)"
        return [size] + database.schema.map { ($0.sql ?? "-- \($0.type) \($0.name)") + ";" }
    }

    /// Parses the numbers in a result again from its JSON text, because `JSONDecoder` reads `2.0` as an
    /// integer.
    package static func restoringReals(
        in result: DatabaseDocuments.Result, from json: [UInt8]
    ) -> DatabaseDocuments.Result {
        func elements(_ place: Range<Int>?) -> [Range<Int>] {
            place.flatMap { try? JSONScanner.elements(json.span, in: $0) } ?? []
        }
        guard let members = try? JSONSlice.members(of: json.span) else { return result }
        var exact = result
        exact.rows = result.rows.map { rows in
            zip(rows, elements(members["rows"]?.range)).map { row, place in
                zip(row, elements(place)).map { $0.isNumber ? SQLValue(jsonNumber: json[$1]) ?? $0 : $0 }
            }
        }
        exact.earlier = result.earlier.map { earlier in
            zip(earlier, elements(members["earlier"]?.range)).map {
                restoringReals(in: $0, from: Array(json[$1]))
            }
        }
        return exact
    }

    package static func table(_ result: DatabaseDocuments.Result, _ style: Style) -> [String] {
        var lines = (result.earlier ?? []).flatMap { table($0, style) + [""] }
        if let columns = result.columns, !columns.isEmpty {
            lines += table(columns, result.rows ?? [], style)
        }
        if let changed = result.changedRows {
            return lines + ["\(changed) row\(changed == 1 ? "" : "s") changed"]
        }
        return result.rows?.isEmpty == false ? lines : lines + ["no rows"]
    }

    static func table(_ columns: [String], _ rows: [[SQLValue]], _ style: Style) -> [String] {
        let isNumber = columns.indices.map { column in
            rows.allSatisfy { row in
                switch row[column] {
                case .integer, .real, .null: true
                case .text, .blob: false
                }
            }
        }
        var table = TextTable(
            zip(columns, isNumber).map { (title: escapingControlCharacters($0), side: $1 ? .right : .left) })
        for row in rows {
            table.add(
                row.map {
                    TextTable.Cell(escapingControlCharacters(text(of: $0)), $0 == .null ? .faint : nil)
                })
        }
        return table.lines(style)
    }

    private static func text(of value: SQLValue) -> String {
        switch value {
        case .null: "NULL"
        case .integer(let value): String(value)
        case .real(let value): String(value)
        case .text(let value): value
        case .blob(let value): "x'" + value.hex + "'"
        }
    }

    /// Escapes control characters, so that stored text cannot break the table or move the cursor.
    private static func escapingControlCharacters(_ text: String) -> String {
        var result = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\n": result += "\\n"
            case "\t": result += "\\t"
            case _ where scalar.value < 0x20 || 0x7F...0x9F ~= scalar.value:
                result += "\\u{" + String(scalar.value, radix: 16) + "}"
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    /// Formats the result as RFC 4180 CSV. NULL becomes an empty cell. Text that a spreadsheet would run as a
    /// formula is prefixed with an apostrophe.
    package static func csv(_ result: DatabaseDocuments.Result) -> String {
        let header: [SQLValue] = (result.columns ?? []).map(SQLValue.text)
        let earlier = (result.earlier ?? []).map { csv($0) + "\r\n" }
        return (earlier + ([header] + (result.rows ?? [])).map(csvLine)).joined()
    }

    static func csvLine(_ row: [SQLValue]) -> String {
        let fields: [String] = row.map { value in
            switch value {
            case .null: ""
            case .text(let text): csvField(text)
            case .integer, .real, .blob: text(of: value)
            }
        }
        return fields.joined(separator: ",") + "\r\n"
    }

    private static func isNegativeNumber(_ text: String) -> Bool {
        // `Double` alone would also accept "-inf" and hexadecimal numbers.
        let hasOnlyNumerals: Bool = text.utf8.allSatisfy { "0123456789.eE+-".utf8.contains($0) }
        return text.hasPrefix("-") && hasOnlyNumerals && Double(text) != nil
    }

    private static func csvField(_ text: String) -> String {
        let signs = "=+-@\t\r＝＋－＠".unicodeScalars
        let isFormula = text.unicodeScalars.first.map { signs.contains($0) } ?? false
        // A `Decimal` is stored as text, and a spreadsheet must still add a negative one.
        let safe = isFormula && !isNegativeNumber(text) ? "'" + text : text
        let isPlain = !safe.isEmpty && !safe.unicodeScalars.contains { ",\"\r\n".unicodeScalars.contains($0) }
        return isPlain ? safe : "\"" + safe.doubling("\"") + "\""
    }
}
