import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The stored calls of parent runs that wait until their children have rolled back (W166).
///
/// The table is only in memory. A new owner repeats each stored call, whose command takes effect once.
final class ChildRollbacks {
    typealias Outcome = Result<ActorReply, ActorError>

    private struct Waiter {
        let ending: ChildEnding
        let parent: ParentLink
        let end: (Outcome) -> Void
    }

    private unowned let partition: OwnedPartition
    /// The waiters of each child, by the IDs of their calls.
    private var waiters: [ActorAddress: [[UInt8]: Waiter]] = [:]

    init(_ partition: OwnedPartition) { self.partition = partition }

    /// Calls `end` when the parent's request to end `child` has an outcome.
    func wait(
        for ending: ChildEnding, of child: ActorAddress, by parent: ParentLink, as id: [UInt8],
        then end: @escaping (Outcome) -> Void
    ) {
        waiters[child, default: [:]][id] = Waiter(ending: ending, parent: parent, end: end)
        review(child)
    }

    /// Examines a run that has stopped executing or has received a command, once its current record is
    /// written.
    func runStopped(at address: ActorAddress) {
        guard !waiters.isEmpty, waiters[address] != nil else { return }
        partition.shard.post { [partition] in partition.calls.childRollbacks.review(address) }
    }

    private func review(_ child: ActorAddress) {
        guard !partition.hasEnded, let waiting = waiters[child] else { return }
        let record = Result { try partition.calls.runRecord(of: child) }
        for (id, waiter) in waiting.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            let outcome: Outcome? =
                switch record {
                case .success(let run) where waiter.ending == .cancel:
                    Self.outcomeOfCancellation(of: run, by: waiter.parent)
                case .success(let run): self.outcome(of: run, at: child, for: waiter.parent)
                // This error makes the partition repeat the call.
                case .failure: .failure(.storeUnavailable)
                }
            guard let outcome else { continue }
            waiters[child]?[id] = nil
            waiter.end(outcome)
        }
        if waiters[child]?.isEmpty == true { waiters[child] = nil }
    }

    /// Returns nil while the child, or a child that ends with it, has work to reverse (W168).
    private static func outcomeOfCancellation(of run: RunRecord?, by parent: ParentLink) -> Outcome? {
        let success: Outcome = .success(.output(.null))
        guard let run, run.closer == .parent, run.parent?.actorHash == parent.actorHash else {
            return success
        }
        let isSettled: Bool = run.status.hasEnded && run.owedRollbackCount == 0 && run.endingChildren.isEmpty
        return isSettled ? success : nil
    }

    /// Returns nil while the child is still rolling back.
    private func outcome(
        of run: RunRecord?, at child: ActorAddress, for parent: ParentLink
    ) -> Outcome? {
        guard let run, run.status != .destroyed, let link = run.parent, link.actorHash == parent.actorHash
        else { return .failure(.notRecoverable("the child run was deleted or has expired")) }
        // Another operation of the parent can restart a child only after its rollback.
        guard link.isSameOperation(as: parent) else { return .success(.output(.null)) }
        if run.status == .stalled {
            return .failure(.notRecoverable("the child run is stalled: \(run.detail)"))
        }
        guard run.status.hasEnded else { return nil }
        guard run.owedRollbackCount == 0 else {
            // The child is still retrying its deferred rollbacks.
            if run.rollbackRetryTime != nil { return nil }
            let remedy: String = "settle them (see `apus runs owed \(child)`), and then `recover` its parent"
            return .failure(ActorError(.rollbackOwed, "the child run owes rollbacks; \(remedy)"))
        }
        guard run.isRolledBack else { return .failure(.notRecoverable("a command interrupted its rollback")) }
        guard run.endingChildren.isEmpty else { return nil }
        // Without a report, the parent shows the outcome as unknown.
        return .success(.output((try? report(of: run, at: child))?.payload ?? .null))
    }

    private func report(of run: RunRecord, at child: ActorAddress) throws -> ChildRollbackReport? {
        let store: any HostStore = partition.shard.store
        if let actor = partition.actors.occupant(of: child) {
            return try DescribedActor.live(actor).rollbackReport(of: run)
        }
        guard let actor = try store.actor(at: child, in: partition.id) else { return nil }
        return try DescribedActor.stored(actor, partition).rollbackReport(of: run)
    }
}

extension RunRecord {
    /// Whether the run has ended with a rollback of all its work.
    var isRolledBack: Bool { status.hasEnded && failure != nil }
}
