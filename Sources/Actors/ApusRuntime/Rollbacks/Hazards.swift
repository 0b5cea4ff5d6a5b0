import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The work that a command would repeat or forget, and that its request has not accepted (W300).
///
/// Every command that can repeat an effect or discard a rollback collects its hazards here. A preview reports
/// them, and any other request is refused.
struct Hazards {
    /// The number of paths above which the request is asked for their names.
    private static let pathsMax: Int = 10
    /// The number of names above which the request is asked for `*`.
    private static let namesMax: Int = 50

    private let accepted: Set<String>
    private var clauses: [String] = []
    private(set) var needs: Acceptance = Acceptance()

    init(accepting names: [String] = []) { accepted = Set(names) }

    /// Adds the operations that the request names neither by path nor by name.
    mutating func add(_ title: String, _ paths: [HistoryPath]) {
        guard !accepted.contains("*") else { return }
        let unnamed: [HistoryPath] = paths.filter { accepted.isDisjoint(with: [$0.description, $0.name]) }
        guard let clause = PlanText.clause(title, unnamed) else { return }
        require(unnamed.count > Self.pathsMax ? unnamed.map(\.name) : unnamed.map(\.description), clause)
    }

    /// Adds work that has no path. If `names` has `*`, only that accepts the work.
    mutating func add(_ clause: String, names: [String]) {
        let unnamed: [String] = names.filter { accepted.isDisjoint(with: [$0, "*"]) }
        if !unnamed.isEmpty { require(unnamed, clause) }
    }

    /// Adds a hazard that an option accepts, unless `clause` is nil.
    mutating func add(_ clause: String?, needing option: WritableKeyPath<Acceptance, Bool>) {
        guard let clause else { return }
        clauses.append(clause)
        needs[keyPath: option] = true
    }

    private mutating func require(_ names: [String], _ clause: String) {
        clauses.append(clause)
        var seen: Set<String> = []
        let all: [String] = (needs.repeats + names).filter { seen.insert($0).inserted }
        needs.repeats = all.count > Self.namesMax || seen.contains("*") ? ["*"] : all
    }

    /// Returns a preview with the hazards that `detail` does not list, and with the options that accept them.
    func preview(_ detail: String, _ totals: PlanTotals) -> RunCommandResult {
        guard !needs.isEmpty else { return .previewed(detail: detail, totals) }
        var totals: PlanTotals = totals
        totals.needs = needs
        let listed = Set(detail.split(separator: "; ").map { Self.title(of: String($0)) })
        let unlisted: [String] = clauses.filter { !listed.contains(Self.title(of: $0)) }
        return .previewed(detail: detail + PlanText.joined(unlisted + ["needs \(needs.flags)"]), totals)
    }

    /// Returns a clause without its operations, of which the request may have accepted some.
    private static func title(of clause: String) -> String {
        clause.firstRange(of: ": \"").map { String(clause[..<$0.lowerBound]) } ?? clause
    }

    /// Throws unless the request has accepted everything.
    func refuse(choices: @autoclosure () -> [Remedy]) throws(ActorError) {
        guard needs.isEmpty else { throw .acceptanceRequired(needs, because: clauses, choices: choices()) }
    }

    /// Like `refuse(choices:)`. The choices are `alternatives`, and the command with the options it lacks.
    func refuse(
        _ steering: Steering, at address: ActorAddress, alternatives: @autoclosure () -> [Remedy] = []
    ) throws(ActorError) {
        try refuse(choices: alternatives() + commands("To accept this", sending: steering, at: address))
    }

    /// Returns the complete commands that send `steering` with the options that it lacks.
    func commands(_ purpose: String, sending steering: Steering, at address: ActorAddress) -> [Remedy] {
        let choices: KeyValuePairs<String, Steering.Options> =
            needs.messages
            ? [
                ", and discard the messages": .discardMessages,
                ", and use the messages again": .redeliverMessages,
            ]
            : ["": []]
        return choices.compactMap { suffix, messages in
            Remedy(purpose + suffix, sending: steering.accepting(needs, messages: messages), at: address)
        }
    }
}

// MARK: The hazards of each plan

extension Hazards {
    /// Adds the work that a restart, a rewind or a skip repeats, or whose rollback it discards.
    mutating func addRepetitions(of plan: RunPlan, abandons: Bool) {
        // `--abandon` names the operations whose rollbacks are owed.
        let owed: Set<HistoryPath> = abandons ? Set((plan.owed + plan.abandoned).map(\.operation)) : []
        add(PlanText.repeatedEffectsTitle, plan.repeatedEffects.filter { !owed.contains($0) })
        add(PlanText.repeatedLoopsTitle, plan.repeatedLoops)
        add(PlanText.restartedChildrenTitle, plan.restartedChildren)
        for (title, paths) in Self.discardedRollbacks(of: plan) { add(title, paths) }
    }

    /// Adds the hazards of every command that continues or repeats a workflow.
    mutating func addContinuation(of plan: RunPlan, _ record: RunRecord) {
        let requests: String = PlanText.list(plan.failedRequests)
        add(
            "these requests will be executed, although their senders have received an error: \(requests)",
            names: plan.failedRequests.map(\.queue))
        guard record.mayBeReplaced else { return }
        let title: String =
            "the parent \(record.links.parent ?? "") may have replaced this run's work with a fallback"
        if let reopened = plan.recovery?.reopenedPaths.nonEmpty {
            add(title + ", and these operations will be retried", reopened)
        } else {
            add(title, names: ["*"])
        }
    }

    /// Adds the operations that a cancellation or a deletion leaves in effect without listing them as owed.
    mutating func addDiscardedRollbacks(of plan: RunPlan) {
        for (title, paths) in Self.discardedRollbacks(of: plan) {
            add(PlanText.clause(title, paths), needing: \.noRollback)
        }
    }

    /// A child that ends with the run reverses its own work, unless it has completed.
    private static func discardedRollbacks(of plan: RunPlan) -> KeyValuePairs<String, [HistoryPath]> {
        let cancelled = Set(plan.cancelledChildren)
        return [
            PlanText.unreversedTitle: plan.discardedRollbacks.filter { !cancelled.contains($0) },
            "these child runs keep their work if they have completed": plan.discardedRollbacks.filter(
                cancelled.contains),
        ]
    }
}
