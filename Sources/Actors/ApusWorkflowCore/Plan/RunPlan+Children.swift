extension RunPlan {
    /// Moves the children that end with `run` from the unreversed work to `cancelledChildren`.
    mutating func separateCancelledChildren(of run: StoredRun) {
        let registered = Set(run.record.children + run.record.startingChildren)
        guard !registered.isEmpty else { return }
        func isCancelled(_ start: HistoryPath) -> Bool {
            let started: StartedChildren = StartedChildren(in: run.history)
            let child: String? = run.history.node(at: start).flatMap(started.child(startedAt:))
            return child.map(registered.contains) == true
        }
        let starts: [HistoryPath] = run.history.entries.filter(\.operation.startsChild).map(\.path)
        let reversed = Set(awaited.map(\.operation))
        cancelledChildren = starts.filter { isCancelled($0) && !reversed.contains($0) }
        unreversed.removeAll { isCancelled($0.operation) }
        unreversedChildren.removeAll(where: isCancelled)
    }
}

extension RunPlan {
    /// Creates the plan of a recovery that does not continue the workflow, as for a closed child.
    package init(retryingRollbacksOf recovery: RunPlan) {
        self.init(awaited: recovery.awaited, owed: recovery.owed)
    }
}
