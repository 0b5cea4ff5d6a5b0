import ApusActorCore
import ApusStorage
import ApusWorkflowCore

/// Predicts which messages a restored run processes again under new idempotency keys.
///
/// A step's key includes the digest of all messages that its branch has taken. It stays the same only if the
/// restored run reaches the digest with which the current run took the message. The prediction assumes one
/// branch, so it can name too many messages of a run with several.
package struct RepeatedMessages {
    private let current: ImageMessages
    private let restored: ImageMessages
    private let isUndo: Bool

    package init(restoring image: ActorImage, over run: CurrentRun, isUndo: Bool) {
        current = ImageMessages(run)
        restored = ImageMessages(image)
        self.isUndo = isUndo
    }

    /// The messages that the current run has begun or finished, and whose steps can get new keys.
    package var withNewKeys: [TakenMessage] {
        guard restored.run?.hasWorkflowEnded != true else { return [] }
        let held: [TakenMessage] = restored.heldMessages
        let requeued: [TakenMessage] = begunMessagesToRequeue
        let repeated: [TakenMessage] = (held + requeued).sorted { $0.number < $1.number }
        guard hasSameKeySeed else { return repeated }

        let reachable: Set<InputDigest> = reachableDigests(taking: requeued)
        let taken: [UInt64: InputDigest] = current.digestsByMessage
        let matching: [UInt64] = repeated.map(\.number).filter { taken[$0].map(reachable.contains) == true }
        // A loop prunes its old iterations. Their keys differ only if another restore has changed the run's
        // course, and a later digest that matches rules that out.
        let followsRestore: Bool = isUndo || current.run?.lastRestore != restored.run?.lastRestore
        let hasSameCourse: Bool = !matching.isEmpty || reachable.contains(current.latestDigest)
        return repeated.filter { message in
            guard let digest = taken[message.number] else { return followsRestore && !hasSameCourse }
            return !reachable.contains(digest)
        }
    }

    /// Whether no restart, rewind or deletion separates the two runs. Each of them changes all keys.
    private var hasSameKeySeed: Bool {
        guard let old = restored.run, let new = current.run else { return true }
        return old.startedAt == new.startedAt && old.lineage.rewinds == new.lineage.rewinds
    }

    /// The messages that have left the current run's queues, and that the restored run will find in its own.
    private var begunMessagesToRequeue: [TakenMessage] {
        let waiting: Set<UInt64> = Set(current.queuedMessages.map(\.number))
        let older: [QueuedMessage] = restored.queuedMessages.filter { !waiting.contains($0.number) }
        let newer: [TakenMessage] = current.heldMessages.filter { $0.firstNumber > restored.lastNumber }
        return older.map(Self.taken) + newer
    }

    /// Returns the digests that the restored run has had, and those that it gets by taking `messages`.
    private func reachableDigests(taking messages: [TakenMessage]) -> Set<InputDigest> {
        let queues: Set<String> = Set(messages.map(\.queue))
        let lowestPriority: UInt8 = messages.map(\.priority).min() ?? .max
        let overtaking: [QueuedMessage] = current.queuedMessages.filter {
            queues.contains($0.queue) && $0.priority > lowestPriority
        }
        let inDeliveryOrder: [TakenMessage] = (messages + overtaking.map(Self.taken)).sorted {
            $0.priority == $1.priority ? $0.number < $1.number : $0.priority > $1.priority
        }
        var core = WorkflowCore(startedAt: 0, input: restored.latestDigest)
        var digests: Set<InputDigest> = Set(restored.digestsByMessage.values)
        digests.insert(core.inputDigest(in: .root))
        for message in inDeliveryOrder {
            core.addToDigest([message], at: .root)
            digests.insert(core.inputDigest(in: .root))
        }
        return digests
    }

    private static func taken(_ message: QueuedMessage) -> TakenMessage {
        TakenMessage(
            number: message.number, queue: message.queue, body: message.body, requester: nil,
            priority: message.priority, keyHash: message.keyHash)
    }
}

extension ImageMessages {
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
