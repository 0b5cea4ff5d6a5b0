import ApusActorCore
import ApusBackup
import ApusBase
import ApusProtocol
import ApusStorage
import ApusTransport
import ApusWorkflowCore

/// Compares an image with the running deployment, and warns of the effects that the image alone cannot show.
/// It changes nothing. A failed read is only a warning, because a damaged actor must remain restorable.
struct RestoreReview {
    /// The source that an undo states to the node, which records it in the run's list of commands.
    static let undoSource: String = "the copy saved before its last restore"

    private(set) var warnings: [String] = []
    /// Whether this is an undo that reverts another undo.
    private(set) var revertsUndo: Bool = false
    private var wasPaused: Bool = false
    private var wasMissing: Bool = false
    private var loss: UndoLoss?
    private let address: ActorAddress
    private let image: ActorImage
    private let isUndo: Bool
    private let node: NodeConnection

    /// - Parameter followsRestore: Whether the backup folder has the image of an earlier, finished restore.
    init(
        restoring image: ActorImage, to address: ActorAddress, isUndo: Bool, followsRestore: Bool,
        at node: NodeConnection
    ) async {
        self.address = address
        self.image = image
        self.isUndo = isUndo
        self.node = node
        var current: CurrentRun?
        // Assume the loss until the node has shown that there is no actor to destroy.
        if image.head == nil { loss = .destruction }
        do throws(OperatorFailure) {
            current = try await readCurrentRun()
            wasMissing = current == nil
            if isUndo { loss = UndoLoss(restoring: image, over: current) }
            try await checkEffects(of: current)
            try await checkPausedSchedules()
        } catch {
            warnings.append("cannot compare the current data of \(address) with the copy: \(error)")
        }
        wasPaused = current?.record?.workflowStatus == .paused
        if !wasPaused { checkReturningPause() }
        if let loss { warnings.append(loss.warning(for: address)) }
        if followsRestore { checkUndo(after: current?.record?.lastRestore) }
        do {
            try await checkOtherActors()
        } catch {
            warnings.append("cannot check that the actors that \(address) depends on exist: \(error)")
        }
    }

    /// Returns the lines that report the finished restore or undo.
    func describeResult(isParked: Bool) async -> [String] {
        var clauses: [String] = []
        if image.head == nil {
            clauses.append("\(address) \(wasMissing ? "does not exist" : "was destroyed")")
        } else {
            clauses.append("\(address) was restored\(isParked ? " and is still parked" : "")")
        }
        if let pause = await describePause() { clauses.append(pause) }
        clauses.append(isUndo ? "its last \(revertedCommand) is reverted" : "revert with --undo")
        var lines: [String] = [clauses.joined(separator: "; ")]
        if let loss { lines.append(loss.result) }
        return lines
    }

    private var revertedCommand: String {
        // Only the run's record shows which command was the last.
        if wasMissing { return "restore or --undo" }
        return revertsUndo ? "--undo" : "restore"
    }

    /// Returns whether the run is paused after the restore, in words. It asks the node, because earlier
    /// releases do not preserve a pause.
    func describePause() async -> String? {
        let mayBePaused: Bool = wasPaused || image.run?.workflowStatus == .paused
        guard mayBePaused, let record = try? await readCurrentRun()?.record else { return nil }
        guard record.workflowStatus == .paused else { return "its run is no longer paused" }
        return wasPaused ? "its run is still paused" : "its run is paused until you run `apus runs resume`"
    }

    private mutating func checkReturningPause() {
        guard let run = image.run, run.workflowStatus == .paused else { return }
        // During a retry of owed rollbacks, the record's detail describes that retry.
        let reason: String = run.status == .paused ? " (\(Phrases.oneLine(run.detail)))" : ""
        warnings.append(
            """
            the run was paused when the copy was made, and will be paused again\(reason); it processes no \
            messages until you run `apus runs resume`
            """)
    }

    /// Returns nil if the actor does not exist.
    private func readCurrentRun() async throws(OperatorFailure) -> CurrentRun? {
        do throws(OperatorFailure) {
            return try node.decode(CurrentRun.self, from: await node.fetchHistory(address, .savedRun))
        } catch {
            guard error.isMissingActor else { throw error }
            return nil
        }
    }

    private mutating func checkEffects(of current: CurrentRun?) async throws(OperatorFailure) {
        if current?.record?.parking?.reason.hasPrefix(Steering.restoringPrefix) == true {
            warnings.append("cannot list the run's effects, because \(address) is only partly restored")
            return
        }
        let owedCount: UInt64 = current?.record?.owedRollbackCount ?? 0
        let owed: [ListOwedRollbacks.Rollback] = owedCount > 0 ? try await readOwed() : []
        warnings += EffectWarnings(restoring: image, over: current, owed: owed, isUndo: isUndo).all
    }

    private func readOwed() async throws(OperatorFailure) -> [ListOwedRollbacks.Rollback] {
        var owed: [ListOwedRollbacks.Rollback] = []
        while true {
            let (page, _) = try await node.read(ListOwedRollbacks(after: owed.last?.id ?? 0), of: address)
            owed += page.rollbacks
            if !page.more { return owed }
        }
    }

    /// Every restore and every undo saves an image, and `--undo` uses only the newest.
    private mutating func checkUndo(after last: CommandRecord?) {
        let followsUndo: Bool = last?.outcome.contains(Self.undoSource) == true
        revertsUndo = isUndo && followsUndo
        if revertsUndo {
            warnings.append(
                """
                this reverts the last --undo of \(address), and goes back no further: a second --undo \
                reapplies the restore, and a third reverts it again
                """)
        } else if !isUndo, !followsUndo {
            warnings.append(
                """
                \(address) has been restored before, and after this restore --undo will no longer reach the \
                data that the earlier restore replaced; if you are trying another backup, run --undo first
                """)
        }
    }

    private mutating func checkPausedSchedules() async throws(OperatorFailure) {
        var actor = ActorDocument()
        if !wasMissing { actor = try node.decode(from: await node.perform(.describe, on: address)) }
        var restored = ScheduleTable()
        for item in image.items where item.space == .schedule {
            try? restored.restore(id: item.id, value: item.body)
        }
        let paused: [String] = (actor.schedules ?? []).filter { $0.paused != nil }.map(\.name)
        let resumed: [String] = paused.filter { restored[$0] != nil && restored.statuses[$0].pause == nil }
        if !resumed.isEmpty {
            warnings.append("these paused schedules will fire again: \(resumed.joined(separator: ", "))")
        }
        let pausedAgain: [String] = restored.schedules.values.map(\.name).sorted().filter {
            restored.statuses[$0].pause != nil && !paused.contains($0)
        }
        guard !pausedAgain.isEmpty else { return }
        warnings.append(
            """
            these schedules will be paused again: \(pausedAgain.joined(separator: ", ")); resume them with \
            `apus schedules resume`
            """)
    }

    /// Warns of the missing children, and of the missing targets of pending calls.
    private mutating func checkOtherActors() async throws {
        guard let run = image.run, !run.status.hasEnded else { return }
        let paths: [String] = image.items.compactMap(\.pendingCallTarget) + run.children
        let others: Set<ActorAddress> = Set(paths.compactMap { ActorAddress(path: $0) })
        var missing: [ActorAddress] = []
        try await ActorBatches.forEach(of: others.subtracting([address]).sorted()) { [node] other in
            try await Self.isMissing(other, at: node)
        } receive: { other, isMissing in
            if isMissing { missing.append(other) }
        }
        guard !missing.isEmpty else { return }
        warnings.append(
            """
            the run has children or pending calls whose actors do not exist: \(missing.abridgedNames); \
            restore those first, or the run can fail with not_found and roll back
            """)
    }

    private static func isMissing(_ address: ActorAddress, at node: NodeConnection) async throws -> Bool {
        do throws(OperatorFailure) {
            _ = try await node.perform(.describe, on: address)
            return false
        } catch {
            guard error.isMissingActor else { throw error }
            return true
        }
    }
}

extension OperatorFailure {
    fileprivate var isMissingActor: Bool {
        guard case .refused(let cause) = self else { return false }
        return cause.is(.actorNotFound)
    }
}
