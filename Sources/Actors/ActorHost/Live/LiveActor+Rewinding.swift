import Apus
import ByteCoding
import ClientProtocol
import MailboxCore
import PartitionStore
import WorkflowCore

/// Runs that people let go back, or begin anew.
extension LiveActor {
    // MARK: Going back

    func rewind(_ steering: Steering, _ request: ShardRequest, to step: String, isPreview: Bool) throws {
        // A preview cuts nothing off.
        if !isPreview || run.onlyAttempt == nil { try admit(.rewind, request) }
        try loadHistory()
        let entries = run.entriesIfInterrupted(at: now)
        let plan = try rewind(to: step, in: entries)
        var interrupted = InterruptedSteps(in: entries)
        interrupted.keep(plan.recovery.deleted)
        var outcome = "\"\(plan.target)\"" + clause(for: interrupted) + Self.describe(plan)
        if entries.contains(where: {
            $0.operation.kind == .call && plan.recovery.deleted.contains($0.sequence)
        }) {
            outcome += childRunClause
        }
        if isPreview { return answer(request, "the run would be rewound to \(outcome)") }
        let rollbacks = try rollbacks(of: interrupted)
        try takeHold(needsCode: true)
        interruptSteps(isFinal: true)
        guard rollbacks.isEmpty else {
            let command = PendingCommand(.rewind(to: "\(plan.target)"), after: rollbacks)
            return postpone(command, [], steering, request, "the run will be rewound to \(outcome)")
        }
        closeRun()
        let operations = try performRewind(to: "\(plan.target)")
        let (memory, tell) = note(steering, request, "the run was rewound to \(outcome)")
        goOn(operations + memory, tell)
    }

    private func performRewind(to step: String) throws -> [TurnOperation] {
        let rewind = try rewind(to: step, in: run.history.entries)
        run.noteRewind()
        log.actors.stalled.remove(id)
        return apply(rewind.recovery)
            + rewind.returned.map { putBack($0, after: .zero, delivery: $0.delivery) }
    }

    private func rewind(to step: String, in entries: [HistoryEntry]) throws -> RunRewind {
        // A core that has asked for nothing yet: this one also has places of operations without a record.
        var history = run.record.emptyCore
        history.restore(all: entries)
        do throws(RewindRefusal) {
            return try history.rewind(to: step, at: now.rawValue, isQueued: { mailbox.holds($0) })
        } catch {
            throw ActorError("not_recoverable", error.description, group: "actor")
        }
    }

    /// What has happened already, for whoever is to decide.
    private static func describe(_ rewind: RunRewind) -> String {
        func list(_ paths: [HistoryPath]) -> String {
            paths.prefix(10).map { "\"\($0)\"" }.joined(separator: ", ") + (paths.count > 10 ? ", …" : "")
        }
        var parts: [String] = []
        if !rewind.repeated.isEmpty {
            parts.append("these external effects will be repeated: \(list(rewind.repeated))")
        }
        if !rewind.turns.isEmpty {
            parts.append("these turns keep their changes and will run again: \(list(rewind.turns))")
        }
        if !rewind.returned.isEmpty {
            let count = rewind.returned.count
            parts.append(
                count == 1 ? "1 message will be redelivered" : "\(count) messages will be redelivered")
        }
        return parts.map { "; " + $0 }.joined()
    }

    // MARK: Beginning anew

    func restart(_ steering: Steering, _ request: ShardRequest, input: [UInt8]?) throws {
        try admit(.restart, request)
        if let input { try turns.validate { try kind.validate(input: input) } }
        try loadHistory()
        let entries = run.entriesIfInterrupted(at: now)
        let interrupted = InterruptedSteps(in: run.record.status.hasEnded ? [] : entries)
        var outcome = (input == nil ? "" : " with new input") + clause(for: interrupted)
        if entries.contains(where: { $0.operation.kind == .call }) { outcome += childRunClause }
        let rollbacks = try rollbacks(of: interrupted)
        try takeHold(needsCode: true)
        if let parent = request.parent { run.link(to: parent, isNew: false) }
        var operations: [TurnOperation] = []
        if !run.record.status.hasEnded {
            interruptSteps(isFinal: true)
            // The new run takes what this one has not completed.
            operations += takeBack(from: scopesUnderWay)
        }
        guard rollbacks.isEmpty else {
            let command = PendingCommand(.restart(input: input), after: rollbacks)
            return postpone(command, operations, steering, request, "the run will be restarted" + outcome)
        }
        closeRun()
        operations += performRestart(input: input)
        let (memory, tell) = note(steering, request, "the run was restarted" + outcome)
        goOn(operations + memory, tell)
    }

    private func performRestart(input: [UInt8]?) -> [TurnOperation] {
        var operations: [TurnOperation] = []
        if run.record.life.firstSequence > 1 {
            // One previous run is kept.
            let last = TurnOperation.itemID(run.record.life.firstSequence - 1)
            operations.append(.deleteRange(.history, from: TurnOperation.itemID(0), through: last))
        }
        previousEntries = run.restart(at: now)
        (code.compensations, hasWorked) = ([:], nil)
        if let input {
            give(input: input)
            operations.append(.set(.input, input))
        }
        digestInput()
        log.actors.stalled.remove(id)
        return operations
    }

    /// Tells the operator what happens to child runs whose `start` is executed again.
    private var childRunClause: String {
        shard.store.formatVersion >= .v3
            ? "; a child run is restarted when this run starts it again, unless it predates release 0.3"
            : "; any child run that exists already keeps its input and its result"
    }

    // MARK: Compensating interrupted steps first

    /// The compensations that must run before a command discards these steps. A stalled run cannot run any.
    private func rollbacks(of interrupted: InterruptedSteps) throws(ActorError) -> Set<UInt64> {
        guard !run.record.status.hasEnded, run.record.status != .stalled else { return [] }
        let due = run.history.rollbacksOfOpenSteps(under: .root)
        let paths = Set(interrupted.entries.map(\.path.components))
        let rollbacks = run.history.entries.filter {
            due.contains($0.sequence) && paths.contains(Array($0.path.components.dropLast()))
        }
        guard rollbacks.isEmpty || shard.store.formatVersion >= .v3 else {
            throw .upgradePending("compensating an interrupted step before a rewind or a restart", needs: .v3)
        }
        return Set(rollbacks.map(\.sequence))
    }

    private func postpone(
        _ command: PendingCommand, _ operations: [TurnOperation], _ steering: Steering,
        _ request: ShardRequest, _ outcome: String
    ) {
        run.postpone(command, "interrupted steps are compensated before the \(command.name)", at: now)
        let (memory, tell) = note(
            steering, request, outcome + "; the interrupted steps are compensated first")
        goOn(operations + memory, tell)
    }

    /// Performs a postponed command whose compensations have ended.
    func perform(pending command: PendingCommand) {
        do {
            switch command.action {
            case .rewind(let step):
                _ = try rewind(to: step, in: run.history.entries)
                closeRun()
                goOn(try performRewind(to: step)) {}
            case .restart(let input):
                closeRun()
                goOn(performRestart(input: input)) {}
            }
        } catch {
            stall("the \(command.name) cannot be completed: \(publicError(error, of: command.name).message)")
        }
    }
}
