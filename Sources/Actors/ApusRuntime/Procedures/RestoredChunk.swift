import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// A chunk of an image that a client has sent, validated so that the restored actor can be loaded.
struct RestoredChunk {
    let image: ActorImage
    let scope: ActorImage.Scope

    /// Whether this is the first chunk for an actor that does not exist.
    var createsActor: Bool { scope == .whole && image.head != nil }

    /// - Throws: If the chunk is invalid, or would revive work that the command does not accept (D330).
    init(_ piece: String, of steering: Steering, in partition: OwnedPartition) throws(ActorError) {
        do {
            (image, scope) = try ActorImage.decode(piece: piece)
            for item in image.items { try item.check() }
            try image.head?.check()
        } catch { throw .notRestorable("invalid actor image: \(error)") }
        if let head = image.head, head.position > partition.position {
            throw .notRestorable(
                """
                the backup has later changes than this deployment, so it is from another copy of the \
                cluster; choose an earlier backup with --at, or restore the whole deployment again
                """)
        }
        guard scope == .whole, !steering.repeats.contains("*") else { return }
        let work = RevivedWork(in: image)
        guard work.isEmpty else { throw work.refusal() }
    }
}

extension ActorImage.Head {
    func runRecord(at time: UInt64) throws(WireError) -> RunRecord {
        run.isEmpty ? RunRecord(status: .pending, since: time, startedAt: time) : try RunRecord.decode(run)
    }

    fileprivate func check() throws {
        for json in [state] + (input.isEmpty ? [] : [input]) {
            _ = try JSONScanner.validate(json.span)
        }
        guard try runRecord(at: 0).status != .destroyed else {
            throw WireError.invalid("its actor is destroyed")
        }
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
