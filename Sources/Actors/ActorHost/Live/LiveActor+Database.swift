import ActorDatabase
import Apus
import ClientProtocol
import Foundation
import Logging

/// What people do with an actor's database from outside, each in a turn of its own that enters none of the
/// actor's code.
extension LiveActor {
    func use(_ use: DatabaseRequest, _ request: ShardRequest) {
        change(request, .hook("a database request")) {
            let (answer, isChange) = try answer(use)
            guard answer.count <= RecordedValue.bytesMax else {
                throw ActorError.tooLarge("the result", limit: RecordedValue.bytesMax)
            }
            return (.output(Payload(answer)), isChange ? TurnEffects() : nil)
        }
    }

    /// - Returns: JSON, and whether the turn is to be kept.
    private func answer(_ use: DatabaseRequest) throws -> (json: [UInt8], isChange: Bool) {
        switch use.command {
        case .describe: return (try Self.encode(try database.describe()), false)
        case .read:
            let place: DatabaseDocuments.Place = try Self.decode(use.document)
            return (try Self.encode(try database.piece(at: place.offset)), false)
        case .replace:
            let piece: DatabaseDocuments.Piece = try Self.decode(use.document)
            let isWhole = try database.take(piece, migrations: kind.migrations)
            let progress = DatabaseDocuments.Progress(received: piece.offset + piece.bytes.count)
            return (try Self.encode(progress), isWhole)
        case .query:
            let query: DatabaseDocuments.Query = try Self.decode(use.document)
            let sql = SQL(text: query.sql, parameters: query.parameters ?? [])
            guard query.write ?? false else {
                let rows = try database.rows(sql, .read, in: database.turn)
                return (try Self.encode(DatabaseDocuments.Result(rows)), false)
            }
            shard.logger.notice("an external request is modifying the database of \(address)")
            let result = try database.execute(sql, .write, in: database.turn)
            return (try Self.encode(DatabaseDocuments.Result(result)), true)
        }
    }

    private static func encode(_ document: some Encodable) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return [UInt8](try encoder.encode(document))
    }

    private static func decode<Document: Decodable>(_ payload: Payload) throws(ActorError) -> Document {
        do { return try JSONDecoder().decode(Document.self, from: Data(payload.bytes)) } catch {
            throw .validation("invalid request body: \(SQLValue.explain(error))", field: "body")
        }
    }
}

extension LiveDatabase {
    func describe() throws(DatabaseError) -> DatabaseDocuments.Description {
        let schema = try rows(
            """
            SELECT type, name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite\\_%' ESCAPE '\\'
            ORDER BY type <> 'table', name
            """, .read, in: turn)
        let version = try rows("PRAGMA user_version", .read, in: turn)
        return DatabaseDocuments.Description(
            bytes: try byteCount(), migrations: version.first?.integer ?? 0,
            schema: schema.map { .init(type: $0.text(0) ?? "", name: $0.text(1) ?? "", sql: $0.text(2)) })
    }
}

extension SQLRow {
    fileprivate var integer: Int? { if case .integer(let value) = values.first { Int(value) } else { nil } }
    fileprivate func text(_ column: Int) -> String? {
        if case .text(let value) = values[column] { value } else { nil }
    }
}
