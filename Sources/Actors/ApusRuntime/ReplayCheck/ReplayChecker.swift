import Apus
import ApusActorData
import ApusBase
import ApusStorage
import Logging
import Synchronization

/// Checks stored actors against a program, one at a time.
///
/// Each actor is activated on a host that discards all records, so the check uses the production code for
/// decoding, migrations and replay. The replay ends at the first unrecorded operation, and no step, action or
/// message is executed.
package final class ReplayChecker {
    /// How long the check of an actor without SQL migrations may make no progress. Only code that hangs must
    /// reach this limit, even on an overloaded machine.
    static let timeout: Duration = .seconds(120)
    private static let migrationTimeout: Duration = .seconds(600)

    private let kinds: [any ActorKindDefinition]
    private let store: ReplayCheckStore
    private let collector: ReplayFindings = ReplayFindings()
    private let host: ActorHost
    private let watchdog: Task<Void, any Error>

    package init(_ kinds: [any ActorKindDefinition], cluster: ClusterID) throws {
        self.kinds = kinds
        store = try ReplayCheckStore(cluster: cluster)
        var settings = HostSettings(shards: 1, idleOverride: .seconds(3_600))
        settings.replayCheck = collector
        let logger = Logger(label: "apus") { _ in SwiftLogNoOpLogHandler() }
        host = ActorHost(kinds: kinds, store: store, settings: settings, logger: logger) { _ in }
        watchdog = Task { [collector] in
            while true {
                try await Task.sleep(for: .seconds(1))
                collector.advance(by: .seconds(1))
            }
        }
    }

    deinit {
        watchdog.cancel()
        host.abandon()
        store.close()
    }

    /// Returns a description of an actor's incompatibilities with `kinds`, or nil if there are none.
    package static func mismatch(
        of copy: ActorCopy, for kinds: [any ActorKindDefinition]
    ) async throws -> String? {
        let found = try await ReplayChecker(kinds, cluster: copy.clusterID).problems(of: copy)
        return found.isEmpty ? nil : found.joined(separator: "; ")
    }

    package func problems(of copy: ActorCopy) async throws -> [String] {
        try await findings(of: copy).filter { ![.warning, .compatible()].contains($0.severity) }
            .distinctReasons
    }

    package func findings(of copy: ActorCopy) async throws -> [DeployFinding] {
        let found: [DeployFinding] = try await replay(copy.row, items: copy.read)
        return copy.isComplete ? found : found.filter { $0.severity != .undecided("onWake") }
    }

    private func replay(
        _ stored: StoredActor, items: @escaping ReplayCheckStore.ItemReader
    ) async throws -> [DeployFinding] {
        if stored.address.kind.isUndeliveredHolder { return [] }
        let name = stored.address.kind.name
        guard let kind = kinds.first(where: { $0.name == name }) else { return [Self.missingKind(name)] }
        func activate(_ actor: StoredActor) async -> [DeployFinding] {
            let timeout = kind.migrations.isEmpty ? Self.timeout : Self.migrationTimeout
            return await withCheckedContinuation { continuation in
                store.serve(actor, items, in: collector.begin(within: timeout, continuation))
            }
        }
        let found = await activate(try stored.retryingDeferredRollbacks(items).wakeableCopy())
        // The run of a kind without a workflow completes with an empty history. Replay it, to learn whether
        // the kind has a workflow now.
        guard try stored.runRecord()?.status == .completed, try items(.history, [], .count(1)).isEmpty else {
            return found
        }
        _ = await activate(try stored.wakeableCopy(reopensRun: true))
        return found + (collector.hasReachedOperation ? [DeployFinding(Self.addedWorkflowMessage)] : [])
    }

    private static let addedWorkflowMessage: String = """
        the run completed before the kind had this workflow, so the workflow will not start or read \
        messages; after the deploy, start it with `apus runs restart`
        """

    package static func missingKind(_ kind: String) -> DeployFinding {
        let advice = #"if you renamed it, add `.kind("…", formerly: "\#(kind)")` to its `formerNames`"#
        return DeployFinding("the program has no kind \"\(kind)\"", advice: advice)
    }
}

/// Collects the problems of the actor that is being checked. Each actor is checked in a new epoch, so that
/// late reports about earlier actors can be ignored.
package final class ReplayFindings: Sendable {
    private struct Check {
        var epoch: Epoch = Epoch(rawValue: 0)
        var timeout: Duration = .zero
        /// The time since the last progress. It counts the watchdog's ticks, so a pause does not add to it.
        var idleTime: Duration = .zero
        var reported: Set<DeployFinding> = []
        var problems: [DeployFinding] = []
        var hasReachedOperation: Bool = false
        var continuation: CheckedContinuation<[DeployFinding], Never>?
    }

    /// Reports the problems of one actor.
    struct Reporter: Sendable {
        let findings: ReplayFindings
        let epoch: Epoch

        func report(_ finding: DeployFinding) {
            findings.check.withLock {
                guard $0.epoch == epoch else { return }
                let isNew: Bool = $0.reported.insert(finding).inserted
                if isNew { $0.problems.append(finding) }
            }
        }

        func restartTimeout() {
            findings.check.withLock { if $0.epoch == epoch { $0.idleTime = .zero } }
        }

        /// Records that the replay ended at a new or unfinished operation.
        func markOperationReached() {
            findings.check.withLock { if $0.epoch == epoch { $0.hasReachedOperation = true } }
        }

        /// Adds `problem`, if any, and returns the collected problems to the waiting checker.
        func finish(_ problem: String?, advice: String? = nil) {
            if let problem { report(DeployFinding(problem, advice: advice)) }
            findings.check.withLock { check in
                var found: [DeployFinding] = check.problems
                for case .compatible(let name?) in found.map(\.severity) {
                    found.removeAll { [.undecided(name), .compatible(resolves: name)].contains($0.severity) }
                }
                if check.epoch == epoch { check.continuation.take()?.resume(returning: found) }
            }
        }
    }

    private let check: Mutex<Check> = Mutex(Check())

    fileprivate var hasReachedOperation: Bool { check.withLock { $0.hasReachedOperation } }

    fileprivate func begin(
        within timeout: Duration, _ done: CheckedContinuation<[DeployFinding], Never>
    ) -> Epoch {
        check.withLock {
            $0 = Check(
                epoch: Epoch(rawValue: $0.epoch.rawValue + 1), timeout: timeout, continuation: done)
            return $0.epoch
        }
    }

    fileprivate func advance(by tick: Duration) {
        let overdue: Epoch? = check.withLock {
            $0.idleTime += tick
            return $0.idleTime > $0.timeout ? $0.epoch : nil
        }
        guard let epoch = overdue else { return }
        Reporter(findings: self, epoch: epoch).finish("the replay stopped making progress")
    }
}

extension LiveActor {
    var replayCheck: ReplayFindings.Reporter? {
        shard.settings.replayCheck.map { ReplayFindings.Reporter(findings: $0, epoch: partition.epoch) }
    }
}

extension [DeployFinding] {
    /// The reasons in their order. Findings with different causes can have the same reason.
    fileprivate var distinctReasons: [String] {
        var seen: Set<String> = []
        return map(\.reason).filter { seen.insert($0).inserted }
    }
}
