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
        do throws(OperatorFailure) {
            current = try await readCurrentRun()
            try await checkEffects(of: current)
            if current != nil { try await checkPausedSchedules() }
        } catch {
            warnings.append("cannot compare the current data of \(address) with the copy: \(error)")
        }
        wasPaused = current?.record?.workflowStatus == .paused
        if followsRestore { checkUndo(after: current?.record?.lastRestore) }
        do {
            try await checkOtherActors()
        } catch {
            warnings.append("cannot check that the actors that \(address) depends on exist: \(error)")
        }
    }

    /// Returns whether the finished restore has preserved a pause, in words. Earlier releases do not.
    func describePause() async -> String? {
        guard wasPaused, let record = try? await readCurrentRun()?.record else { return nil }
        return record.workflowStatus == .paused ? "its run is still paused" : "its run is no longer paused"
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
        let actor: ActorDocument = try node.decode(from: await node.perform(.describe, on: address))
        var restored = ScheduleTable()
        for item in image.items where item.space == .schedule {
            try? restored.restore(id: item.id, value: item.body)
        }
        let paused: [String] = (actor.schedules ?? []).filter { $0.paused != nil }.map(\.name)
        let resumed: [String] = paused.filter { restored[$0] != nil && restored.statuses[$0].pause == nil }
        guard !resumed.isEmpty else { return }
        warnings.append("these paused schedules will fire again: \(resumed.joined(separator: ", "))")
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
