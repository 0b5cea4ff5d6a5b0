import ApusBase
import ApusClusterCore
import ApusProtocol

/// Performs `POST /cluster/upgrade`.
struct UpgradeCommand: Sendable {
    let control: any ControlPlane
    var timeout = Duration.seconds(8)

    /// Raises the format version to the newest version that all members support, and waits for the result.
    func perform() async throws(ActorError) -> DoneDocument {
        guard let map = await control.currentMap(), let upgrade = await control.formatUpgrade() else {
            throw .noMap
        }
        guard map.formatVersion < .current else {
            return DoneDocument(message: "the cluster is already at format version \(map.formatVersion)")
        }
        let blockers = map.nodes.compactMap { Self.blocker($0, upgrade.release(of: $0)) }
        guard blockers.isEmpty else {
            throw .commandRejected(
                "cannot raise the format version to \(FormatVersion.current): "
                    + blockers.joined(separator: "; "))
        }
        await control.requestFormatUpgrade()
        let deadline = ContinuousClock.now + timeout
        while ContinuousClock.now < deadline, !Task.isCancelled {
            if let version = await control.currentMap()?.formatVersion, version >= .current {
                return DoneDocument(
                    message: "raised the format version from \(map.formatVersion) to \(version); "
                        + "older releases can no longer run in this cluster")
            }
            try? await Task.sleep(for: .milliseconds(50))
        }
        throw .unknownOutcome
    }

    private static func blocker(_ node: NodeState, _ program: FormatUpgrade.MemberRelease) -> String? {
        let name = "node \(node.id.rawValue)"
        switch program {
        case .known(let status) where status.supportedVersion >= .current: return nil
        case .known: return "\(name) runs an older release, upgrade it first"
        case .unknown: return "\(name) is down or unreachable, start it or remove it from the cluster"
        }
    }
}

extension ClusterDocument.NodeRelease {
    init(_ node: NodeID, _ program: FormatUpgrade.MemberRelease) {
        self.init(node: node.rawValue)
        switch program {
        case .unknown: break
        case .known(let status):
            release = status.release
            supportedFormatVersion = Int(status.supportedVersion.rawValue)
            if status.automaticVersion < status.supportedVersion {
                keptFormatVersion = Int(status.automaticVersion.rawValue)
            }
        }
    }
}
