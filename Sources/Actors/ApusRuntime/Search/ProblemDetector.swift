import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Finds the problems of one actor, for its description. It reads no history and wakes no actor.
struct ProblemDetector {
    private let document: ActorDocument
    private let kind: (any ActorKindDefinition)?
    private let queues: [QueueSummary]
    private let owed: OwedItems
    /// The reasons that neither `document` nor `queues` shows.
    private var marks: Set<AttentionReason>

    init(_ actor: LiveActor, _ document: ActorDocument) {
        self.document = document
        kind = actor.kind
        queues = QueueContents(actor.parts.queues, of: actor.kind, at: actor.now).bestKnownSummaries
        owed = actor.run.ledger.items
        marks = actor.parts.attributes.chatReasons(actor)
        if SetAsideValues.exist(in: actor.instance.encodedState) { marks.insert(.setAsideValues) }
    }

    /// - Parameter kind: The actor's kind, or nil if the program lacks it.
    init(
        _ storage: StoredItems, _ document: ActorDocument, kind: (any ActorKindDefinition)?,
        queues: [QueueSummary]
    ) throws {
        self.document = document
        self.kind = kind
        self.queues = queues
        owed = OwedItems(storage: storage, count: document.run?.owedRollbacks ?? 0)
        marks = try storage.attentionReasons()
    }

    /// The problems, most urgent first, or nil if there are none.
    var problems: [ActorProblem]? {
        var found: [ActorProblem?] = [
            document.run.flatMap(ActorProblem.init(of:)), owedRollback, failedSchedule, undelivered,
            fullQueue, deadLetters,
        ]
        if marks.contains(.failedAnswer) { found.append(ActorProblem(.failedAnswer)) }
        if marks.contains(.approval) { found.append(ActorProblem(.approval)) }
        if marks.contains(.setAsideValues) { found.append(ActorProblem(.setAsideValues)) }
        return ActorProblem.sorted(found.compactMap { $0 }).nonEmpty
    }

    private var owedRollback: ActorProblem? {
        guard document.run?.owedRollbacks != nil else { return nil }
        var message: String?
        // An unreadable rollback is still owed, so report it without its error.
        try? owed.scan { first in
            message = "the rollback of \"\(first.work.rollback.operation)\" failed: \(first.failure.message)"
            return .stop
        }
        return ActorProblem(.owedRollback, message: message)
    }

    private var failedSchedule: ActorProblem? {
        let failed = FailedSchedule(among: document.schedules ?? [], ended: document.failedSchedules ?? [])
        return failed.map { ActorProblem(.failedSchedule, message: $0.message) }
    }

    private var undelivered: ActorProblem? {
        guard document.undelivered != nil || marks.contains(.undelivered) else { return nil }
        return ActorProblem(.undelivered)
    }

    private var fullQueue: ActorProblem? {
        guard let queue = firstQueue(with: .fullQueue) else { return nil }
        return ActorProblem(.fullQueue, message: "queue \"\(queue.name)\" has reached its capacity")
    }

    private var deadLetters: ActorProblem? {
        guard let queue = firstQueue(with: .deadLetters) else { return nil }
        return ActorProblem(.deadLetters, message: "\(queue.count) in queue \"\(queue.name)\"")
    }

    private func firstQueue(with reason: AttentionReason) -> QueueSummary? {
        queues.first { kind?.needsAttention(for: reason, [$0]) == true }
    }
}

extension ActorStorage {
    /// Returns the reasons for which the actor has an attention item.
    func attentionReasons() throws -> Set<AttentionReason> {
        let stored: [StoredItem] = try items(from: [], limit: .max, in: .attention)
        let names: [String] = stored.map { String(decoding: $0.id, as: UTF8.self) }
        return Set(names.compactMap(AttentionReason.init(rawValue:)))
    }
}
