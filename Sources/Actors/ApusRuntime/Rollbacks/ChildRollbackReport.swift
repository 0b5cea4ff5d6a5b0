import ApusActorData
import ApusProtocol
import ApusWorkflowCore

/// The response of a child run that its parent has rolled back. Only the child knows whether work remains.
struct ChildRollbackReport {
    let state: RollbackState
    /// Why the child is not reported as rolled back.
    let detail: String?
    /// Whether a restart of the child repeats no effect. A child that is rolled back can still have executed
    /// operations without a rollback.
    var isRepeatable: Bool = false

    var payload: Payload {
        Payload.object([
            "rollbackState": state.rawValue, "detail": detail, "repeatable": isRepeatable.nilIfFalse,
        ])
    }

    /// Whether the recorded reply to the rollback of a child reports that a restart repeats no effect.
    static func showsRepeatableChild(in reply: [UInt8]) -> Bool {
        guard case .success(.output(let output))? = try? ReplyRecord.decode(reply) else { return false }
        return output["repeatable"]?.boolean == true
    }

    /// Returns the state in a child's response. A response from before format version 10 is null.
    static func state(in response: [UInt8]) -> RollbackState {
        Payload(response)["rollbackState"]?.string.flatMap(RollbackState.init) ?? .unknown
    }

    /// Whether the recorded reply to the rollback of a child reports work that may stay in effect.
    static func showsRemainingWork(in reply: [UInt8]) -> Bool {
        guard case .success(.output(let output))? = try? ReplyRecord.decode(reply),
            let state = output["rollbackState"]?.string.flatMap(RollbackState.init)
        else { return false }
        return state == .notRolledBack || state == .unknown
    }
}

extension ChildRollbackReport {
    /// Describes a run that has ended after the rollback of all its pending work.
    init(of run: RunRecord, entries: [HistoryEntry], owed: OwedItems) {
        let rollbacks = RollbackStates(
            of: run, owed: owed, unstarted: UnstartedRollbacks(in: entries),
            cancelledBranches: BranchCancellation.cancelledBranches(entries))
        let states: Set<RollbackState> = Set(entries.compactMap(rollbacks.state))
        // The history does not show whether final work had a rollback, so it cannot rank mixed results.
        let partial: RollbackState = states.contains(.rolledBack) ? .unknown : .notRolledBack
        if let step = entries.last(where: \.operation.hasIrreversibleResult)?.path {
            self.init(
                state: partial, detail: "the child keeps its work up to the irreversible step \"\(step)\"")
        } else if let checkpoint = Self.lastCheckpointAfterWork(in: entries) {
            self.init(state: partial, detail: "the child keeps its work before checkpoint \"\(checkpoint)\"")
        } else if states.contains(.notRolledBack) {
            self.init(state: partial, detail: "the child has not rolled back some of its operations")
        } else if !states.isSubset(of: [.rolledBack, .notApplicable]) {
            self.init(state: .unknown, detail: "the state of one of the child's rollbacks is unknown")
        } else if entries.contains(where: \.mayConfirmMessage) {
            self.init(
                state: .unknown, detail: "the child keeps its work for the messages that it has handled")
        } else if Self.lacksIterations(entries) {
            self.init(state: .unknown, detail: "the child's history no longer has all iterations of a loop")
        } else {
            self.init(state: .rolledBack, detail: nil)
        }
    }

    private static func lastCheckpointAfterWork(in entries: [HistoryEntry]) -> HistoryPath? {
        let effects: Set<OperationKind> = [.step, .turn, .call, .send]
        let work: [HistoryEntry] = entries.filter { effects.contains($0.operation.kind) }
        guard let first = work.map(\.sequence).min() else { return nil }
        return entries.last { $0.operation == .checkpoint && $0.sequence > first }?.path
    }

    /// Whether a loop has dropped an iteration, which may have contained a checkpoint.
    private static func lacksIterations(_ entries: [HistoryEntry]) -> Bool {
        var retained: [ArraySlice<PathComponent>: Set<UInt64>] = [:]
        for entry in entries {
            for case (let depth, .iteration(let number)) in entry.path.components.enumerated() {
                retained[entry.path.components[..<depth], default: []].insert(number)
            }
        }
        return entries.contains { entry in
            guard case .loop(let current, _, _) = entry.operation else { return false }
            let numbers: Set<UInt64> = retained[entry.path.components[...]] ?? []
            return UInt64(numbers.count { $0 < current }) < current
        }
    }
}

extension HistoryEntry {
    /// Whether this is the outcome of a consumer's handler, whose success or reply makes its work final.
    fileprivate var mayConfirmMessage: Bool { path.components.last == .handler }
}

extension PathComponent {
    /// The scope of a body of `consume`.
    static let handler: PathComponent = .name(MessageHandlers.scopeName)
}

extension DescribedActor {
    func rollbackReport(of run: RunRecord) throws -> ChildRollbackReport {
        let history: WorkflowCore = try history(of: run)
        var report = try ChildRollbackReport(of: run, entries: history.entries, owed: owedItems())
        if report.state == .rolledBack {
            report.isRepeatable = try !storedRun(run, history).hasUnreversedEffects
        }
        return report
    }
}
