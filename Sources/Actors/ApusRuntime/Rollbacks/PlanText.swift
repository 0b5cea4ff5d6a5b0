import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Describes a plan. A preview and a response use the same text.
struct PlanText {
    /// The number of operations or messages that one clause names.
    static let listedMax: Int = 10

    static let repeatedEffectsTitle: String = "these external effects will be repeated"
    static let repeatedLoopsTitle: String = """
        these loops will repeat their pruned iterations, whose work is not rolled back, even if it precedes \
        a checkpoint
        """
    static let restartedChildrenTitle: String = """
        these child runs will be started again, and repeat any work before a checkpoint, which is not rolled \
        back
        """
    static let unreversedTitle: String = "these operations are not rolled back"

    private static let chatLoop: PathComponent = .name("chat")

    private let plan: RunPlan

    init(_ plan: RunPlan) { self.plan = plan }

    var totals: PlanTotals {
        var totals = PlanTotals()
        totals.rolledBack = plan.awaited.count - pruned.count
        totals.unreversed = plan.unreversed.count + plan.unreversedChildren.count
        totals.repeated = plan.repeatedEffects.count + plan.repeatedLoops.count
        totals.owed = plan.owed.count + plan.abandoned.count + pruned.count
        totals.redelivered = plan.messages(.returned, .returnedAfterRollback).count
        totals.deadLetters = plan.messages(.deadLetter).count
        totals.notRedelivered = plan.messages(.consumed, .discarded).count
        totals.deleted = plan.messages(.deleted).count
        return totals
    }

    /// Returns the clauses that follow the outcome of a cancellation, a restart or a rewind.
    /// - Parameter replaysChat: Whether the run continues inside a chat's loop. A restarted chat instead
    ///   gives each unfinished call an error result, so it repeats no call.
    func consequences(for kind: any ActorKindDefinition, replaysChat: Bool) -> String {
        guard kind.hasChat else { return consequences }
        // The transcript decides which operations of a chat run again, and a plan cannot read it.
        var certain: RunPlan = plan
        let effects: [HistoryPath] =
            Self.removeChatPaths(from: &certain.repeatedEffects)
            + Self.removeChatLoops(from: &certain.repeatedLoops)
            + Self.removeChatPaths(from: &certain.restartedChildren)
        let turns: [HistoryPath] = Self.removeChatPaths(from: &certain.repeatedTurns)
        guard replaysChat else { return PlanText(certain).consequences }
        let clauses: [String?] = [
            Self.clause(
                """
                a chat continues from its transcript and may not repeat these external effects, so confirm a \
                duplicate before you reverse it
                """, effects),
            Self.clause("these turns of the chat keep their changes and may run again", turns),
        ]
        return PlanText(certain).consequences + Self.joined(clauses)
    }

    /// The plan without the work of a chat, which continues from its transcript and repeats no call.
    func planOutsideChat(of kind: any ActorKindDefinition) -> RunPlan {
        guard kind.hasChat else { return plan }
        var outside: RunPlan = plan
        _ = Self.removeChatPaths(from: &outside.repeatedEffects)
        _ = Self.removeChatLoops(from: &outside.repeatedLoops)
        _ = Self.removeChatPaths(from: &outside.restartedChildren)
        _ = Self.removeChatPaths(from: &outside.discardedRollbacks)
        // The transcript recognizes the prompt that the chat is answering when it returns.
        let answering: [PlannedMessage] = plan.messages.filter { planned in
            guard case .held(let next, _) = planned.place else { return false }
            return Self.isInChat(next)
        }
        let numbers = Set(answering.map(\.message.number))
        outside.usedMessages.removeAll { numbers.contains($0.number) }
        return outside
    }

    /// Whether a path is inside the loop of `Workflow.chat`, rather than in a step or a branch of that name.
    private static func isInChat(_ path: HistoryPath) -> Bool {
        zip(path.components, path.components.dropFirst()).contains { outer, inner in
            guard outer == chatLoop else { return false }
            if case .iteration = inner { return true }
            return inner == PrunedRollbacks.component
        }
    }

    /// Removes and returns the paths that belong to the loop of `Workflow.chat`.
    private static func removeChatPaths(from paths: inout [HistoryPath]) -> [HistoryPath] {
        let removed: [HistoryPath] = paths.filter(isInChat)
        paths.removeAll(where: isInChat)
        return removed
    }

    /// Like `removeChatPaths`, for a list of loops, which can have the chat's loop itself.
    private static func removeChatLoops(from loops: inout [HistoryPath]) -> [HistoryPath] {
        let own: [HistoryPath] = loops.filter { $0.components.last == chatLoop }
        loops.removeAll(where: own.contains)
        return own + removeChatPaths(from: &loops)
    }

    private var consequences: String {
        let clauses: [String?] = [
            Self.clause(
                "these operations are rolled back first",
                plan.awaited.filter { !$0.isPruned }.map(\.operation)),
            Self.clause(
                """
                these pruned rollbacks of loops become owed, so a restart or a rewind without --abandon \
                waits until you resolve them
                """, pruned),
            Self.clause(Self.repeatedEffectsTitle, plan.repeatedEffects),
            Self.clause(Self.repeatedLoopsTitle, plan.repeatedLoops),
            Self.clause(Self.restartedChildrenTitle, plan.restartedChildren),
            Self.clause("these turns keep their changes and will run again", plan.repeatedTurns),
            redeliveries(.returned, ""), redeliveries(.returnedAfterRollback, " if the rollback succeeds"),
            messages(.deadLetter, "these messages are kept as dead letters"),
            messages(.consumed, "these messages will not return"),
            messages(.discarded, "these messages are discarded"), expired,
            Self.clause("these rollbacks become owed", plan.abandoned), owed, withdrawn, unreversed,
            abandonedDoubts,
            Self.clause(
                "these child runs are not rolled back with this run, so the work of a completed child stays",
                plan.unreversedChildren),
            Self.clause(
                "these child runs are cancelled and rolled back, unless they have completed",
                plan.cancelledChildren),
        ]
        return Self.joined(clauses)
    }

    /// The clauses that follow the outcome of a command on queued messages.
    var queueConsequences: String {
        Self.joined([
            Self.clause(Self.repeatedEffectsTitle, plan.repeatedEffects),
            messages(.deadLetter, "these messages owe rollbacks, and are not moved without --abandon"), owed,
        ])
    }

    var deletionClauses: [String] {
        let clauses: [String?] = [
            lostOwed, lostUnfinished, unreversed, abandonedDoubts,
            messages(.deleted, "these messages are lost while the run handles them"),
        ]
        return clauses.compactMap { $0 }
    }

    /// The clauses that follow the outcome of a recovery.
    var recoveryConsequences: String {
        let count: Int = plan.messages(.returned).count
        let letters: String = count == 1 ? "1 dead letter returns" : "\(count) dead letters return"
        let returned: String? = count > 0 ? "\(letters) to the run" : nil
        let doubts: String? = Self.clause("these operations stay in doubt", plan.doubts)
        return Self.joined([returned, expired, withdrawn, Self.unreachable(plan.owed), doubts])
    }

    var lostOwed: String? { Self.clause("these owed rollbacks are lost", plan.owed) }

    var lostUnfinished: String? { Self.clause("these unfinished rollbacks are lost", plan.abandoned) }

    var usedMessages: String? {
        guard !plan.usedMessages.isEmpty else { return nil }
        return "the run has already used these messages: \(Self.list(plan.usedMessages))"
    }

    var abandonedDoubts: String? {
        Self.clause("these operations in doubt may have taken effect, and are no longer listed", plan.doubts)
    }

    private var withdrawn: String? {
        let recovery: RunRecovery? = plan.recovery ?? plan.rewind?.recovery
        return Self.clause(
            "the run keeps the work of these pruned iterations, so their rollbacks are not owed",
            (recovery?.withdrawnLists ?? []).map(\.operation))
    }

    func refusal(given rollbacks: Rollbacks) -> ActorError? {
        switch plan.refusal {
        case nil: return nil
        case .rewind(let rejection): return ActorError(.notRecoverable, rejection.description)
        case .recovery(let rejection):
            return .notRecoverable(rejection.description + Self.joined([Self.unreachable(plan.owed)]))
        case .deletedMessages(let messages):
            return .notRecoverable(
                """
                the run would continue with messages that were deleted \
                (\(Self.list(messages))); use `restart`, or `rewind` to the operation that received them
                """)
        case .severalSteps(let paths):
            return .validation(
                "several steps are retrying; pass --step with one of \(Self.list(paths))", field: "step")
        case .inDoubt(let paths):
            let name: String = paths.count == 1 ? Remedy.quoted(paths[0].description) : "PATH"
            return .notRecoverable(
                """
                these operations are in doubt: \(Self.list(paths)); find out whether each has taken effect; \
                if so, use `complete --step \(name) --result JSON`; otherwise use `fail --step \(name)` or \
                `recover --repeat \(name)`
                """)
        case .unsettled(let paths):
            return .notRecoverable(
                """
                these irreversible steps may have taken effect: \(Self.list(paths)); repeat the command when \
                their outcome is known, or settle them with `complete` or `fail`
                """)
        case .queueFull: return ActorError(.queueFull, "the queue has no room for the messages")
        case .owed(let owed):
            let remedies: String = Self.joined([
                Self.clause(
                    "retry these with `recover`, or finish them by hand and use `complete` (see `runs owed`)",
                    owed.filter(rollbacks.canRetry)),
                Self.unreachable(owed.filter { !rollbacks.canRetry($0) }),
                "pass --abandon to repeat the work anyway",
            ])
            return ActorError(
                .rollbackOwed, "the command would repeat work whose rollback is owed" + remedies)
        }
    }

    /// Warns of the rollbacks that can be owed after a restart or a rewind has discarded their history.
    func lostRetries(given rollbacks: Rollbacks, _ options: RepeatOptions) -> String {
        func isDiscarded(_ reference: RollbackReference) -> Bool {
            plan.rewind?.recovery.deletedSequences.contains(reference.id) ?? true
        }
        let lost: [RollbackReference] = (plan.owed + plan.abandoned).filter(isDiscarded)
        // Any other failure stalls the command, which keeps the history.
        let atRisk: [RollbackReference] = plan.awaited.filter(isDiscarded).filter { reference in
            if options.abandons { return true }
            return plan.rewind == nil && rollbacks.isOfConsumer(reference)
        }
        return Self.joined([
            Self.clause(
                "without --rollback, these rollbacks can never be retried", lost.filter(rollbacks.canRetry)),
            Self.clause(
                "if these rollbacks fail, they can never be retried", atRisk.filter(rollbacks.canRetry)),
        ])
    }

    static func unreachable(_ rollbacks: [RollbackReference]) -> String? {
        let remedy: String = "read their errors in `runs owed`, finish them by hand and use `resolve`"
        return clause("a replay cannot reach these owed rollbacks, so \(remedy)", rollbacks)
    }

    private var expired: String? {
        guard !plan.expiredMessages.isEmpty else { return nil }
        let messages: String = Self.list(plan.expiredMessages)
        return """
            the run continues with these messages, whose dead letters have expired or were deleted: \
            \(messages)
            """
    }

    private var pruned: [RollbackReference] { plan.awaited.filter(\.isPruned) }

    private var owed: String? { Self.clause("these rollbacks stay owed", plan.owed) }

    private var unreversed: String? {
        Self.clause(Self.unreversedTitle, plan.unreversed.map(\.operation))
    }

    private func redeliveries(_ fate: PlannedMessage.Fate, _ condition: String) -> String? {
        let count: Int = plan.messages(fate).count
        guard count > 0 else { return nil }
        return "\(count) \(count == 1 ? "message" : "messages") will be redelivered\(condition)"
    }

    private func messages(_ fate: PlannedMessage.Fate, _ title: String) -> String? {
        let messages: [TakenMessage] = plan.messages(fate).map(\.message)
        return messages.isEmpty ? nil : "\(title): \(Self.list(messages))"
    }

    // MARK: Lists

    static func joined(_ clauses: [String?]) -> String {
        clauses.compactMap { $0 }.map { "; " + $0 }.joined()
    }

    static func clause(_ title: String, _ paths: [HistoryPath]) -> String? {
        paths.isEmpty ? nil : "\(title): \(list(paths))"
    }

    static func clause(_ title: String, _ rollbacks: [RollbackReference]) -> String? {
        rollbacks.isEmpty ? nil : "\(title): \(list(rollbacks))"
    }

    static func clause(_ title: String, _ queues: [QueueSummary]) -> String? {
        queues.isEmpty ? nil : "\(title): " + abridged(queues.map { "\($0.count) in \"\($0.name)\"" })
    }

    static func list(_ paths: [HistoryPath]) -> String { abridged(paths.map { "\"\($0)\"" }) }

    static func list(_ rollbacks: [RollbackReference]) -> String {
        abridged(rollbacks.map { "\"\($0.operation)\" (ID \($0.id))" })
    }

    static func list(_ messages: [TakenMessage]) -> String {
        abridged(messages.map { "\($0.number) in \"\($0.queue)\"" })
    }

    static func abridged(_ names: [String]) -> String { names.abridged(to: listedMax) }
}

extension ActorKindDefinition {
    /// Only a chat's queue has a cleanup hook.
    fileprivate var hasChat: Bool { queues.values.contains { $0 is any CleanupHook } }
}
