/// Models a disk that is rolled back to an image from the same incarnation, and the log check that detects
/// this (R20).
extension Model {
    func mayRestore(_ node: NodeIndex, in world: World) -> Bool {
        guard world.imageNode == node else { return false }
        if isSameIncarnation(world.image, world[node].disk) {
            return scope.restoresSameIncarnation && world.rolledBackNode == ControlPlane.noNode
        }
        return world.image.incarnation < world.control.incarnations[node]
    }

    func restore(_ node: NodeIndex, in world: inout World) {
        let disk = world[node].disk
        world[node].disk = world.image
        if isSameIncarnation(world.image, disk) {
            (world.rolledBackNode, world.lostEnd) = (node, LogEnd(disk.log))
        }
    }

    private func isSameIncarnation(_ one: Disk, _ other: Disk) -> Bool {
        one.store == other.store && one.incarnation == other.incarnation
    }

    /// Returns whether the node has restarted, and must therefore compare its log with the other members'
    /// logs before it becomes the owner (R20). A real process eventually trusts its log again, but a modeled
    /// node never does.
    func needsLogCheck(_ node: NodeIndex, in world: World) -> Bool {
        rules.contains(.checkLogsBeforeEpoch) && world[node].isRecoveredFromDisk
    }

    /// Returns whether every other member is up and has no newer log.
    func passesLogCheck(_ node: NodeIndex, in world: World) -> Bool {
        let end = LogEnd(world[node].log)
        return nodes.allSatisfy { other in
            guard other != node, isInLogCheck(other, in: world) else { return true }
            return world[other].isUp && LogEnd(world[other].log) <= end
        }
    }

    /// Makes each other member adopt the new epoch and flush its log, so that the log end that it reports
    /// remains valid.
    func requestLogEnds(of node: NodeIndex, in world: inout World) {
        for other in nodes where other != node && isInLogCheck(other, in: world) {
            if world[other].epoch < world.control.epoch {
                world[other].becomeFollower()
                adopt(world.control.epoch, &world[other])
            }
            world[other].flush()
        }
    }

    private func isInLogCheck(_ node: NodeIndex, in world: World) -> Bool {
        world.control.isr.contains(node) && !world.control.replacedMembers.contains(node)
    }

    /// Discards everything that the node acknowledged before its restart, because its disk may have been
    /// rolled back. This covers messages in flight, a pending addition (R8), and the progress that owners
    /// have recorded.
    func endConnections(of node: NodeIndex, in world: inout World) {
        for slot in (0..<UInt8(world.messages.count)).reversed()
        where world.messages[slot].sender == node || world.messages[slot].receiver == node {
            world.messages.remove(slot)
        }
        if world.control.addition.node == node { world.control.addition = Addition() }
        for owner in nodes where owner != node && world[owner].role == .owner {
            world[owner].progress[node].acknowledged = 0
        }
    }
}
