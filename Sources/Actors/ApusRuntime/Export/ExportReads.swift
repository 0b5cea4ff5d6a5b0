import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import Logging

/// An operation that reads an actor's database in memory or in the state store, and returns JSON.
protocol DatabaseExport: ReadOperation {
    /// Whether the operation needs the table `apus_actor`.
    var readsActorRow: Bool { get }
    func read(_ database: LiveDatabase, about actor: ActorRow?) throws -> [UInt8]
    func read(_ database: StoredDatabase, _ context: ExportReads.Context) throws -> [UInt8]
}

/// Serves the reads of reports and exports in one partition. They neither wake an actor, nor keep it in
/// memory, nor renew its retention (A400).
///
/// The database of a hibernated actor is read on another thread. Only an activation can change it, so the
/// read is repeated if the actor has woken in the meantime.
final class ExportReads {
    struct Context: Sendable {
        /// Identifies the period for which the actor has been hibernating.
        let version: String
        let actor: ActorRow?
        let now: Timestamp
        let isSimulated: Bool
    }

    private static let readers: ReaderQuota = ReaderQuota(readersMax: 2)
    private static let versionsMax: Int = 1_024

    private unowned let partition: OwnedPartition
    /// The versions of the recently read actors that have not woken since.
    private var versions: [ActorID: String] = [:]

    init(_ partition: OwnedPartition) { self.partition = partition }

    func didActivate(_ actor: ActorID) {
        if !versions.isEmpty { versions[actor] = nil }
    }

    func serve(_ request: ShardRequest, _ export: any DatabaseExport, of described: DescribedActor) throws {
        if let actor = described.liveActor {
            let mustWait: Bool = actor.turnSite != nil || actor.run.deferTurnIfReplaying()
            if mustWait {
                actor.slot.queue.putBack(request)
            } else {
                let row: ActorRow? = export.readsActorRow ? ActorRow(actor) : nil
                actor.parts.database.read(export, about: row, request, actor)
            }
            return
        }
        let id: ActorID = described.id
        let address: ActorAddress = described.address
        let storage: StoredItems = described.storage
        let row: ActorRow? = export.readsActorRow ? try ActorRow(described) : nil
        let context = Context(
            version: version(of: id), actor: row, now: described.now, isSimulated: isSimulated)
        readOffShard {
            Payload(try export.read(StoredDatabase(storage, of: address), context))
        } then: { [partition] result in
            if partition.exportReads.versions[id] == context.version {
                partition.exportReads.reply(to: request, with: result)
            } else if !request.isFinished {
                partition.dispatcher.retry(request)
            }
        }
    }

    func serve(_ request: ShardRequest, _ export: ExportContents, of described: DescribedActor) {
        let address: ActorAddress = described.address
        let storage: StoredItems = described.storage
        let read: () -> Void = { [partition] in
            partition.exportReads.readOffShard {
                guard let actor = try storage.store.actorHeader(storage.actor, in: storage.partition),
                    !actor.isTombstone
                else { throw ActorError.notFound(address) }
                let cluster: ClusterID = storage.store.identity.cluster
                return try ActorContents.page(of: actor, in: storage, cluster: cluster, after: export.after)
            } then: {
                partition.exportReads.reply(to: request, with: $0)
            }
        }
        guard let actor = described.liveActor else {
            read()
            return
        }
        actor.recordProgress()
        partition.whenCommittedAndApplied(actor.lastPosition, read)
    }

    private var isSimulated: Bool { partition.shard.settings.steppedSeed != nil }

    private func version(of actor: ActorID) -> String {
        if let known = versions[actor] { return known }
        // A read whose version is forgotten starts again.
        if versions.count == Self.versionsMax { versions = [:] }
        let version: String = "stored-\(partition.shard.generator.next())"
        versions[actor] = version
        return version
    }

    /// Calls `read` on a reader, and `then` on the shard unless the epoch has ended.
    private func readOffShard(
        _ read: @escaping @Sendable () throws -> Payload,
        then: @escaping @Sendable (Result<Payload, any Error>) -> Void
    ) {
        guard !isSimulated else {
            then(Result(catching: read))
            return
        }
        let partition: OwnedPartition = partition
        let executor: ShardExecutor = partition.shard.executor
        let isQueued: Bool = Self.readers.runIfRoom {
            let result: Result<Payload, any Error> = Result(catching: read)
            executor.post { if !partition.hasEnded { then(result) } }
        }
        if !isQueued { then(.failure(ActorError.overloaded)) }
    }

    private func reply(to request: ShardRequest, with result: Result<Payload, any Error>) {
        let response: Result<ActorReply, ActorError> = result.map(ActorReply.document).mapError { error in
            if let error = error as? ActorError { return error }
            if let error = error as? DatabaseError { return ActorError(database: error) }
            partition.shard.logger.error("cannot export \(request.request.target): \(error)")
            return .hostFailure(error)
        }
        partition.shard.replyToRead(request, with: response, at: .zero)
    }
}

extension ExportRows: DatabaseExport {
    var readsActorRow: Bool { ActorRow.isNamed(in: sql) }

    func read(_ database: LiveDatabase, about actor: ActorRow?) throws -> [UInt8] {
        if actor == nil, try database.byteCount() == 0 { return try Self.encode(nil) }
        return try Self.encode(database.readIsolated(SQL(text: sql), about: actor))
    }

    func read(_ database: StoredDatabase, _ context: ExportReads.Context) throws -> [UInt8] {
        if context.actor == nil, database.isEmpty { return try Self.encode(nil) }
        return try Self.encode(
            database.readIsolated(
                SQL(text: sql), about: context.actor, at: context.now, isSimulated: context.isSimulated))
    }

    private static func encode(_ result: DatabaseDocuments.Result?) throws(ActorError) -> [UInt8] {
        guard var result else { return DatabaseJSON.encode(result: DatabaseDocuments.Result()) }
        if result.columns == nil { result = DatabaseDocuments.Result([]) }
        let json: [UInt8] = DatabaseJSON.encode(result: result)
        try ActorError.checkSize(json.count, "the result", limit: RecordedValue.bytesMax)
        return json
    }
}

extension ExportDatabaseChunk: DatabaseExport {
    private var place: DatabaseDocuments.ChunkRequest {
        DatabaseDocuments.ChunkRequest(offset: offset, snapshot: true, version: version)
    }

    var readsActorRow: Bool { false }

    func read(_ database: LiveDatabase, about actor: ActorRow?) throws -> [UInt8] {
        try DatabaseJSON.encode(chunk: database.piece(at: place))
    }

    func read(_ database: StoredDatabase, _ context: ExportReads.Context) throws -> [UInt8] {
        try DatabaseJSON.encode(chunk: database.chunk(at: place, version: context.version))
    }
}
