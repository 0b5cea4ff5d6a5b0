import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Converts an actor's stored items to the records of an export. It reads a node's store or a backup.
package struct ActorContents {
    /// The exported spaces. Messages precede the history, so that a message that the run takes during an
    /// export is not missed.
    package static let spaces: [ItemSpace] = [
        .message, .history, .owedRollback, .undelivered, .actionTurn, .event, .stream, .connection, .blob,
        .schedule,
    ]

    private static let pageBytes: Int = 1 << 20

    private let storage: any ActorStorage
    private let cluster: ClusterID
    private let actor: StoredActor
    private let run: RunRecord?
    private var records: [Payload] = []
    private var byteCount: Int = 0
    private var cachedStreams: [[UInt8]: StreamHeader]?
    private var cachedCancelledBranches: Set<[PathComponent]>?

    /// Returns the output of `ExportContents`.
    package static func page(
        of actor: StoredActor, in storage: any ActorStorage, cluster: ClusterID, after cursor: String?
    ) throws -> Payload {
        var contents = ActorContents(
            storage: storage, cluster: cluster, actor: actor, run: try actor.runRecord())
        if cursor == nil {
            let schedules = try ScheduleTable(storage, keepsInputs: false)
            for firing in schedules.firings { contents.add("firing", firing.document) }
        }
        let next: Position? = try contents.addItems(from: cursor.map(Position.init) ?? .first)
        return .object(["contents": contents.records.map(\.verbatim), "next": next?.cursor])
    }

    private init(storage: any ActorStorage, cluster: ClusterID, actor: StoredActor, run: RunRecord?) {
        self.storage = storage
        self.cluster = cluster
        self.actor = actor
        self.run = run
    }

    /// Fills the page, and returns the position of the next one.
    private mutating func addItems(from start: Position) throws -> Position? {
        for space in Self.spaces.drop(while: { $0 != start.space }) {
            var next: Position?
            let storage: any ActorStorage = storage
            try storage.forEachItem(in: space, from: space == start.space ? start.id : []) { item in
                guard byteCount < Self.pageBytes else {
                    next = Position(space: space, id: item.id)
                    return .stop
                }
                try add(item, of: space)
                return .more
            }
            if let next { return next }
        }
        return nil
    }

    private mutating func add(_ item: StoredItem, of space: ItemSpace) throws {
        switch space {
        case .message: addMessage(try QueuedMessage.decode(item.body))
        case .history: try addEntry(try HistoryEntry.decode(item.body))
        case .owedRollback: addRollback(try OwedRollback.decode(item.body))
        case .undelivered: addUndelivered(try UndeliveredMessage.decode(item.body))
        case .actionTurn:
            let turn: ActionTurn = try ActionTurn.decode(item.body)
            addMembers("actionTurn", ["at": turn.committedAt.instant, "result": Self.json(turn.value)])
        case .schedule: try addSchedule(item)
        case .event: try addEvent(item)
        case .stream: try addStreamEvent(item)
        case .connection: try addConnectionItem(item)
        case .blob where item.id.first == BlobRecord.Prefix.published.rawValue:
            add(ExportContents.blobType, try BlobRecord.decode(item.body).reference(in: actor.address))
        default: break
        }
    }

    private mutating func add(_ type: String, _ value: some Encodable) {
        let members: JSONMembers = ["type": type, "value": value]
        let record = Payload(encoding: members, depth: 2)
        records.append(record)
        byteCount += record.bytes.count
    }

    private mutating func addMembers(_ type: String, _ members: JSONMembers) { add(type, members) }

    private static func json(_ bytes: [UInt8]?) -> JSONValue? { bytes?.nonEmpty.map(JSONValue.encoded) }

    private mutating func addSchedule(_ item: StoredItem) throws {
        for schedule in try ScheduleTable([item]).schedules.values {
            addMembers(
                "schedule",
                ["name": schedule.name, "action": schedule.action, "input": Self.json(schedule.input)])
        }
    }

    // MARK: Messages

    private mutating func addMessage(_ message: QueuedMessage) {
        let sender: RequestContext? = message.sender.flatMap { try? RequestContext.decode($0) }
        addMembers(
            "message",
            [
                "queue": message.queue, "id": message.number, "body": Self.json(message.body),
                "enqueuedAt": message.enqueuedAt.instant, "sender": sender?.name,
                "failure": message.failure?.document,
            ])
    }

    private mutating func addUndelivered(_ message: UndeliveredMessage) {
        let (noun, name) = UndeliveredMessage.destination(message.queue)
        addMembers(
            "undelivered",
            [
                "at": message.failedAt.instant, "to": message.target.description, noun: name,
                "body": Self.json(message.body), "error": message.reason,
            ])
    }

    // MARK: Runs

    private mutating func addEntry(_ entry: HistoryEntry) throws {
        let current: RunLineage = run?.lineage ?? RunLineage()
        let isPrevious: Bool = entry.sequence < current.firstSequence
        let lineage: RunLineage = isPrevious ? current.previousLineage : current
        let name: [UInt8] = lineage.runName(of: actor.id, at: actor.address, in: cluster)
        if !entry.operation.kind.isHidden {
            let document = EntryDocument(
                entry, run: lineage.stepKeySeed(runName: name, sequence: entry.sequence),
                cancelled: entry.operation.isOpen && !isPrevious ? try cancelledBranches() : [],
                runStatus: isPrevious ? .cancelled : run?.statusOfEntries ?? .pending)
            add(isPrevious ? "previousHistory" : "history", document)
        }
        // A history's entries do not show the states that a loop carries.
        switch entry.operation {
        case .loop(_, let state, _), .iteration(_, let state):
            guard let state = Self.json(state) else { return }
            addMembers("loopState", ["path": entry.path.description, "state": state])
        default: break
        }
    }

    private mutating func cancelledBranches() throws -> Set<[PathComponent]> {
        if let cachedCancelledBranches { return cachedCancelledBranches }
        let firstSequence: UInt64 = run?.lineage.firstSequence ?? 0
        var branches: Set<[PathComponent]> = []
        try storage.forEachItem(in: .history) { item in
            let entry: HistoryEntry = try HistoryEntry.decode(item.body)
            if entry.sequence >= firstSequence { branches.formUnion(entry.cancelledScopes) }
            return .more
        }
        cachedCancelledBranches = branches
        return branches
    }

    private mutating func addRollback(_ owed: OwedRollback) {
        addMembers(
            "owedRollback",
            [
                "id": owed.id, "operation": owed.work.rollback.operation.description,
                "input": Self.json(owed.input), "result": Self.json(owed.result),
                "error": owed.failure.document(), "failedAt": owed.failedAt.instant,
            ])
    }

    // MARK: Events

    private mutating func addEvent(_ item: StoredItem) throws {
        var reader = ByteReader(item.id)
        let name: String = try reader.string()
        var events = RetainedEvents()
        try events.restore(id: item.id, value: item.body)
        for (number, payload) in events.last(name, count: 1) {
            addMembers("event", ["name": name, "number": number, "payload": Self.json(payload)])
        }
    }

    private mutating func addStreamEvent(_ item: StoredItem) throws {
        guard !item.id.starts(with: StreamHeader.firstID), let header = try stream(ofEvent: item.id) else {
            return
        }
        let index: UInt64 = try StreamHeader.index(ofEvent: item.id)
        guard index > max(header.start.index, header.oldest.index) else { return }
        let event: Payload = try StreamEntry.decode(item.body, index: index).json
        addMembers("streamEvent", ["stream": header.settings.name, "event": Self.json(event.bytes)])
    }

    private mutating func stream(ofEvent id: [UInt8]) throws -> StreamHeader? {
        // The identifier of an event is that of its stream, followed by its index.
        let indexBytes: Int = MemoryLayout<UInt64>.size
        if cachedStreams == nil {
            var streams: [[UInt8]: StreamHeader] = [:]
            for item in try storage.items(
                from: StreamHeader.firstID, through: StreamHeader.lastID, in: .stream)
            {
                let header: StreamHeader = try StreamHeader.decode(item.body)
                streams[header.id(ofEvent: 0).dropLast(indexBytes)] = header
            }
            cachedStreams = streams
        }
        return cachedStreams?[id.dropLast(indexBytes)]
    }

    private mutating func addConnectionItem(_ item: StoredItem) throws {
        let table = try ConnectionTable(items: [(id: item.id, body: item.body)])
        for record in Array(table.openRecords.values) + table.endedRecords {
            addMembers(
                "connection",
                [
                    "user": record.user, "tags": record.tags.sorted(), "state": Self.json(record.state),
                    "presence": Self.json(record.presence),
                    "connectedAt": record.connectedAt.rawValue.instant,
                ])
        }
        for case .value(let payload, _) in table.events.map(\.content) {
            add("connectionEvent", JSONValue.encoded(payload.bytes))
        }
    }
}

/// The first item of a page of `ActorContents`.
private struct Position {
    static let first: Position = Position(space: ActorContents.spaces[0], id: [])

    let space: ItemSpace
    let id: [UInt8]

    var cursor: String { String(decoding: Base64.encode([space.rawValue] + id), as: UTF8.self) }

    init(space: ItemSpace, id: [UInt8]) {
        self.space = space
        self.id = id
    }

    init(cursor: String) throws(ActorError) {
        guard let bytes = Base64.decode(cursor), let space = bytes.first.flatMap(ItemSpace.init),
            ActorContents.spaces.contains(space)
        else { throw .validation("after must be the value of next in the previous page", field: "after") }
        self.init(space: space, id: Array(bytes.dropFirst()))
    }
}
