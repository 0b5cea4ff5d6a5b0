import ApusStorage
import ApusWorkflowCore

/// Determines whether a run has recorded anything since an image, and whether its history shows all of that.
package struct RevertedWork {
    /// A reason why the current history may lack some of the run's work since the image.
    package enum Gap: Sendable {
        case missingActor
        case unreadableHistory
        /// A restart, a rewind or a deletion separates the two runs. Each of them changes all keys.
        case otherLineage
        case earlierRestore
        case prunedIterations
    }

    /// Nil if the history has all of the work.
    package let gap: Gap?
    /// Whether the history has an entry that the image lacks, or has in another state.
    package let hasNewEntries: Bool
    /// Whether either run has children, whose histories are separate.
    package let hasChildren: Bool

    /// - Parameters:
    ///   - run: Nil if the actor does not exist.
    ///   - isUndo: Whether the last restore has saved the image, and therefore hides no later work.
    package init(since image: ActorImage, in run: CurrentRun?, isUndo: Bool) {
        let restored = ImageMessages(image)
        let current = ImageMessages(run)
        hasNewEntries = !Set(current.currentEntries).isSubset(of: restored.currentEntries)
        hasChildren = restored.hasChildren || current.hasChildren
        if let run {
            gap = run.isReadable ? current.gap(since: restored, isUndo: isUndo) : .unreadableHistory
        } else {
            gap = restored.hasWorkflow ? .missingActor : nil
        }
    }
}

extension ImageMessages {
    /// False if the run has ended without an operation, like the run of a kind without a workflow.
    fileprivate var hasWorkflow: Bool { run?.hasWorkflowEnded != true || !currentEntries.isEmpty }

    fileprivate var hasChildren: Bool {
        run?.children.isEmpty == false || currentEntries.contains { $0.operation.startsChild }
    }

    fileprivate func gap(since image: ImageMessages, isUndo: Bool) -> RevertedWork.Gap? {
        guard hasWorkflow || image.hasWorkflow else { return nil }
        if !isUndo, run?.lastRestore != image.run?.lastRestore { return .earlierRestore }
        if !hasLineage(of: image) { return .otherLineage }
        return hasPrunedIterations(since: image) ? .prunedIterations : nil
    }

    /// Whether a loop lacks an iteration that has finished since the image.
    private func hasPrunedIterations(since image: ImageMessages) -> Bool {
        var scopes: Set<[PathComponent]> = []
        for entry in currentEntries {
            let components: [PathComponent] = entry.path.components
            for index in components.indices { scopes.insert(Array(components[...index])) }
        }
        let earlier: [HistoryPath: UInt64] = image.iterationsByLoop
        return iterationsByLoop.contains { loop, current in
            let first: UInt64 = min(earlier[loop] ?? 0, current)
            return (first..<current).contains { !scopes.contains(loop.components + [.iteration($0)]) }
        }
    }

    /// The current iteration of each loop.
    private var iterationsByLoop: [HistoryPath: UInt64] {
        var iterations: [HistoryPath: UInt64] = [:]
        for entry in currentEntries {
            if case .loop(let iteration, _, _) = entry.operation { iterations[entry.path] = iteration }
        }
        return iterations
    }
}
