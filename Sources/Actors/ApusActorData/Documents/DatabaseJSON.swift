import ApusBase
import ApusProtocol
import Foundation

/// Reads and writes the JSON of database requests. SQL numbers bypass Foundation, which unlike SQLite does
/// not distinguish `2` from `2.0`.
package enum DatabaseJSON {
    package static func decode<Document: Decodable>(_ payload: Payload) throws(ActorError) -> Document {
        do {
            return try JSONDecoder().decode(Document.self, from: Data(payload.bytes))
        } catch {
            throw .validation("invalid request body: \(SQLValue.errorMessage(error))", field: "body")
        }
    }

    package static func query(_ payload: Payload) throws(ActorError) -> DatabaseDocuments.Query {
        var query: DatabaseDocuments.Query = try decode(payload)
        guard let parameters = query.parameters, !parameters.isEmpty else { return query }
        guard let values = payload["parameters"]?.elements, values.count == parameters.count
        else { throw .validation("invalid request body: a member appears twice", field: "body") }
        for (index, value) in values.enumerated() where parameters[index].isNumber && value.boolean == nil {
            guard let number = SQLValue(jsonNumber: value.bytes) else {
                throw .validation(
                    "parameter \(index + 1) does not fit in a 64-bit integer; send it as a string",
                    field: "parameters")
            }
            query.parameters?[index] = number
        }
        return query
    }

    package static func encode(_ document: some Encodable) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return [UInt8](try encoder.encode(document))
    }

    /// Encodes raw pages, and marks that they can contain deleted rows.
    package static func encode(chunk: DatabaseDocuments.Chunk) throws -> [UInt8] {
        Payload(try encode(chunk)).adding(["unscrubbed": true]).bytes
    }

    package static func encode(result: DatabaseDocuments.Result) -> [UInt8] {
        Payload.object([
            "changedRows": result.changedRows, "columns": result.columns,
            "earlier": result.earlier?.map { Payload(encode(result: $0)).verbatim },
            "lastRowId": result.lastRowId, "rows": result.rows?.map { $0.map { encode(value: $0).verbatim } },
        ]).bytes
    }

    package static func encode(value: SQLValue) -> Payload {
        switch value {
        case .real(let number) where number.isFinite: Payload(String(number))
        case .blob(let bytes): .object(["base64": Data(bytes).base64EncodedString()])
        default: Payload(encoding: value)
        }
    }
}
