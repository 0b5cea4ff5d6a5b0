import ApusBackup
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Describes the external effects that a restored run does not know of.
///
/// There is no warning only if the run has recorded nothing since the image. Otherwise, the warnings name the
/// hazards that the history shows, and state why that history may be incomplete.
struct EffectWarnings {
    private static let namedCountMax: Int = 20

    private(set) var all: [String] = []

    /// - Parameter run: Nil if the actor does not exist.
    init(restoring image: ActorImage, over run: CurrentRun?, owed: [ListOwedRollbacks.Rollback], isUndo: Bool)
    {
        // An empty image destroys the actor, so no run continues from it.
        let restoresRun: Bool = image.head != nil
        if let run {
            let rollbacks = RevertedRollbacks(restoring: image, over: run, owed: owed)
            addUnfinished(rollbacks)
            if restoresRun {
                addSettled(rollbacks)
            } else {
                addCancelled(children: run.record?.children ?? [])
            }
        }
        guard restoresRun else { return }
        let messages = RepeatedMessages(restoring: image, over: run)
        add(messages)
        let work = RevertedWork(since: image, in: run, isUndo: isUndo)
        // A history with a gap cannot distinguish a removed message from a processed one.
        if work.gap == nil { addRemoved(messages.returningUntaken) }
        add(work, uncertain: messages.withUnknownKeys)
    }

    private mutating func addCancelled(children: [String]) {
        guard let names = Self.list(children) else { return }
        all.append(
            """
            destroying the actor cancels the unfinished runs of its children, and a second --undo does not \
            resume them: \(names)
            """)
    }

    private mutating func addRemoved(_ messages: [TakenMessage]) {
        guard let names = Self.list(messages) else { return }
        all.append(
            """
            these messages have left their queues, and will be queued again: \(names); if you had purged or \
            cancelled one, pause the run first, and remove it afterward with `apus queues cancel`
            """)
    }

    private mutating func addUnfinished(_ rollbacks: RevertedRollbacks) {
        guard let names = Self.list(rollbacks.unfinished) else { return }
        all.append(
            """
            the restore discards the unfinished rollbacks of \(names); let them finish first, or save the \
            output of `apus runs owed` and reverse those operations by hand
            """)
    }

    private mutating func addSettled(_ rollbacks: RevertedRollbacks) {
        if let names = Self.list(rollbacks.completed) {
            all.append(
                """
                these operations were rolled back since the copy was made: \(names); the restored run can \
                treat them as done, such as a refunded payment as paid, so redo them by hand, or rewind the \
                run to the first
                """)
        }
        if let names = Self.list(rollbacks.owedAgain) {
            all.append(
                """
                the settled rollbacks of \(names) will be owed again; clear them with `apus runs resolve`, \
                and do not reverse those operations by hand
                """)
        }
    }

    private mutating func add(_ messages: RepeatedMessages) {
        if let names = Self.list(messages.withNewKeys) {
            all.append(
                """
                the run has already begun or finished these messages, and their steps can repeat under new \
                idempotency keys: \(names); a service can then apply an effect, such as a payment, twice, \
                unless the step sends a business key, such as the payment's ID
                """)
        }
        if let names = Self.list(messages.returningDeadLetters) {
            all.append(
                """
                these dead letters return: \(names); if one has since been processed, remove it with \
                `apus queues cancel`, because another redelivery can repeat its effects
                """)
        }
        if let names = Self.list(messages.revertedWithoutKey) {
            all.append(
                """
                these reverted messages had no key: \(names); a new message with the same body can get their \
                steps' idempotency keys, so that a service skips its effects; give the next message a \
                deduplication key
                """)
        }
    }

    private mutating func add(_ work: RevertedWork, uncertain: [TakenMessage]) {
        let children: String = work.hasChildren ? "; its children's effects were not compared" : ""
        if let gap = work.gap {
            let messages: String = Self.list(uncertain).map { " (messages \($0))" } ?? ""
            all.append(
                """
                cannot list the run's effects since the copy was made, because \(gap.cause); steps can \
                repeat under new keys\(messages), reuse the keys of reverted messages, or rely on work that \
                was rolled back; check the records of your services first\(children)
                """)
        } else if work.hasNewEntries {
            all.append(
                """
                the run has continued since the copy was made, and its effects on services and other actors \
                remain; review them with `apus runs show` first\(children)
                """)
        }
    }

    private static func list(_ messages: [TakenMessage]) -> String? {
        list(messages.map { "\($0.number) in \($0.queue)" })
    }

    /// Returns the first names and the number of further ones, or nil if there are none.
    private static func list(_ names: [String]) -> String? {
        guard !names.isEmpty else { return nil }
        let first: String = names.prefix(namedCountMax).joined(separator: ", ")
        return names.count > namedCountMax ? "\(first) and \(names.count - namedCountMax) more" : first
    }
}

extension RevertedWork.Gap {
    fileprivate var cause: String {
        switch self {
        case .missingActor: "the actor does not exist"
        case .unreadableHistory: "a part of its history is unreadable"
        case .otherLineage: "the run was restarted, rewound or created again"
        case .earlierRestore: "an earlier restore has replaced its history"
        case .prunedIterations: "a loop has pruned its older iterations"
        }
    }
}
