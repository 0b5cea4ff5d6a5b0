import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Foundation

/// Restores a parked actor from a backup image, writing one piece per record. The parking reason marks the
/// restore as incomplete until the last piece, so user code never sees partial data, even after a crash.
struct ImageRestore: ActorProcedure {
    private static let deletionsPerRecord: Int = 4_096

    let actor: LiveActor

    private func parking(restoring source: String) -> Parking {
        Parking(
            cause: .byHand, reason: Steering.restoringPrefix + source.prefix(100), since: actor.now.rawValue)
    }

    func rejectIfPartlyRestored() throws(ActorError) {
        guard run.record.parking?.isOfUnfinishedRestore == true else { return }
        throw ActorError(
            .halfRestored, "\(address) is only partly restored; run `apus actors restore` again")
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
        run.park(parking(restoring: source))
        try actor.activation.writeFirstRecord(at: actor.now, replacing: tombstone, wake: .never) {
            [.set(.state, Array("{}".utf8))]
        }
    }

    func restore(
        _ text: String, from source: String, _ request: ShardRequest, confirm: (String) -> RunChange
    ) throws {
        try requireParked()
        let piece = try ActorImage(piece: text, in: partition)
        let parking = parking(restoring: source)
        guard piece.head != nil || run.record.parking?.reason == parking.reason else {
            throw ActorError.notRestorable("another restore of \(address) has started in the meantime")
        }
        let hasUndelivered = try parts.outbox.needsAttention(actor)
        var operations: [TurnOperation] = []
        if let head = piece.head {
            let last = QueuedMessage.lastNumber(at: head.position)
            operations = parts.queues.removeMessages(originatingThrough: last, limit: Self.deletionsPerRecord)
            guard operations.count < Self.deletionsPerRecord else {
                run.park(parking)
                actor.record(operations) {}
                partition.retryWhenApplied(request)
                return
            }
            operations += try replace(with: head)
        }
        for item in piece.items {
            operations +=
                item.space == .message
                ? parts.queues.adopt(try QueuedMessage.decode(item.body), actor)
                : [.put(item.space, id: item.id, item.body)]
            if item.space == .schedule { operations += try interruptFiring(in: item) }
        }
        // Undelivered messages are not part of an image, so the actor keeps its own and their mark.
        operations.removeAll { $0 == UndeliveredMessages.attentionMark }
        if hasUndelivered { operations.append(UndeliveredMessages.attentionMark) }
        let whole = Parking(
            cause: .byHand, reason: Steering.restoredPrefix + source.prefix(100), since: actor.now.rawValue)
        run.park(piece.isLast ? whole : parking)
        actor.lifecycle.blockCode(.parked(address, parking))
        if piece.isLast {
            actor.record(RunChange(operations: operations) + confirm("the actor was restored from \(source)"))
            if run.record.hasWorkflowEnded {
                let record: RunRecord = run.record.endingRetry(in: run.record.emptyHistory)
                actor.whenCommitted { partition.actors.runEnded(record, at: address) }
            }
        } else {
            let outcome = SteeringOutcome(changed: true, detail: parking.reason)
            actor.record(operations) { request.reply(.success(.output(outcome.document))) }
        }
        // Unload the actor, because its in-memory data predates the restore.
        partition.actors.unreadableActors[actor.id] = nil
        actor.lifecycle.leave()
        unloadWhenCommitted()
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

    /// Restores the state, input and run record from a backup image's header, and deletes the items that the
    /// image replaces. Messages that arrived after the backup are kept if they are queued, or if the run is
    /// still processing them.
    private func replace(with head: ActorImage.Head) throws -> [TurnOperation] {
        var restored = try head.runRecord(at: actor.createdAt)
        let origin = restored.lineage.origin ?? head.id.rawValue
        restored.lineage.origin = origin == actor.id.rawValue ? nil : origin
        restored.recentCommands = run.record.recentCommands
        restored.crashWakeCount = 0
        if !restored.hasWorkflowEnded { restored.expectChildren(of: run.record) }
        let returned = run.record.hasWorkflowEnded ? [] : run.requeueUncompletedMessages()
        let last = QueuedMessage.lastNumber(at: head.position)
        let mailbox = parts.queues.mailbox
        let origins = Set(mailbox.movedMessages.map(\.origin))
        do {
            try parts.deduplication.forgetRestoredWork(actor) { number in
                number > last && !origins.contains(number) && !mailbox.containsMessage(number)
            }
        } catch {
            // The mailbox in memory has already changed.
            actor.deactivation.discard(because: .storeUnavailable)
            throw ActorError.hostFailure(error)
        }
        // The image has its own copies of the older messages that the run has just returned.
        let outdated = parts.queues.removeMessages(originatingThrough: last, limit: .max)
        run.replaceRecord(by: preservingPause(in: restored))
        parts.streams.runReplaced(actor)
        // Keep the retention items, so that an actor that is exempt from its retention policy stays exempt.
        let deletions = ActorImage.spaces.filter { $0 != .retention && $0 != .message }.map {
            TurnOperation.deleteRange($0, from: [], through: [UInt8](repeating: 0xFF, count: 32))
        }
        // Delete the search attributes. They are recomputed from the restored state once the actor is
        // unparked.
        let attributes = [AttributePart.operation(nil)]
        return returned + outdated + deletions + attributes
            + [.set(.state, head.state), .set(.input, head.input)]
    }

    /// Pauses the restored run if the current one is paused, because only an operator ends a pause.
    private func preservingPause(in restored: RunRecord) -> RunRecord {
        let current: RunRecord = run.record
        guard current.workflowStatus == .paused, !restored.status.hasEnded else { return restored }
        // During a retry of owed rollbacks, the record's detail describes that retry.
        let detail: String = current.status == .paused ? current.detail : "paused before a restore"
        var core = RunCore(restored, wake: .never)
        core.pause(detail, at: actor.now)
        return core.record
    }
}

extension ActorImage {
    /// Decodes and validates a piece from a client, so that the restored actor can be loaded.
    init(piece text: String, in partition: OwnedPartition) throws(ActorError) {
        do {
            self = try Self.decode(Array(Data(base64Encoded: text) ?? Data()))
            for item in items { try item.check() }
            guard let head else { return }
            for json in [head.state] + (head.input.isEmpty ? [] : [head.input]) {
                _ = try JSONScanner.validate(json.span)
            }
            guard try head.runRecord(at: 0).status != .destroyed else {
                throw WireError.invalid("its actor is destroyed")
            }
        } catch { throw .notRestorable("invalid actor image: \(error)") }
        if let head, head.position > partition.position {
            throw .notRestorable(
                """
                the backup has later changes than this deployment, so it is from another copy of the \
                cluster; choose an earlier backup with --at, or restore the whole deployment again
                """)
        }
    }
}

extension ActorImage.Head {
    fileprivate func runRecord(at time: UInt64) throws(WireError) -> RunRecord {
        run.isEmpty ? RunRecord(status: .pending, since: time, startedAt: time) : try RunRecord.decode(run)
    }
}

extension ActorImage.Item {
    fileprivate func check() throws {
        let fits: Bool
        switch space {
        case .history: fits = try id == TurnOperation.itemID(HistoryEntry.decode(body).sequence)
        case .message: fits = try id == TurnOperation.itemID(QueuedMessage.decode(body).number)
        case .owedRollback: fits = try id == TurnOperation.itemID(OwedRollback.decode(body).id)
        case .page where id == PageItems.countID: fits = try PageItems.decodePageCount(body) < .max
        case .page: fits = try TurnOperation.itemNumber(id) < UInt32.max && body.count == PageDelta.pageBytes
        case .attention:
            fits =
                body == AttentionReason.itemValue
                && AttentionReason.allCases.contains { $0.itemID == id }
        case .retention: fits = id == ActorImage.retentionExemptionID
        case .actionTurn:
            _ = try ActionTurn.decode(body)
            return
        default:
            var schedules = ScheduleTable()
            return try schedules.restore(id: id, value: body)
        }
        if !fits { throw WireError.invalid("an item does not match its identifier") }
    }
}

extension ActorError {
    fileprivate static func notRestorable(_ reason: String) -> ActorError {
        ActorError(.notRestorable, reason)
    }
}

extension Parking {
    var isOfUnfinishedRestore: Bool { reason.hasPrefix(Steering.restoringPrefix) }
}
