import ApusActorCore
import ApusStorage
import ApusWorkflowCore

/// Predicts which messages a restored run processes again, and whether their steps keep their keys.
///
/// A step's key includes the digest of all messages that its branch has taken. It stays the same only if the
/// restored run reaches the digest with which the current run took the message. The prediction assumes one
/// branch, so it can name too many messages of a run with several.
package struct RepeatedMessages {
    private let current: ImageMessages
    private let restored: ImageMessages

    /// The messages that the current run has begun or finished, and whose steps can get new keys.
    package private(set) var withNewKeys: [TakenMessage] = []
    /// The messages that have left the queues, and whose keys the current history does not show. If that
    /// history is complete, the run has never taken them.
    package private(set) var withUnknownKeys: [TakenMessage] = []
    /// The dead letters of the image that have since been redelivered or removed.
    package private(set) var returningDeadLetters: [TakenMessage] = []
    /// The other messages of the image that have left the queues, but are not in the current history.
    package private(set) var returningUntaken: [TakenMessage] = []

    /// - Parameter run: Nil if the actor does not exist.
    package init(restoring image: ActorImage, over run: CurrentRun?) {
        current = ImageMessages(run)
        restored = ImageMessages(image)
        let taken: [UInt64: InputDigest] = current.digestsByMessage
        let waiting: Set<UInt64> = Set(current.queuedMessages.map(\.number))
        var requeued: [TakenMessage] = current.heldMessages.filter { $0.firstNumber > restored.lastNumber }
        for message in restored.queuedMessages where !waiting.contains(message.number) {
            // A run can consume a declared dead-letter queue like any other.
            if message.failure != nil, taken[message.number] == nil {
                returningDeadLetters.append(Self.taken(message))
            } else {
                requeued.append(Self.taken(message))
                if taken[message.number] == nil { returningUntaken.append(Self.taken(message)) }
            }
        }
        if restored.run?.hasWorkflowEnded != true { compareKeys(requeuing: requeued, with: taken) }
    }

    /// The messages without a key that the restored run will not receive again. The digest does not
    /// distinguish them from later messages with the same queue and body.
    package var revertedWithoutKey: [TakenMessage] {
        guard restored.run?.hasWorkflowEnded != true else { return [] }
        let held: Set<UInt64> = Set((current.heldMessages + restored.takenMessages).map(\.firstNumber))
        let kept: Set<UInt64> = held.union(current.queuedMessages.map(\.firstNumber))
        var seen: Set<UInt64> = []
        return current.takenMessages.filter { message in
            let isReverted: Bool =
                message.firstNumber > restored.lastNumber && !kept.contains(message.firstNumber)
            return isReverted && message.keyHash == 0 && seen.insert(message.firstNumber).inserted
        }
    }

    private mutating func compareKeys(requeuing requeued: [TakenMessage], with taken: [UInt64: InputDigest]) {
        let repeated: [TakenMessage] = restored.heldMessages + Self.inDeliveryOrder(requeued)
        guard current.hasLineage(of: restored) else {
            withNewKeys = repeated.sorted { $0.number < $1.number }
            return
        }
        let reachable: Set<InputDigest> = reachableDigests(taking: requeued)
        let keepsKeys: [Bool?] = repeated.map { taken[$0.number].map(reachable.contains) }
        // A digest covers all earlier messages, so a match also proves the keys of pruned iterations.
        let isSameCourse: Bool = current.run != nil && reachable.contains(current.latestDigest)
        let provenCount: Int = isSameCourse ? repeated.count : (keepsKeys.lastIndex(of: true) ?? -1) + 1
        for (index, message) in repeated.enumerated() {
            if keepsKeys[index] == false {
                withNewKeys.append(message)
            } else if index >= provenCount {
                withUnknownKeys.append(message)
            }
        }
        withNewKeys.sort { $0.number < $1.number }
    }

    /// Returns the digests that the restored run has had, and those that it gets by taking `messages`.
    private func reachableDigests(taking messages: [TakenMessage]) -> Set<InputDigest> {
        let queues: Set<String> = Set(messages.map(\.queue))
        let lowestPriority: UInt8 = messages.map(\.priority).min() ?? .max
        let overtaking: [QueuedMessage] = current.queuedMessages.filter {
            queues.contains($0.queue) && $0.priority > lowestPriority
        }
        var core = WorkflowCore(startedAt: 0, input: restored.latestDigest)
        var digests: Set<InputDigest> = Set(restored.digestsByMessage.values)
        digests.insert(core.inputDigest(in: .root))
        for message in Self.inDeliveryOrder(messages + overtaking.map(Self.taken)) {
            core.addToDigest([message], at: .root)
            digests.insert(core.inputDigest(in: .root))
        }
        return digests
    }

    private static func inDeliveryOrder(_ messages: [TakenMessage]) -> [TakenMessage] {
        messages.sorted { $0.priority == $1.priority ? $0.number < $1.number : $0.priority > $1.priority }
    }

    private static func taken(_ message: QueuedMessage) -> TakenMessage {
        TakenMessage(
            number: message.number, queue: message.queue, body: message.body, requester: nil,
            priority: message.priority, keyHash: message.keyHash)
    }
}

extension ImageMessages {
    /// The deliveries in the history, oldest first.
    fileprivate var takenMessages: [TakenMessage] {
        currentEntries.sorted { $0.sequence < $1.sequence }.flatMap { entry -> [TakenMessage] in
            guard case .next(_, let taken?) = entry.operation else { return [] }
            return taken
        }
    }

    /// The digest after the latest delivery of each message in the history, by message number.
    fileprivate var digestsByMessage: [UInt64: InputDigest] {
        var digests: [UInt64: InputDigest] = [:]
        for entry in currentEntries.sorted(by: { $0.sequence < $1.sequence }) {
            guard case .next(_, let taken?) = entry.operation else { continue }
            for message in taken { digests[message.number] = entry.inputDigest }
        }
        return digests
    }

    /// The digest after the last message that the run has taken.
    fileprivate var latestDigest: InputDigest {
        let entries: [HistoryEntry] = currentEntries.filter { [.next, .loop].contains($0.operation.kind) }
        let latest: HistoryEntry? = entries.max {
            ($0.recordedAt, $0.sequence) < ($1.recordedAt, $1.sequence)
        }
        return latest?.inputDigest ?? run?.inputDigest ?? .empty
    }
}
