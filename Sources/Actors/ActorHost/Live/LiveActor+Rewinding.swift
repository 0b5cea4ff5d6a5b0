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
        let plan = try rewind(to: step)
        if isPreview { return answer(request, "the run would be rewound to \(Self.describe(plan))") }
        try takeHold(needsCode: true)
        interruptSteps()
        closeRun()
        // With the attempts that were cut off just now.
        let rewind = try rewind(to: step)
        run.noteRewind()
        let operations =
            apply(rewind.recovery)
            + rewind.returned.map { putBack($0, after: .zero, delivery: $0.delivery) }
        shard.parkedRuns.remove(timerKey)
        let (memory, tell) = note(steering, request, "the run was rewound to \(Self.describe(rewind))")
        goOn(operations + memory, tell)
    }

    private func rewind(to step: String) throws -> RunRewind {
        // A core that has asked for nothing yet: this one also has places of operations without a record.
        var history = run.record.emptyCore
        history.restore(all: run.history.entries)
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
        var parts = ["\"\(rewind.target)\""]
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
        return parts.joined(separator: "; ")
    }

    // MARK: Beginning anew

    func restart(_ steering: Steering, _ request: ShardRequest, input: [UInt8]?) throws {
        try admit(.restart, request)
        if let input { try refusingMisfits { try kind.validate(input: input) } }
        try loadHistory()
        try takeHold(needsCode: true)
        var operations: [TurnOperation] = []
        if !run.record.status.hasEnded {
            interruptSteps()
            // The new run takes what this one has not completed.
            operations += takeBack(from: scopesUnderWay)
        }
        closeRun()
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
        shard.parkedRuns.remove(timerKey)
        let (memory, tell) = note(
            steering, request, "the run was restarted" + (input == nil ? "" : " with new input"))
        goOn(operations + memory, tell)
    }
}
