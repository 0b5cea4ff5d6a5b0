import ApusBase
import ApusStorage
import ApusWorkflowCore

/// Finds the ended child runs that a parent can still roll back. That rollback replays the child (W166).
struct ReversibleChildren {
    /// The part that one run has in the rollback of its family.
    struct Member {
        /// The children that the run can roll back on its own.
        let reversedChildren: [String]
        /// Whether the run is an ended child with pending rollbacks, which only its parent can begin.
        let awaitsParent: Bool
        /// The children that are rolled back if the parent rolls this run back.
        let dependentChildren: [String]

        /// Returns nil if the run has no such part.
        init?(_ record: RunRecord, history items: () throws -> [StoredItem]) throws {
            let hasEnded: Bool = record.hasWorkflowEnded
            guard !hasEnded || record.parent != nil || record.owedRollbackCount > 0 else { return nil }
            var history: WorkflowCore = record.emptyHistory
            let entries: [HistoryEntry] = try items().map { try HistoryEntry.decode($0.body) }
            history.restore(all: entries.filter { $0.sequence >= record.lineage.firstSequence })
            let pending: [WorkflowCore.Node] = history.rollbacks(under: .root)
            let started: StartedChildren = StartedChildren(in: history)
            let owed: [String] = started.children(reversedBy: Rollbacks(in: history).failed)
            reversedChildren = hasEnded ? owed : owed + started.children(reversedBy: pending)
            awaitsParent = hasEnded && record.parent != nil && !pending.isEmpty
            dependentChildren = awaitsParent ? started.children(reversedBy: pending) : []
            guard awaitsParent || !reversedChildren.isEmpty else { return nil }
        }
    }

    private var reversedChildren: [String] = []
    private var dependentChildren: [String: [String]] = [:]

    mutating func add(_ member: Member, at address: ActorAddress) {
        reversedChildren += member.reversedChildren
        if !member.dependentChildren.isEmpty {
            dependentChildren[address.description] = member.dependentChildren
        }
    }

    /// The children at any depth that a rollback can reach.
    var addresses: Set<String> {
        var found: Set<String> = []
        var unvisited: [String] = reversedChildren
        while let child = unvisited.popLast() {
            if found.insert(child).inserted { unvisited += dependentChildren[child] ?? [] }
        }
        return found
    }
}

extension ActorCopy {
    /// Returns the run as it is stored when its parent has begun to roll it back.
    func rolledBackByParent() throws -> ActorCopy {
        let ended: RunRecord = try record
        var reopened: RunRecord = ended.transitioned(
            to: .rollingBack, since: ended.statusChangedAt, failure: .cancellation("cancelled by its parent"))
        reopened.pendingCommand = nil
        var copy: ActorCopy = self
        copy.row.run = reopened.encoded()
        // An ended run reads no more messages.
        copy.removeItems(in: .message)
        return copy
    }

    var familyMember: ReversibleChildren.Member? {
        get throws { try ReversibleChildren.Member(record) { try items(in: .history) } }
    }
}
