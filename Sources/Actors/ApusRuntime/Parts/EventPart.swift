import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusStorage
import Logging

/// Stores an actor's latest events for future subscribers. Each event's declaration sets how many are kept
/// (A40).
final class EventPart: ActorPart {
    private(set) var retainedEvents = RetainedEvents()

    func restore(_ host: any PartHost) throws {
        guard !host.kind.retainedEventCounts.isEmpty else { return }
        retainedEvents = try RetainedEvents(host.storage, names: host.kind.retainedEventCounts.keys)
    }

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.broadcasts.reduce(0) {
            host.kind.retainedEventCounts[$1.event] == nil
                ? $0 : $0 + 48 + 2 * $1.event.utf8.count + $1.payload.count
        }
    }

    /// Returns the size of all events of a turn. A subscriber may have to buffer them at once (A42).
    static func deliveredByteCount(of effects: TurnEffects) -> Int {
        effects.broadcasts.reduce(0) { $0 + 48 + $1.event.utf8.count + $1.payload.count }
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        turn.broadcasts = effects.broadcasts
        turn.decisions = effects.decisions
        for (event, payload) in effects.broadcasts {
            guard let count = host.kind.retainedEventCounts[event] else { continue }
            let kept = retainedEvents.add(event, payload, count: count)
            turn.operations.append(.put(.event, id: kept.id, kept.value))
            turn.operations += kept.deleted.map { .delete(.event, id: $0) }
        }
        guard !effects.countedEvents.isEmpty else { return }
        for event in effects.countedEvents {
            switch event {
            case .answerCompleted: host.increment(\.answersCompleted)
            case .answerFailed: host.increment(\.answersFailed)
            case .approvalRequested: host.increment(\.approvalsRequested)
            case .tokensUsed(let type, let count): host.increment(\.models[type], by: UInt64(clamping: count))
            case .fallbackUsed: host.increment(\.models.fallbacks)
            case .modelFailed(let cause, let message):
                host.increment(\.models[cause])
                host.logger.warning("\(host.address): a model request failed: \(message.debugDescription)")
            case .toolsOmitted(let message):
                host.increment(\.models.toolOmissions)
                host.logger.warning("\(host.address): tools were omitted: \(message.debugDescription)")
            }
        }
    }

    /// Retained events are results, which expire with the actor.
    static func expiryBlocker(on actor: DescribedActor) -> ExpiryBlocker? { nil }
}
