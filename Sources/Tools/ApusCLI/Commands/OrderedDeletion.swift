import ApusBase
import ApusProtocol

/// Deletes actors so that none of their runs reacts to the deletion of another (A405).
///
/// A paused run ignores the error of an actor that it awaits, but its parent's deletion can still cancel it
/// with a rollback. The runs are therefore paused first, and children are deleted before their parents.
struct OrderedDeletion {
    typealias Target = ActorSelection.Target

    /// The actors that are also deleted if they appear while the runs are being paused.
    enum Arrivals {
        case none
        /// The children that the selected runs have started before their pause.
        case children
        case all
    }

    private static let listingsMax: Int = 10
    /// How long the command waits for a step that prevents a necessary pause.
    private static let stepTimeout: Duration = .seconds(30)
    private static let stepPollInterval: Duration = .milliseconds(100)

    private let deletion: ActorDeletion
    private let selection: ActorSelection
    private let arrivals: Arrivals
    private(set) var pause: DeletionPause
    /// Set if the deletion includes the sub-agents of its targets.
    var subAgents: SubAgentErasure?

    init(_ deletion: ActorDeletion, of selection: ActorSelection, including arrivals: Arrivals) {
        self.deletion = deletion
        self.selection = selection
        self.arrivals = arrivals
        pause = DeletionPause(at: deletion.node)
    }

    private var node: NodeConnection { deletion.node }

    mutating func delete(_ listed: [Target], _ report: inout DeletionReport) async throws {
        var targets: [Target] = listed
        var selected = SelectedRuns(at: node)
        var executing: [ActorAddress: ActorError] = [:]
        var added = try await SelectedRuns.read(listed.filter { !$0.hasEnded }.map(\.address), at: node)
        for listing in 1...Self.listingsMax where !added.isEmpty {
            pause.adopt(added.filter(\.value.isPausedForDeletion).keys)
            let deletable = added.filter { deletion.includesKept || !$0.value.isKept }
            try await selected.add(deletable)
            guard !deletion.isPreview, !deletable.isEmpty else { break }
            executing.merge(try await pause.pause(deletable.keys.sorted())) { $1 }
            try await pauseLinkedRuns(among: &executing, in: selected)
            guard listing < Self.listingsMax else { break }
            added = try await findArrivals(addingTo: &targets, besides: selected)
        }
        try await addSubAgents(to: &targets, &selected, &executing)
        selected.warnOfAwaitingParents(except: Set(selected.runs.keys))

        let earlierCount: Int = report.deletedTargets.count
        defer { pause.forget(deleted: report.deletedTargets.dropFirst(earlierCount).map(\.address)) }
        // The runs that are still executing must be gone before any actor that they may await.
        let first: [Target] = targets.filter { executing[$0.address] != nil }
        let others: [Target] = targets.filter { executing[$0.address] == nil }
        for group in [first] + selected.childrenFirst(others) {
            try await deletion.delete(group, stopsAtOutage: true, &report)
        }
    }

    mutating func resumeSurvivors() async throws { try await pause.resumeSurvivors() }

    /// Adds and pauses one generation of sub-agents at a time, because a paused chat creates no further ones.
    private mutating func addSubAgents(
        to targets: inout [Target], _ selected: inout SelectedRuns,
        _ executing: inout [ActorAddress: ActorError]
    ) async throws {
        var known: Set<ActorAddress> = Set(targets.map(\.address))
        var generation: [Target] = targets
        while let found = try await subAgents?.findSubAgents(of: generation), !found.isEmpty {
            var runs: [ActorAddress: SelectedRuns.Run] = [:]
            generation = []
            for subAgent in found {
                let target: Target = subAgent.target
                selected.delegators[target.address] = target.delegator
                guard known.insert(target.address).inserted else { continue }
                generation.append(target)
                if !target.hasEnded { runs[target.address] = subAgent.run }
            }
            targets += generation
            pause.adopt(runs.filter(\.value.isPausedForDeletion).keys)
            let deletable = runs.filter { deletion.includesKept || !$0.value.isKept }
            try await selected.add(deletable)
            if deletion.isPreview { continue }
            executing.merge(try await pause.pause(deletable.keys.sorted())) { $1 }
            try await pauseLinkedRuns(among: &executing, in: selected)
        }
    }

    /// Repeats the pause of the executing runs that cannot simply be deleted first, and throws if it fails.
    private mutating func pauseLinkedRuns(
        among executing: inout [ActorAddress: ActorError], in selected: SelectedRuns
    ) async throws {
        let ancestors: Set<ActorAddress> = selected.allAncestors
        let deadline: ContinuousClock.Instant = .now + Self.stepTimeout
        while true {
            let addresses: Set<ActorAddress> = Set(executing.keys)
            let linked: [ActorAddress: ActorError] = executing.filter { address, _ in
                ancestors.contains(address) || selected.runs[address]?.mayAwait(anyOf: addresses) == true
            }
            guard let example = linked.min(by: { $0.key < $1.key }) else { return }
            let waitsForSteps: Bool = linked.values.allSatisfy { $0.is(.notPausable) }
            guard waitsForSteps, ContinuousClock.now < deadline else {
                throw OperatorFailure.ended(
                    """
                    the deletion would make runs roll back, because these runs cannot be paused: \
                    \(linked.keys.sorted().abridgedNames); \(example.key): \(example.value.message)
                    """)
            }
            try await Task.sleep(for: Self.stepPollInterval)
            let rejections: [ActorAddress: ActorError] = try await pause.pause(linked.keys.sorted())
            for address in linked.keys { executing[address] = rejections[address] }
        }
    }

    /// Returns the runs that have started or were reopened since the last listing.
    private func findArrivals(
        addingTo targets: inout [Target], besides selected: SelectedRuns
    ) async throws -> [ActorAddress: SelectedRuns.Run] {
        guard arrivals != .none else { return [:] }
        // The review after an erasure reports the messages whose arrival cannot be confirmed.
        _ = try await ErasureReview.waitForMessages(at: node)
        let unknown: [Target] = try await selection.targets(at: node, defaultStatuses: []).filter {
            !$0.hasEnded && selected.runs[$0.address] == nil
        }
        let known: Set<ActorAddress> = Set(targets.map(\.address))
        let runs = try await SelectedRuns.read(unknown.map(\.address), at: node).filter { address, run in
            arrivals == .all || known.contains(address) || run.parent.map(known.contains) == true
        }
        targets += unknown.filter { runs[$0.address] != nil && !known.contains($0.address) }
        return runs
    }
}
