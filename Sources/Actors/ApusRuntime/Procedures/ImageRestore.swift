import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Foundation

/// Restores a parked actor from an image, writing one chunk per record. The parking reason marks the restore
/// as incomplete until the last chunk, so user code never sees partial data, even after a crash.
///
/// An existing actor receives only the state and the database. A deleted one returns whole (D330).
struct ImageRestore: ActorProcedure {
    private static let deletionsPerRecord: Int = 4_096

    let actor: LiveActor

    private func parking(restoring scope: ActorImage.Scope, from source: String) -> Parking {
        let prefix: String = scope == .data ? Steering.restoringDataPrefix : Steering.restoringPrefix
        return Parking(cause: .byHand, reason: prefix + source.prefix(100), since: actor.now.rawValue)
    }

    private var partlyRestoredError: ActorError {
        ActorError(.halfRestored, "\(address) is only partly restored; run `apus actors restore` again")
    }

    private func rejectIfPartlyRestored() throws(ActorError) {
        if run.record.parking?.isOfUnfinishedRestore == true { throw partlyRestoredError }
    }

    func requireParked() throws(ActorError) {
        guard run.record.parking != nil, !actor.lifecycle.isCommandOnly else {
            throw .notRestorable("\(address) is not parked")
        }
    }

    /// Returns chunk `number` of the parked actor's image in Base64. The image excludes the database, which
    /// is exported separately.
    func readImage(_ number: UInt64) throws -> String {
        try rejectIfPartlyRestored()
        var cursor = parts.imageCursor ?? ImageCursor()
        if cursor.chunkNumber > number { cursor = ImageCursor() }
        while cursor.chunkNumber < number, !cursor.isAtEnd { _ = try cursor.readChunk(from: actor.storage) }
        var piece = number == 0 ? try readHead() : ActorImage()
        piece.items = try cursor.readChunk(from: actor.storage)
        piece.isLast = cursor.isAtEnd
        parts.imageCursor = cursor
        return Data(piece.encoded()).base64EncodedString()
    }

    private func readHead() throws -> ActorImage {
        let position = shard.store.appliedPosition(of: actor.partition.id)
        guard let stored = try shard.store.actor(actor.id, in: actor.partition.id) else {
            throw ActorError.notFound(address)
        }
        return try ActorImage(stored, at: position) { _ in [] }
    }

    /// Creates an empty, parked actor without running its code.
    func createEmpty(replacing tombstone: Tombstone?, for source: String) throws {
        run.park(parking(restoring: .whole, from: source))
        try actor.activation.writeFirstRecord(at: actor.now, replacing: tombstone, wake: .never) {
            [.set(.state, Array("{}".utf8))]
        }
    }

    /// Throws unless a chunk applies to the actor. Only an actor that a restore has created can receive a
    /// run.
    func admit(_ chunk: RestoredChunk) throws {
        let lacksRun: Bool = run.record.parking?.unfinishedScope == .whole
        switch chunk.scope {
        case .whole where !lacksRun:
            throw ActorError.notRestorable("\(address) exists now; run `apus actors restore` again")
        case .data where lacksRun: throw partlyRestoredError
        case .data where chunk.image.head != nil:
            do {
                try DatabaseReplacement(of: actor)?.requireIdle()
            } catch let error as ActorError {
                throw ActorError.notRestorable(error.message)
            }
        case .whole, .data: break
        }
    }

    /// Records a chunk that `admit` has accepted.
    func write(
        _ chunk: RestoredChunk, from source: String, _ request: ShardRequest, confirm: (String) -> RunChange
    ) throws {
        try requireParked()
        let image: ActorImage = chunk.image
        let parking: Parking = parking(restoring: chunk.scope, from: source)
        guard image.head != nil || run.record.parking?.reason == parking.reason else {
            throw ActorError.notRestorable("another restore of \(address) has started in the meantime")
        }
        var operations: [TurnOperation] = []
        if let head = image.head, chunk.scope == .whole {
            // Remove the messages of an interrupted attempt, but not those that have arrived since.
            let last = QueuedMessage.lastNumber(at: head.position)
            operations = parts.queues.removeMessages(originatingThrough: last, limit: Self.deletionsPerRecord)
            guard operations.count < Self.deletionsPerRecord else {
                actor.record(operations) {}
                partition.retryWhenApplied(request)
                return
            }
            operations += try replaceRun(with: head)
        }
        if let head = image.head {
            // The search attributes are recomputed from the restored state once the actor is released.
            operations += [Self.deletion(of: .page), AttributePart.operation(nil), .set(.state, head.state)]
        }
        operations += try image.items.flatMap(adopt)
        actor.lifecycle.blockCode(.parked(address, parking))
        if image.isLast {
            finish(chunk.scope, from: source, recording: operations, confirm: confirm)
        } else {
            run.park(parking)
            let outcome = SteeringOutcome(changed: true, detail: parking.reason)
            actor.record(operations) { request.reply(.success(.output(outcome.document))) }
        }
        // Unload the actor, because its in-memory data predates the restore.
        partition.actors.unreadableActors[actor.id] = nil
        actor.lifecycle.leave()
        unloadWhenCommitted()
    }

    private func finish(
        _ scope: ActorImage.Scope, from source: String, recording operations: [TurnOperation],
        confirm: (String) -> RunChange
    ) {
        let reason: String = Steering.restoredPrefix + source.prefix(100)
        run.park(Parking(cause: .byHand, reason: reason, since: actor.now.rawValue))
        let subject: String = scope == .data ? "the actor's data" : "the actor"
        actor.record(RunChange(operations: operations) + confirm("\(subject) was restored from \(source)"))
        guard scope == .whole, run.record.hasWorkflowEnded else { return }
        let record: RunRecord = run.record.endingRetry(in: run.record.emptyHistory)
        actor.whenCommitted { partition.actors.runEnded(record, at: address) }
    }

    /// Completes a restore before the actor's release. Its new database is readable only after the last
    /// chunk.
    /// - Returns: False if `request` will be repeated, because the database must be recovered first.
    func prepareRelease(by request: ShardRequest) throws -> Bool {
        try rejectIfPartlyRestored()
        guard run.record.parking?.isOfRestore == true, let replacement = DatabaseReplacement(of: actor) else {
            return true
        }
        if try parts.database.recoverIfInterrupted(before: request, actor) { return false }
        try replacement.failRestoredWork()
        return true
    }

    private func adopt(_ item: ActorImage.Item) throws -> [TurnOperation] {
        let put: TurnOperation = .put(item.space, id: item.id, item.body)
        switch item.space {
        case .message: return parts.queues.adopt(try QueuedMessage.decode(item.body), actor)
        case .schedule: return try [put] + interruptFiring(in: item)
        // Undelivered messages are not part of an image, so neither is their mark.
        default: return put == UndeliveredMessages.attentionMark ? [] : [put]
        }
    }

    /// Returns the operations that fail an unfinished asynchronous firing. The image lacks the outcome of its
    /// request, which would show whether its action had made a change.
    private func interruptFiring(in item: ActorImage.Item) throws -> [TurnOperation] {
        var table = ScheduleTable()
        try table.restore(id: item.id, value: item.body)
        guard let firing = table.firings.first, firing.outcome == .running,
            actor.kind.asyncActions.contains(actor.kind.storedNames.action(firing.action))
        else { return [] }
        var error = ActorError(
            .actionInterrupted,
            "action \(firing.action) had not finished when the backup was made, and may have made changes",
            metadata: ["cause": "restore"])
        error.followsChange = true
        let request: RequestIdentityID = .key(parts.schedules.key(of: firing, actor))
        return parts.deduplication.storeOutcome(request, .result(.failure(error)), actor)
    }

    /// Restores the input and the run record, and deletes the items of an interrupted attempt.
    private func replaceRun(with head: ActorImage.Head) throws -> [TurnOperation] {
        var restored = try head.runRecord(at: actor.createdAt)
        let origin = restored.lineage.origin ?? head.id.rawValue
        restored.lineage.origin = origin == actor.id.rawValue ? nil : origin
        restored.recentCommands = run.record.recentCommands
        restored.crashWakeCount = 0
        let hasUndelivered: Bool = try parts.outbox.needsAttention(actor)
        run.replaceRecord(by: restored)
        let spaces: [ItemSpace] = [.history, .actionTurn, .schedule, .attention, .owedRollback]
        var operations: [TurnOperation] = spaces.map(Self.deletion)
        if hasUndelivered { operations.append(UndeliveredMessages.attentionMark) }
        return operations + [.set(.input, head.input)]
    }

    private static func deletion(of space: ItemSpace) -> TurnOperation {
        .deleteRange(space, from: [], through: [UInt8](repeating: 0xFF, count: 32))
    }
}

extension ActorError {
    static func notRestorable(_ reason: String) -> ActorError { ActorError(.notRestorable, reason) }
}

extension Parking {
    /// The scope of the restore that has written only some of its chunks, if there is one.
    fileprivate var unfinishedScope: ActorImage.Scope? {
        if reason.hasPrefix(Steering.restoringDataPrefix) { return .data }
        return isOfUnfinishedRestore ? .whole : nil
    }

    var isOfUnfinishedRestore: Bool { reason.hasPrefix(Steering.restoringPrefix) }

    /// Whether a restore has changed the actor, and nobody has released it since.
    var isOfRestore: Bool { isOfUnfinishedRestore || reason.hasPrefix(Steering.restoredPrefix) }
}
