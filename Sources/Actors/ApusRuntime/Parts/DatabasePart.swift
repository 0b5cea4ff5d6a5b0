import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import Logging

/// The actor operations that `DatabasePart` needs to write changes that span several records.
protocol DatabaseHost: TurnHost {
    var isParked: Bool { get }
    /// The position of the actor's last record.
    var lastPosition: LogPosition { get }
    /// Begins a turn that blocks the actor's other work but does not occupy a thread.
    func beginTurnWithoutThread(_ place: TurnSite)
    func endTurnWithoutThread(_ first: () -> Void)
    /// Writes a record. Unlike `record`, this leaves the actor usable if the record is rejected.
    func append(_ operations: [TurnOperation]) throws(ActorError)
    /// Calls `body` in a later round, once the state store has applied the position.
    func whenApplied(_ position: LogPosition, _ body: @escaping () -> Void)
    /// Activates the actor again from storage.
    func reload()
    /// Handles a request again from the start.
    func retry(_ request: ShardRequest)
}

/// The SQL database of an actor: its migrations, and requests from operators. User code reaches the database
/// through `connection`, whose transactions `TurnRunner` begins and ends.
final class DatabasePart: ActorPart {
    private struct Response {
        var json: [UInt8]
        var isChange = false
        var staged: StagedChange?
        var effects: TurnEffects = TurnEffects()
    }

    let connection: LiveDatabase
    let pages: StoredPages
    private let deduplication: DeduplicationPart

    init(_ connection: LiveDatabase, _ pages: StoredPages, _ deduplication: DeduplicationPart) {
        self.connection = connection
        self.pages = pages
        self.deduplication = deduplication
    }

    func isBusy(at time: Timestamp) -> Bool { connection.isTransferring(at: time) }

    func epochEnded() { connection.cancelBulk() }

    /// Runs a turn that executes only SQL. The kind's turn timeout does not apply, because SQL statements
    /// have their own time limits.
    private func performTurn<Value>(
        _ name: String, _ host: any TurnHost, _ body: () throws -> (Value, TurnEffects?)
    ) throws -> (value: Value, turn: RecordableTurn) {
        connection.hasOwnTimeLimit = true
        defer { connection.hasOwnTimeLimit = false }
        return try host.turns.perform(.hook(name), body)
    }

    /// Returns the size above which a migration, import or script is split into several records.
    private func stagingThreshold(_ host: any PartHost) -> Int {
        8 * host.settings.stagedPagesPerRecord * PageDelta.pageBytes
    }

    // MARK: Migrations

    /// Runs the migrations inside the turn that creates the actor.
    func migrateNewActor(_ host: any PartHost) throws(ActorError) {
        guard !host.kind.migrations.isEmpty else { return }
        do {
            try connection.migrate(host.kind.migrations)
        } catch {
            host.logger.error("\(host.address): the database migration failed: \(error)")
            throw .databaseUnreadable
        }
    }

    /// Applies the pending SQL migrations of an existing actor.
    /// - Parameters:
    ///   - isInterrupted: Whether an interrupted multi-record change must be recovered first.
    ///   - isRetry: Whether the actor was already in memory. If so, the stored migration count may be stale
    ///     and is not used to skip the migrations.
    ///   - done: Receives the error, or nil on success. It is called synchronously unless a change spans
    ///     several records.
    func migrate(
        isInterrupted: Bool, isRetry: Bool = false, _ host: any DatabaseHost,
        done: @escaping (_ failure: (any Error)?) -> Void
    ) {
        // In a replay check, skip multi-record changes, because their records cannot be stored.
        let isCheck = host.settings.replayCheck != nil
        guard !isInterrupted else {
            if isCheck { return done(nil) }
            return StagingDriver(self, host) { [self] failure in
                if let failure {
                    done(failure)
                } else {
                    migrate(isInterrupted: false, host, done: done)
                }
            }.recover()
        }
        let migrations = host.kind.migrations
        let threshold = stagingThreshold(host)
        do {
            guard !migrations.isEmpty, try isRetry || !connection.isMigrated(migrations.count) else {
                return done(nil)
            }
            let (staged, turn) = try performTurn("the migrations", host) {
                let (_, staged) = try connection.runBulk(.migration, stagingOver: threshold) {
                    (database) throws(DatabaseError) in try database.migrate(migrations)
                }
                return (staged, TurnEffects())
            }
            guard let staged, !isCheck else {
                host.addToCommit(turn.operations)
                return done(nil)
            }
            host.logger.info("storing a large migration of \(host.address)")
            var writeFailure: (any Error)?
            StagingDriver(self, host) { done(writeFailure ?? $0) }.write(staged) { result in
                do {
                    try host.append(try result.get())
                } catch {
                    writeFailure = error
                }
            }
        } catch { done(error) }
    }

    // MARK: Requests from operators

    /// Performs a request in its own turn, which runs none of the actor's code.
    /// - Parameters:
    ///   - actor: The content of the table `apus_actor`, if a read-only query needs it.
    ///   - replacement: The library hooks for an import, if the kind has any.
    func perform(
        _ use: DatabaseRequest, about actor: ActorRow? = nil, _ request: ShardRequest,
        _ host: any DatabaseHost, replacement: DatabaseReplacement? = nil
    ) {
        do {
            if try recoverIfInterrupted(before: request, host) { return }
            try replacement?.requireIdle()
            let threshold = stagingThreshold(host)
            let (response, turn) = try performTurn("a database request", host) {
                let response = try respond(to: use, about: actor, stagingOver: threshold, replacement, host)
                try ActorError.checkSize(response.json.count, "the result", limit: RecordedValue.bytesMax)
                return (response, response.isChange ? response.effects : nil)
            }
            let reply = Result<ActorReply, ActorError>.success(.output(Payload(response.json)))
            guard response.isChange else { return host.replyToRead(request, with: reply) }
            guard let staged = response.staged else {
                return deduplication.respond(to: request, with: reply, recording: turn, host)
            }
            StagingDriver(self, host) { if $0 != nil { host.reload() } }.write(staged) { [self] result in
                switch result {
                case .success(let operations):
                    let commit: RecordableTurn = turn.followed(by: RecordableTurn(operations: operations))
                    deduplication.respond(to: request, with: reply, recording: commit, host)
                case .failure(let error): Self.reject(request, error, host)
                }
            }
        } catch { Self.reject(request, error, host) }
    }

    /// Performs a read of a report or an export in its own turn.
    func read(
        _ export: any DatabaseExport, about actor: ActorRow?, _ request: ShardRequest,
        _ host: any DatabaseHost
    ) {
        do {
            if try recoverIfInterrupted(before: request, host) { return }
            let (json, _) = try performTurn("a database request", host) {
                (try export.read(connection, about: actor), nil)
            }
            host.replyToRead(request, with: .success(.document(Payload(json))))
        } catch { Self.reject(request, error, host) }
    }

    /// Recovers an interrupted change of a parked actor, which activation skips, and then repeats the
    /// request. Returns false if there is no such change.
    func recoverIfInterrupted(before request: ShardRequest, _ host: any DatabaseHost) throws -> Bool {
        guard host.isParked, try pages.stagingMarker() != nil else { return false }
        StagingDriver(self, host) { failure in
            if let failure {
                Self.reject(request, failure, host)
            } else {
                host.retry(request)
            }
        }.recover()
        return true
    }

    private static func reject(_ request: ShardRequest, _ error: any Error, _ host: any TurnHost) {
        let shown = (error as? DatabaseError).map(ActorError.init(database:))
        host.replyToRead(
            request, with: .failure(shown ?? host.turns.publicError(error, of: "a database request")))
    }

    private func respond(
        to use: DatabaseRequest, about actor: ActorRow?, stagingOver threshold: Int,
        _ replacement: DatabaseReplacement?, _ host: any PartHost
    ) throws -> Response {
        switch use.command {
        case .describe: return Response(json: try DatabaseJSON.encode(try connection.describe()))
        case .read:
            let piece = try connection.piece(at: try DatabaseJSON.decode(use.document))
            return Response(json: try DatabaseJSON.encode(chunk: piece))
        case .replace:
            return try receive(
                try DatabaseJSON.decode(use.document), stagingOver: threshold, replacement, host)
        case .query:
            let query = try DatabaseJSON.query(use.document)
            let sql = SQL(text: query.sql, parameters: query.parameters ?? [])
            guard query.write ?? false else {
                var result = try connection.readIsolated(sql, about: actor)
                if result.columns == nil { result = DatabaseDocuments.Result([]) }
                return Response(json: DatabaseJSON.encode(result: result))
            }
            host.logger.notice("an external request is modifying the database of \(host.address)")
            let (result, staged) = try connection.runBulk(.script, stagingOver: threshold) {
                (database) throws(DatabaseError) in try database.runScript(sql)
            }
            return Response(json: DatabaseJSON.encode(result: result), isChange: true, staged: staged)
        }
    }

    private func receive(
        _ piece: DatabaseDocuments.Chunk, stagingOver threshold: Int, _ replacement: DatabaseReplacement?,
        _ host: any PartHost
    ) throws -> Response {
        let isComplete = try connection.receive(piece)
        let received = piece.offset + piece.bytes.count
        guard isComplete else {
            return Response(
                json: Array(#"{"received":\#(received),"remaining":\#(piece.size - received)}"#.utf8))
        }
        let json = try DatabaseJSON.encode(DatabaseDocuments.Progress(received: received))
        let migrations = host.kind.migrations
        try connection.beginBulk(.migration) { (database) throws(DatabaseError) in
            try database.replaceWithUpload(migrations: migrations)
        }
        let effects: TurnEffects = try replacement?.failImportedWork() ?? TurnEffects()
        let staged: StagedChange? = try connection.stageBulk(over: threshold)
        return Response(json: json, isChange: true, staged: staged, effects: effects)
    }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? {
        actor.liveActor?.parts.database.isBusy(at: actor.now) == true ? .request(at: actor.now) : nil
    }
}

extension LiveDatabase {
    func describe() throws(DatabaseError) -> DatabaseDocuments.Description {
        let schema = try rows(
            """
            SELECT type, name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite\\_%' ESCAPE '\\'
            ORDER BY type <> 'table', name
            """, .read, in: turnNumber)
        let version = try rows("PRAGMA user_version", .read, in: turnNumber)
        return DatabaseDocuments.Description(
            bytes: try byteCount(), migrations: version.first?.integer ?? 0,
            schema: schema.map { .init(type: $0.text(0) ?? "", name: $0.text(1) ?? "", sql: $0.text(2)) })
    }
}

extension SQLRow {
    fileprivate var integer: Int? {
        guard case .integer(let value) = values.first else { return nil }
        return Int(value)
    }
    fileprivate func text(_ column: Int) -> String? {
        guard case .text(let value) = values[column] else { return nil }
        return value
    }
}
