import ApusBase
import ApusClusterCore
import ApusMesh
import ApusStorage
import Logging

/// Opens a member's store, and replaces it if its journal, control log or identity is damaged (R32).
///
/// Such a store may have lost votes, epochs and acknowledged records, so it never acts again. The node
/// registers an empty store instead, which the cluster treats as a replaced disk (R11, R12).
package struct StoreRepair: Sendable {
    /// The store is damaged, and its files were left in place.
    package struct Refusal: Error, CustomStringConvertible {
        let damage: String
        let blocker: ReplacementBlocker

        package var description: String {
            """
            \(damage), and the node cannot be rebuilt because \(blocker); start the other nodes, then \
            restart this one. If a majority or a partition is permanently lost, stop all nodes and run \
            `apus cluster recover` with their data directories. Otherwise, \(MembershipError.rejoinAdvice)
            """
        }
    }

    /// Exceeds the time for which an owner keeps a silent member after a restart (R20).
    private static let timeout: Duration = .seconds(60)
    private static let retryDelay: Duration = .seconds(2)

    private let directory: MemberDirectory
    private let membership: Membership
    private let configuration: MemberConfiguration
    private let logger: Logger

    package init(
        _ directory: MemberDirectory, _ membership: Membership, _ configuration: MemberConfiguration,
        logger: Logger
    ) {
        self.directory = directory
        self.membership = membership
        self.configuration = configuration
        self.logger = logger
    }

    /// Returns the result of `openStore`, which must use the directory's latest membership.
    /// - Throws: `Refusal` if the store is damaged and cannot be replaced safely.
    package func open(with openStore: () throws -> PartitionStore) async throws -> PartitionStore {
        var damage: String = "the repair of \(directory.path) was interrupted"
        do {
            if try directory.pendingReplacement() == nil {
                // This comes first, because it checks the format and frees space on a full disk (D114).
                let store: PartitionStore = try openStore()
                _ = try ConsensusStore.open(
                    directory: directory.consensusDirectory, replica: membership.replica)
                return store
            }
        } catch ConsensusStoreError.damaged(let file, let detail), StoreError.damaged(let file, let detail) {
            damage = "\(file) is damaged (\(detail))"
        }
        logger.error("\(damage); checking whether the other nodes can rebuild this node")
        let record: MembershipRecord = try await registerNewStore(after: damage)
        try directory.finishReplacement(of: membership.record.store, with: record)
        logger.warning(
            "rebuilding this node; its old files stay in \(directory.damagedPath) until all replicas exist")
        return try openStore()
    }

    private func registerNewStore(after damage: String) async throws -> MembershipRecord {
        let voters: [Peer] = directory.lastKnownVoters(of: membership.replica)
        let hasPeers: Bool = voters.contains { $0.node != membership.record.node }
        guard hasPeers else { throw Refusal(damage: damage, blocker: .noLeader) }
        let deadline: ContinuousClock.Instant = .now + Self.timeout
        var old: NodeIdentity = identity(of: membership.record)
        old.incarnation = directory.lastKnownIncarnation(of: membership.replica)
        // Peers reject this process if the directory is a copy of a running node's directory (D30).
        old.process = .random(in: 1 ... .max)
        while true {
            let blocker: ReplacementBlocker? = try await requestReplacement(as: old, from: voters)
            if let record = try await registeredReplacement(at: voters) { return record }
            guard ContinuousClock.now < deadline else {
                throw Refusal(damage: damage, blocker: blocker ?? .noLeader)
            }
            try await Task.sleep(for: Self.retryDelay)
        }
    }

    /// Submits the new store's registration if that is safe. Peers accept only the old store until then.
    private func requestReplacement(
        as old: NodeIdentity, from voters: [Peer]
    ) async throws -> ReplacementBlocker? {
        try await withSession(as: old, with: voters) { session in
            guard let map = await session.currentMap() else { return .noLeader }
            if let blocker = map.blocker(ofReplacing: membership.replica) { return blocker }
            let record: MembershipRecord = try directory.beginReplacement(of: membership.record)
            let registration = Registration(
                cluster: membership.cluster, node: record.node, store: record.store,
                lastIncarnation: Incarnation(rawValue: 0), profile: configuration.profile,
                formats: .newestSupported)
            await session.submit(.register(registration))
            return nil
        }
    }

    /// Returns the pending replacement if the cluster has registered it.
    private func registeredReplacement(at voters: [Peer]) async throws -> MembershipRecord? {
        guard let record = try directory.pendingReplacement() else { return nil }
        let map: ClusterMap? = try await withSession(as: identity(of: record), with: voters) {
            await $0.currentMap()
        }
        return map?[record.node]?.store == record.store ? record : nil
    }

    private func identity(of record: MembershipRecord) -> NodeIdentity {
        NodeIdentity(
            cluster: membership.cluster, node: record.node, incarnation: Incarnation(rawValue: 0),
            store: record.store, constants: MapConstants(record.constants.ring))
    }

    private func withSession<Value>(
        as identity: NodeIdentity, with voters: [Peer], _ body: (inout LeaderSession) async throws -> Value
    ) async throws -> Value {
        var session = try await LeaderSession(configuration, as: identity, voters: voters)
        let result: Result<Value, any Error>
        do { result = .success(try await body(&session)) } catch { result = .failure(error) }
        await session.close()
        return try result.get()
    }
}
