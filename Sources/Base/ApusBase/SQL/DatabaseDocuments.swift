import Foundation

/// The JSON request and response bodies of the actor database API (docs/reference/protocol.md).
package enum DatabaseDocuments {
    /// A request to execute SQL.
    package struct Query: Codable, Sendable {
        package var sql: String
        package var parameters: [SQLValue]?
        /// Whether the statement may write. The default is read-only.
        package var write: Bool?

        package init(sql: String, parameters: [SQLValue]? = nil, write: Bool? = nil) {
            self.sql = sql
            self.parameters = parameters
            self.write = write
        }
    }

    /// The rows that a request returned, and the number of rows that it changed.
    package struct Result: Codable, Sendable {
        package var columns: [String]?
        package var rows: [[SQLValue]]?
        package var changedRows: Int?
        package var lastRowId: Int64?
        /// For a script, the result sets that precede the last one. A new result set starts whenever the
        /// columns change.
        package var earlier: [Result]?

        package init(_ rows: [SQLRow]) {
            columns = rows.first?.columns ?? []
            self.rows = rows.map(\.values)
        }

        package init(_ result: StatementResult) {
            changedRows = result.changedRows
            lastRowId = result.lastRowID
        }

        /// A result without columns, rows or changes.
        package init() {}

        /// Prepares to collect the rows of the next statement. Consecutive statements with the same columns
        /// share one result set.
        package mutating func beginRows(columns: [String]) {
            guard columns != self.columns else { return }
            if rows?.isEmpty == false {
                var finished = Result()
                finished.columns = self.columns
                finished.rows = rows
                if earlier == nil { earlier = [] }
                earlier?.append(finished)
            }
            self.columns = columns
            rows = []
        }
    }

    package struct Description: Codable, Sendable {
        package struct Entry: Codable, Sendable {
            /// `table`, `index`, `view` or `trigger`.
            package var type: String
            package var name: String
            package var sql: String?

            package init(type: String, name: String, sql: String?) {
                self.type = type
                self.name = name
                self.sql = sql
            }
        }
        package var bytes: Int
        /// The number of applied migrations.
        package var migrations: Int
        package var schema: [Entry]

        package init(bytes: Int, migrations: Int, schema: [Entry]) {
            self.bytes = bytes
            self.migrations = migrations
            self.schema = schema
        }
    }

    /// A chunk of a database file that is being exported or imported.
    package struct Chunk: Codable, Sendable {
        /// The byte offset in the file.
        package var offset: Int
        /// The size of the whole file.
        package var size: Int
        /// The database version, which changes with each write. Chunks of different versions must not be
        /// combined.
        package var version: String?
        /// The chunk's contents, which are Base64-encoded in JSON.
        package var bytes: Data

        package init(offset: Int, size: Int, version: String? = nil, bytes: [UInt8]) {
            self.offset = offset
            self.size = size
            self.version = version
            self.bytes = Data(bytes)
        }
    }

    /// A request for the chunk at an offset.
    package struct ChunkRequest: Codable, Sendable {
        package var offset: Int
        /// Whether the node should keep the current version readable while the actor continues to write.
        package var snapshot: Bool?
        /// The version of the chunks that were already read. If the node no longer has that version, it
        /// returns an empty chunk with the current version.
        package var version: String?

        package init(offset: Int, snapshot: Bool? = nil, version: String? = nil) {
            self.offset = offset
            self.snapshot = snapshot
            self.version = version
        }
    }

    /// The number of bytes that an import has received.
    package struct Progress: Codable, Sendable {
        package var received: Int
        package init(received: Int) { self.received = received }
    }

    /// The maximum chunk size.
    package static let chunkBytesMax = 384 << 10
}

/// A blob is encoded as `{"base64": "…"}`. Other values use the corresponding JSON type.
extension SQLValue: Codable {
    private struct Blob: Codable { var base64: Data }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        if container.decodeNil() {
            self = .null
        } else if let value = try? container.decode(Bool.self) {
            self = .integer(value ? 1 : 0)
        } else if let value = try? container.decode(Int64.self) {
            self = .integer(value)
        } else if let value = try? container.decode(Double.self) {
            self = .real(value)
        } else if let value = try? container.decode(String.self) {
            self = .text(value)
        } else {
            self = .blob([UInt8](try container.decode(Blob.self).base64))
        }
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .null: try container.encodeNil()
        case .integer(let value): try container.encode(value)
        // JSON cannot represent infinity, so encode it as a string.
        case .real(let value) where !value.isFinite: try container.encode("\(value)")
        case .real(let value): try container.encode(value)
        case .text(let value): try container.encode(value)
        case .blob(let value): try container.encode(Blob(base64: Data(value)))
        }
    }
}

extension SQLValue {
    /// Converts the text of a JSON number, keeping the distinction between `2` and `2.0` that `JSONDecoder`
    /// loses. Returns nil for an integer outside the 64-bit range and for text that is not a number.
    package init?(jsonNumber bytes: some Collection<UInt8>) {
        let text = String(decoding: bytes, as: UTF8.self)
        if bytes.contains(where: { $0 == UInt8(ascii: ".") || $0 | 0x20 == UInt8(ascii: "e") }) {
            guard let number = Double(text) else { return nil }
            self = .real(number)
        } else {
            guard let number = Int64(text) else { return nil }
            self = .integer(number)
        }
    }

    /// Whether the value is an INTEGER or a REAL.
    package var isNumber: Bool {
        switch self {
        case .integer, .real: true
        case .null, .text, .blob: false
        }
    }
}
