import ApusBase
import ApusProtocol

/// A node's local copy of the partition map. It rejects updates that would move it backward (I9).
package struct MapFollower: Hashable, Sendable {
    package private(set) var map: ClusterMap?

    package init() {}

    package var version: MapVersion { map?.version ?? MapVersion(rawValue: 0) }

    /// The result of applying an update.
    package enum Result: Hashable, Sendable {
        case followed
        /// The update is not newer than the local map.
        case old
        /// Earlier updates are missing. Fetch the changes after `version`.
        case gap
        /// The update was not applied, because it is from another cluster or conflicts with the local map.
        /// Contains the reason.
        case contradiction(String)
    }

    package mutating func applyUpdate(_ update: MapUpdate) -> Result {
        guard update.version > version else { return .old }
        switch update {
        case .snapshot(let newer):
            if let map {
                let (known, offered) = (map.constants, newer.constants)
                guard known.cluster == offered.cluster, known.ring == offered.ring else {
                    return .contradiction("another cluster")
                }
                guard offered.formats.canRead(known.formats) else {
                    return .contradiction("the format version decreased")
                }
                for (number, (old, new)) in zip(map.partitions, newer.partitions).enumerated()
                where old != new && !new.isNewer(than: old) {
                    return .contradiction("partition \(number) reverted to an older state")
                }
            }
            map = newer
        case .delta(let delta):
            guard delta.from == version, var next = map else { return .gap }
            for change in delta.changes {
                if let violation = next.violation(of: change) { return .contradiction(violation) }
            }
            // Clear `map` during the update, to avoid a copy-on-write of its storage.
            map = nil
            for change in delta.changes { next.apply(change) }
            next.version = delta.to
            map = next
        }
        return .followed
    }
}

extension ClusterMap {
    /// Returns the reason why `change` is inconsistent with this map, or nil if it can be applied.
    fileprivate func violation(of change: MapChange) -> String? {
        switch change {
        case .settings, .voters, .access, .accessRevoked, .bootstrap, .slowNodes, .firstEra: return nil
        case .formatVersion(let version):
            return version > formatVersion ? nil : "the format version did not increase"
        case .node(let node):
            guard let old = self[node.id], old.incarnation > node.incarnation else { return nil }
            return "node \(node.id.rawValue) reverted to an older incarnation"
        case .left(let node):
            return self[node] == nil ? "node \(node.rawValue) left without having joined" : nil
        case .partition(let id, let partition):
            guard let old = self[id] else { return "partition \(id.rawValue) does not exist" }
            return partition.isNewer(than: old) ? nil : "partition \(id.rawValue) reverted to an older state"
        }
    }

    fileprivate mutating func apply(_ change: MapChange) {
        switch change {
        case .settings(let settings, let revision):
            (self.settings, settingsRevision) = (settings, revision)
        case .voters(let voters): self.voters = voters
        case .node(let node):
            if let place = index(of: node.id) {
                nodes[place] = node
            } else {
                nodes.insert(node, at: insertionIndex(of: node.id))
            }
        case .left(let node):
            nodes.removeAll { $0.id == node }
            recordRemoval(of: node)
        case .partition(let id, let partition): partitions[Int(id.rawValue)] = partition
        case .access(let grant): access.add(grant)
        case .accessRevoked(let digest): access.remove(digest)
        case .formatVersion(let version): constants.formats = FormatVersions(version)
        case .bootstrap(let stage): bootstrap = stage
        case .slowNodes(let slow): slowNodes = slow.filter { index(of: $0) != nil }
        case .firstEra(let era): firstEra = era
        }
    }
}
