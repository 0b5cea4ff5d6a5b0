import ActorDatabase
import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import WorkflowCore

/// Database requests from operators. Each runs in its own turn, which enters none of the actor's code.
extension LiveActor {
    private struct DatabaseResponse {
        var json: [UInt8]
        var isChange = false
        var staged: StagedChange?
    }

    func use(_ use: DatabaseRequest, _ request: ShardRequest) {
        do {
            // Activation recovers the database only if the actor's code is going to run.
            if isParked, try pages.stagingMarker() != nil { return recoverDatabase(before: request) }
            let threshold = stagingThreshold
            let (response, turn) = try performDatabaseTurn(.hook("a database request")) {
                let response = try respond(to: use, stagingOver: threshold)
                guard response.json.count <= RecordedValue.bytesMax else {
                    throw ActorError.tooLarge("the result", limit: RecordedValue.bytesMax)
                }
                return (response, response.isChange ? TurnEffects() : nil)
            }
            let reply = ActorReply.output(Payload(response.json))
            guard response.isChange else { return shard.answerRead(request, with: .success(reply)) }
            guard let staged = response.staged else { return record(turn, replying: reply, to: request) }
            let driver = StagingDriver(for: self) { [self] failure in if failure != nil { comeAgain() } }
            driver.write(staged) { [self] result in
                switch result {
                case .success(let operations):
                    record(RecordableTurn(operations: operations), replying: reply, to: request)
                case .failure(let error): reject(request, error)
                }
            }
        } catch { reject(request, error) }
    }

    /// Runs a turn that contains only SQL. SQL has its own time limits, so the turn never parks the actor.
    func performDatabaseTurn<Value>(
        _ place: TurnPlace, _ body: () throws -> (Value, TurnEffects?)
    ) throws -> (value: Value, turn: RecordableTurn) {
        database.hasOwnTimeLimit = true
        defer { database.hasOwnTimeLimit = false }
        return try performTurn(place, body)
    }

    /// The size above which a migration, import or script spans several records; nil if it cannot.
    var stagingThreshold: Int? {
        guard shard.store.formatVersion >= .v3, shard.settings.rehearsal == nil else { return nil }
        return 8 * shard.settings.stagedPagesPerRecord * PageDelta.pageBytes
    }

    private func record(_ turn: RecordableTurn, replying reply: ActorReply, to request: ShardRequest) {
        let memory = remember(request.request, .reply(ReplyRecord.encode(reply)))
        record(turn, also: memory) { request.reply(.success(reply)) }
    }

    private func reject(_ request: ShardRequest, _ error: any Error) {
        let shown = (error as? DatabaseError).map {
            ActorError($0.reason.rawValue, $0.description, group: "database")
        }
        shard.answerRead(request, with: .failure(shown ?? publicError(error, of: "a database request")))
    }

    private func recoverDatabase(before request: ShardRequest) {
        StagingDriver(for: self) { [self] failure in
            if let failure { reject(request, failure) } else { shard.revive([request], of: address) }
        }.recover()
    }

    private func respond(to use: DatabaseRequest, stagingOver threshold: Int?) throws -> DatabaseResponse {
        switch use.command {
        case .describe: return DatabaseResponse(json: try DatabaseJSON.encode(try database.describe()))
        case .read:
            let piece = try database.piece(at: try DatabaseJSON.decode(use.document))
            return DatabaseResponse(json: try DatabaseJSON.encode(piece))
        case .replace: return try receive(try DatabaseJSON.decode(use.document), stagingOver: threshold)
        case .query:
            let query = try DatabaseJSON.query(use.document)
            let sql = SQL(text: query.sql, parameters: query.parameters ?? [])
            guard query.write ?? false else {
                var result = try database.readIsolated(sql)
                if result.columns == nil { result = DatabaseDocuments.Result([]) }
                return DatabaseResponse(json: DatabaseJSON.encode(result: result))
            }
            shard.logger.notice("an external request is modifying the database of \(address)")
            let (result, staged) = try database.bulk(.script, stagingOver: threshold) {
                (database) throws(DatabaseError) in try database.runScript(sql)
            }
            return DatabaseResponse(json: DatabaseJSON.encode(result: result), isChange: true, staged: staged)
        }
    }

    private func receive(
        _ piece: DatabaseDocuments.Piece, stagingOver threshold: Int?
    ) throws -> DatabaseResponse {
        guard threshold != nil || piece.size <= LiveDatabase.changeBytesMax else {
            throw LiveDatabase.stagingUnavailable
        }
        let isComplete = try database.receive(piece)
        let received = piece.offset + piece.bytes.count
        guard isComplete else {
            return DatabaseResponse(
                json: Array(#"{"received":\#(received),"remaining":\#(piece.size - received)}"#.utf8))
        }
        let json = try DatabaseJSON.encode(DatabaseDocuments.Progress(received: received))
        let migrations = kind.migrations
        let (_, staged) = try database.bulk(.migration, stagingOver: threshold) {
            (database) throws(DatabaseError) in try database.replaceWithUpload(migrations: migrations)
        }
        return DatabaseResponse(json: json, isChange: true, staged: staged)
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
