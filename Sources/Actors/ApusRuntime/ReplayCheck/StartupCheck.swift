import Apus
import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore
import Logging

/// Checks the stored actors of a development node against its program, and logs those that no longer fit.
///
/// The store must be recovered but not started, so that no actor changes during the check.
package struct StartupCheck {
    /// Limits the delay of a restart.
    private static let actorsMax: Int = 1_000

    private let store: any HostStore
    private let logger: Logger

    package init(of store: any HostStore, logger: Logger) {
        self.store = store
        self.logger = logger
    }

    package func run(with kinds: [any ActorKindDefinition]) async throws {
        let checker = try ReplayChecker(kinds, cluster: store.identity.cluster)
        var remaining = Self.actorsMax
        for number in 0..<store.identity.ring.partitionCount {
            let partition = PartitionID(number)
            let actors = try store.actors(in: partition, kind: nil, limit: remaining, after: nil)
            for actor in actors where !actor.isTombstone && !actor.address.isLimit {
                try await check(actor, in: partition, with: checker)
            }
            remaining -= actors.count
            guard remaining > 0 else {
                logger.warning("only \(Self.actorsMax) stored actors were checked; `apus verify` checks all")
                return
            }
        }
    }

    private func check(
        _ actor: StoredActor, in partition: PartitionID, with checker: ReplayChecker
    ) async throws {
        let copy = ActorCopy(actor, cluster: store.identity.cluster) {
            [store] space, first, end throws(StoreError) in
            switch end {
            case .count(let count):
                try store.items(from: first, limit: count, of: actor.id, in: partition, space: space)
            case .through(let last):
                try store.items(from: first, through: last, of: actor.id, in: partition, space: space)
            }
        }
        let problems = try await checker.findings(of: copy).filter { $0.severity == .problem }.map(\.reason)
        guard !problems.isEmpty else { return }
        logger.warning(
            """
            \(actor.address) does not fit this program: \(problems.joined(separator: "; "))
                to restart its run:       ./apus runs restart \(actor.address)
                to discard its state too: ./apus actors delete \(actor.address)
            """)
    }
}
