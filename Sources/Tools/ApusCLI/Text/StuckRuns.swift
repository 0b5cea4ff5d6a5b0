import ApusBase
import ApusProtocol

/// Compares all unfinished runs, which is too costly for the node's list of problems. It finds blocked,
/// deadlocked and unusually slow runs.
package struct StuckRuns {
    /// A run is stuck if it has spent this many times longer at an operation than the median run at that
    /// operation.
    private static let medianMultiplier = 10.0
    /// The number of seconds after which a run counts as stuck if there are no other runs to compare it with.
    /// It also caps the threshold for steps.
    private static let defaultThreshold = 3_600.0
    /// Lower bounds, in seconds, on the age threshold for stuck runs. `waitThresholdMin` applies to waits for
    /// external input, and `thresholdMin` to other operations.
    private static let thresholdMin: Double = 60
    private static let waitThresholdMin: Double = 3_600

    private struct OperationKey: Hashable {
        var kind: ActorKind
        var waitingFor: String
    }

    private var runs: [(actor: ActorAddress, run: RunDocument)] = []
    private var ages: [OperationKey: [Double]] = [:]
    private let now: Instant
    var awaitGraph = AwaitGraph()

    package init(now: Instant) { self.now = now }

    private static func operationKey(_ kind: ActorKind, _ run: RunDocument) -> OperationKey {
        OperationKey(kind: kind, waitingFor: run.step ?? run.waitingFor ?? run.status.rawValue)
    }

    /// Adds an unfinished run.
    package mutating func add(_ actor: ActorAddress, _ run: RunDocument?) {
        awaitGraph.add(actor, run)
        // Skip sleeping and paused runs, which are intentionally idle.
        guard let run, ![.sleeping, .paused].contains(run.status) else { return }
        runs.append((actor, run))
        ages[Self.operationKey(actor.kind, run), default: []].append(now - run.since)
    }

    /// Returns the stuck runs, starting with the run whose status has been unchanged the longest.
    package func stuckRuns() -> [(actor: ActorAddress, run: RunDocument)] {
        let medians = ages.mapValues { ages in
            ages.count > 1
                ? ages.sorted()[(ages.count - 1) / 2] * Self.medianMultiplier : Self.defaultThreshold
        }
        let deadlocked = awaitGraph.deadlockedRuns
        return runs.filter { actor, run in
            if deadlocked.contains(actor) { return true }
            if [.stalled, .quarantined, .parked].contains(run.status) { return true }
            let usual = medians[Self.operationKey(actor.kind, run)] ?? 0
            if run.status == .waiting, run.error == nil {
                return now - run.since > max(Self.waitThresholdMin, usual)
            }
            // Cap the threshold, because an outage blocks all runs at the same step and raises the median.
            return now - run.since > min(max(Self.thresholdMin, usual), Self.defaultThreshold)
        }.sorted { $0.run.since < $1.run.since }
    }

    package func addRows(to table: inout ProblemTable) {
        let deadlocked = awaitGraph.deadlockedRuns
        for (actor, run) in stuckRuns() {
            if let cycle = awaitGraph.explanation(of: actor, among: deadlocked) {
                table.add(actor, run, reason: cycle)
            } else if !table.actors.contains(actor) {
                table.add(actor, run, reason: ProblemTable.cause(of: run) ?? "")
            }
        }
    }
}
