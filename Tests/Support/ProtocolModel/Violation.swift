/// A violation of a safety property.
package enum Violation: Hashable, Sendable {
    /// An ISR member with an intact disk lacks an acknowledged entry.
    case lost(index: UInt8, member: NodeIndex)
    case twoValues(index: UInt8)
    case twoOwners(epoch: UInt8)
    /// No ISR member has an intact disk. Disk faults always spare one member, so the protocol must have
    /// removed that member.
    case noCopy
    /// Fewer than `inSyncMin` failures, including the disk faults so far, can leave no member to promote.
    case noSuccessor
}

extension Violation: CustomStringConvertible {
    package var description: String {
        switch self {
        case .lost(let index, let node):
            "the acknowledged entry #\(index) is not on the disk of member n\(node)"
        case .twoValues(let index): "#\(index) was acknowledged with two values"
        case .twoOwners(let epoch): "two nodes own epoch \(epoch)"
        case .noCopy: "no disk of the ISR remains"
        case .noSuccessor: "fewer members than the minimum can be promoted"
        }
    }
}

extension Model {
    func violation(in world: World) -> Violation? {
        if world.conflictIndex > 0 { return .twoValues(index: world.conflictIndex) }
        if !nodes.contains(where: world.hasMember) { return .noCopy }
        if scope.inSyncMin > 1 {
            let diskFaults = world.usage.wipes + world.usage.lostTails + world.usage.images
            if nodes.count(where: world.hasMember) + Int(diskFaults) < scope.inSyncMin { return .noSuccessor }
        }
        for node in nodes {
            let replica = world[node]
            if world.hasMember(node),
                let index = firstMissingIndex(in: replica.disk.log, of: world.acknowledgedLog)
            {
                return .lost(index: index, member: node)
            }
            guard replica.role == .owner else { continue }
            for other in 0..<node where world[other].role == .owner && world[other].epoch == replica.epoch {
                return .twoOwners(epoch: replica.epoch)
            }
        }
        return nil
    }

    private func firstMissingIndex(in log: Log, of acknowledged: Log) -> UInt8? {
        for index in 0..<acknowledged.count where log[index + 1].value != acknowledged[index + 1].value {
            return index + 1
        }
        return nil
    }
}
