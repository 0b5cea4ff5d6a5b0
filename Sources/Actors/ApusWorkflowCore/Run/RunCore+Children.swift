import ApusBase

/// Tracks the child runs that are cancelled when this run ends.
extension RunCore {
    /// The maximum number of children. It ensures that all their cancellations fit in one record.
    package static let childrenMax = 1_000

    /// Registers a child before the call that starts it is sent, so that a cancellation cannot miss it.
    package mutating func expect(child: String) {
        guard !record.startingChildren.contains(child) else { return }
        record.startingChildren.append(child)
        isChanged = true
    }

    /// Reverts `expect(child:)`. Call this if the child was not started after all.
    package mutating func stopExpecting(child: String) {
        guard let place = record.startingChildren.firstIndex(of: child) else { return }
        record.startingChildren.remove(at: place)
        isChanged = true
    }

    /// Registers a child that this run has started. Pass `isKnownLinked` if the child stores a `ParentLink`
    /// but was not registered with `expect(child:)`, as happens during a replay.
    /// - Returns: false if the run already has `childrenMax` children.
    package mutating func adopt(child: String, isKnownLinked: Bool = false) -> Bool {
        guard hasRoom(for: child) else { return false }
        let isLinked = isKnownLinked || record.startingChildren.contains(child)
        stopExpecting(child: child)
        guard !record.children.contains(child) else { return true }
        // Linked children are stored after the unlinked ones.
        record.children.insert(child, at: isLinked ? record.children.count : unlinkedChildCount)
        if isLinked { record.linkedChildCount += 1 }
        isChanged = true
        return true
    }

    private var unlinkedChildCount: Int { record.children.count - record.linkedChildCount }

    /// Whether the run can register a child without exceeding `childrenMax`.
    package func hasRoom(for child: String) -> Bool {
        record.children.count + record.startingChildren.count < Self.childrenMax
            || record.children.contains(child) || record.startingChildren.contains(child)
    }

    /// Unregisters a child that has finished.
    package mutating func remove(child: String) {
        stopExpecting(child: child)
        guard let place = record.children.firstIndex(of: child) else { return }
        if place >= unlinkedChildCount { record.linkedChildCount -= 1 }
        record.children.remove(at: place)
        isChanged = true
    }

    /// Removes and returns the children to cancel when the run ends. Cancel a `linked` child only if its
    /// `ParentLink` identifies this run, because an unrelated actor may have the same key.
    package mutating func takeChildren() -> (unlinked: [String], linked: [String]) {
        let count = unlinkedChildCount
        let children = exchange(&record.children, with: [])
        let starting = exchange(&record.startingChildren, with: [])
        record.linkedChildCount = 0
        return (unlinked: Array(children[..<count]), linked: children[count...] + starting)
    }

    /// Notes the calls that cancel children. Each replaces an earlier call to the same child.
    package mutating func expectEnds(of cancellations: [SentMessage]) {
        let children = Set(cancellations.map(\.target))
        record.endingChildren.removeAll { children.contains($0.target) }
        record.endingChildren += cancellations
        isChanged = true
    }

    /// Stops expecting the end of the children whose cancellations match.
    /// - Returns: Whether any cancellation matched.
    @discardableResult
    package mutating func removeEndingChildren(where matches: (SentMessage) -> Bool = { _ in true }) -> Bool {
        guard record.endingChildren.contains(where: matches) else { return false }
        record.endingChildren.removeAll(where: matches)
        isChanged = true
        return true
    }

    /// Begins the rollback of a run that has completed, or was cancelled without a rollback.
    package mutating func cancelEndedRun(_ why: String, at time: Timestamp) {
        if record.workflowStatus == .cancelled { record.isReopenedAfterCancellation = true }
        cancelWithRollback(why, at: time)
    }

    /// Records the parent operation that started this run.
    /// - Parameter isNew: whether that operation created the actor. If so, the run's identity derives from
    ///   it, so idempotency keys are unchanged if the parent starts the child again after a restore.
    package mutating func link(to parent: ParentLink, isNew: Bool) {
        record.parent = parent
        record.closer = nil
        isChanged = true
        if isNew { setOrigin(parent.executionHash) }
    }

    /// Replaces the actor ID in the idempotency keys of a run that has not started.
    package mutating func setOrigin(_ origin: UInt64) {
        record.lineage.origin = origin
        isChanged = true
    }
}
