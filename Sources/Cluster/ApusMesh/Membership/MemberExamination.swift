import ApusBase
import ApusClusterCore
import ApusStorage

/// The condition of a stopped member's `cluster/` and `control/` folders, for `apus doctor`.
package enum MemberExamination: Equatable, Sendable {
    /// The directory belongs to a single node, or is unused.
    case notMember
    case intact
    /// The node will ask the cluster to rebuild it at its next start (R32).
    case needsRebuild(reason: String)
    /// The node will not start. The reason includes the remedy.
    case cannotStart(reason: String)

    /// Examines the directory without changing it.
    /// - Parameter identity: The contents of the directory's identity file, if that is intact.
    /// - Throws: An error that prevents the examination, such as a full temporary folder.
    package init(of directory: String, identity: StoreIdentity?) throws(ConsensusStoreError) {
        let files = MemberFiles(directory)
        guard identity?.role == .member || files.hasMembership else {
            self = .notMember
            return
        }
        let membership: Membership?
        let isBeingReplaced: Bool
        do throws(MembershipError) {
            membership = try MemberDirectory.readState(files).membership
            isBeingReplaced = try files.replacement() != nil
        } catch {
            self = .cannotStart(reason: error.description)
            return
        }
        guard let membership else {
            self = .notMember
            return
        }
        if isBeingReplaced {
            self = .needsRebuild(reason: "the repair of \(directory) was interrupted")
        } else if let identity, identity.store != membership.record.store {
            self = .cannotStart(
                reason: """
                    \(directory)/identity and \(files.clusterPath) belong to different nodes; \
                    \(MembershipError.rejoinAdvice)
                    """)
        } else {
            self = try Self.examineControlLog(files, of: membership.replica)
        }
    }

    /// Returns the change with which a stopped member's cluster would put every write on two disks. Returns
    /// nil if the cluster already does, or if the directory has no readable partition map.
    package static func replicationAdvice(for directory: String) -> String? {
        let files = MemberFiles(directory)
        guard let replica = try? files.membership()?.replica else { return nil }
        let saved: ClusterMap? = try? files.savedMap()?.map
        let logged: ClusterMap? = try? files.controlLog(of: replica).latestMap()
        let maps: [ClusterMap] = [saved, logged].compactMap { $0 }
        guard let map = maps.max(by: { $0.version < $1.version }), map.settings.inSyncMin < 2 else {
            return nil
        }
        let factor: Int = max(map.settings.replicationFactor, ClusterSettings.defaultReplicationFactor)
        var steps: [String] = []
        if map.nodes.count < factor { steps.append("add nodes until there are \(factor)") }
        if map.settings.replicationFactor == 1 {
            steps.append("run `apus cluster configure --replication-factor 2`, wait for the new replicas")
        }
        steps.append("run `apus cluster configure --replication-factor \(factor) --in-sync-min 2`")
        return """
            This cluster can acknowledge a write that only one disk has. To prevent that, \
            \(steps.joined(separator: ", then ")).
            """
    }

    private static func examineControlLog(
        _ files: MemberFiles, of replica: ReplicaID
    ) throws(ConsensusStoreError) -> MemberExamination {
        do {
            _ = try files.controlLog(of: replica)
            return .intact
        } catch {
            switch error {
            case .damaged(let path, let detail):
                return .needsRebuild(reason: "\(path) is damaged (\(detail))")
            case .foreign, .newerFormat: return .cannotStart(reason: error.description)
            default: throw error
            }
        }
    }
}
