import ApusBase
import ApusProtocol
import ApusStorage
import Foundation

/// Reads SQL scripts encoded in UTF-8, or in UTF-16 with a byte-order mark.
enum SQLScriptText {
    /// Decodes a script. `source` names it in error messages.
    static func text(of bytes: [UInt8], from source: String) throws(OperatorFailure) -> String {
        guard let text = UserText.decode(bytes) else {
            let lines = bytes.split(separator: 0x0A, omittingEmptySubsequences: false)
            let line: Int = lines.firstIndex { UserText.decode(Array($0)) == nil } ?? 0
            throw invalidUTF8Error(source, line: line + 1)
        }
        let utf8: String.UTF8View = text.utf8
        // Reject CR line endings. A `--` comment ends only at LF, so it would hide the rest of the script.
        if !utf8.contains(0x0A), utf8.dropLast().contains(0x0D),
            zip(utf8, utf8.dropFirst()).contains(where: { $0 == (0x2D, 0x2D) })
        {
            throw .ended("\(source) has CR line endings; convert them to LF or CRLF")
        }
        return text
    }

    /// Runs a script of any size on a local database, one statement at a time.
    static func run(file path: String, on connection: Connection) throws(OperatorFailure) {
        guard var data = try? Data(contentsOf: URL(filePath: path), options: .mappedIfSafe) else {
            throw .ended("cannot read \(path)")
        }
        // Convert only a file with a byte-order mark, so that a large script in UTF-8 stays mapped.
        let hasMark: Bool = UserText.hasUTF16Mark(data) || data.starts(with: "\u{FEFF}".utf8)
        if hasMark, let text = UserText.decode([UInt8](data)) { data = Data(text.utf8) }
        var statement = ""
        var start = data.startIndex
        var line = 0
        var firstLine = 1
        while start < data.endIndex {
            let end = data[start...].firstIndex(of: 0x0A).map { $0 + 1 } ?? data.endIndex
            line += 1
            guard let text = String(validating: data[start..<end], as: UTF8.self), !text.utf8.contains(0)
            else {
                throw invalidUTF8Error("\(path) is not an SQLite database, and", line: line)
            }
            statement += text
            start = end
            let mayEnd = text.utf8.contains(UInt8(ascii: ";"))
            let isComplete = mayEnd && Connection.isComplete(statement)
            guard isComplete || end == data.endIndex else { continue }
            do {
                try connection.execute(statement)
            } catch {
                throw .ended(
                    "\(path) is neither an SQLite database nor a valid SQL script: line \(firstLine): "
                        + error.message)
            }
            statement = ""
            firstLine = line + 1
        }
    }

    static func invalidUTF8Error(_ source: String, line: Int) -> OperatorFailure {
        .ended(
            """
            \(source) has text that is not valid UTF-8 in line \(line); convert it first, for example with \
            `iconv -f WINDOWS-1252 -t UTF-8`
            """)
    }
}
