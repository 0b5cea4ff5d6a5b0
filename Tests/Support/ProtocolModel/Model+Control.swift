/// Control plane transitions and node registration.
extension Model {
    /// Applies the pending addition if its epoch and revision are current and its store is registered (R8).
    func decideAddition(in world: inout World) {
        let request = world.control.addition
        world.control.addition = Addition()
        guard request.epoch == world.control.epoch, request.revision == world.control.revision else {
            return
        }
        if rules.contains(.identitiesInChanges), request.store != world.control.stores[request.node] {
            return
        }
        world.control.change(isr: world.control.isr.inserting(request.node))
    }

    /// Returns whether the node may become the owner. It must be an ISR member, because only members have
    /// every acknowledged entry (R4). The control plane cannot know whether the member's disk still exists.
    func mayPromote(_ node: NodeIndex, in world: World) -> Bool {
        guard rules.contains(.promoteFromISR) else { return world.hasRegisteredStore(node) }
        return world.control.isr.contains(node) && !world.control.replacedMembers.contains(node)
    }

    /// Returns whether the node may be removed from the ISR. Only the owner can request a removal (R19).
    ///
    /// The request can take effect only while the owner's disk is intact, because that disk may become the
    /// only replica. `addFaultSteps` relies on this. An owner whose disk was rolled back removes no member,
    /// because the other members respond before the owner times out.
    func mayDrop(_ node: NodeIndex, in world: World) -> Bool {
        let control = world.control
        guard control.isr.contains(node), control.owner != node else { return false }
        guard rules.contains(.onlyOwnerShrinksISR) else { return !control.isr.removing(node).isEmpty }
        if rules.contains(.keepMinimum), !control.replacedMembers.contains(node) {
            let completeMembers = control.isr.bits & ~control.replacedMembers.bits
            guard completeMembers.nonzeroBitCount > scope.inSyncMin else { return false }
        }
        return control.owner != ControlPlane.noNode && world.hasMember(control.owner)
    }

    func promote(_ node: NodeIndex, isr: NodeSet, in world: inout World) {
        world.control.epoch += 1
        world.control.owner = node
        world.control.change(isr: isr)
    }

    /// Returns whether the node's disk is damaged (R13) or outdated (R15). Such a node starts with an empty
    /// disk.
    private func isDiskRejected(_ node: NodeIndex, in world: World) -> Bool {
        if rules.contains(.distrustTruncatedLog), world.damagedNodes.contains(node) { return true }
        let disk = world[node].disk
        let isOlder =
            disk.store < world.control.stores[node]
            || disk.store == world.control.stores[node]
                && disk.incarnation < world.control.incarnations[node]
        return isOlder && rules.contains(.rejectOlderIncarnation)
    }

    func start(_ node: NodeIndex, in world: inout World) {
        var replica = world[node]
        if isDiskRejected(node, in: world) {
            replica.disk = Disk(store: world.control.stores[node] + 1)
            if world.rolledBackNode == node { world.clearRollback() }
        }
        world.damagedNodes = world.damagedNodes.removing(node)
        if scope.restoresSameIncarnation {
            replica.isRecoveredFromDisk = true
            endConnections(of: node, in: &world)
        }
        register(node, &replica.disk, in: &world)
        replica.log = replica.disk.log
        if !rules.contains(.truncateByMatch) { replica.log.truncate(to: replica.disk.commit) }
        replica.role = .follower
        replica.epoch = max(replica.disk.epoch, replica.log.last.epoch)
        world[node] = replica
    }

    private func register(_ node: NodeIndex, _ disk: inout Disk, in world: inout World) {
        let isOwner = world.control.owner == node
        if disk.store == world.control.stores[node] {
            // R5: revoke ownership, which was granted to the node's previous incarnation.
            if isOwner, rules.contains(.oneIncarnationPerEpoch) { world.control.revokeGrant() }
            // R12: adopt the current epoch, because a rolled-back disk may store an older one.
            if scope.restoresSameIncarnation, rules.contains(.membersNameStore) {
                disk.epoch = max(disk.epoch, world.control.epoch)
            }
        } else {
            world.control.stores[node] = disk.store
            if world.control.isr.contains(node) {
                let others = world.control.isr.removing(node)
                if rules.contains(.onlyOwnerShrinksISR) || others.isEmpty {
                    world.control.replacedMembers = world.control.replacedMembers.inserting(node)
                } else {
                    world.control.change(isr: others)
                }
            }
            // R11: revoke ownership, which was granted to the disk that has been replaced.
            if isOwner, rules.contains(.grantsNameStore) { world.control.revokeGrant() }
            // R12: adopt the epoch, so that the node rejects messages from earlier owners.
            if rules.contains(.membersNameStore) { disk.epoch = max(disk.epoch, world.control.epoch) }
        }
        // Count incarnations only if disk images can be restored. Otherwise they just enlarge the state
        // space.
        if scope.imagesMax > 0 { world.control.incarnations[node] += 1 }
        disk.incarnation = world.control.incarnations[node]
    }

    func wipe(_ node: NodeIndex, in world: inout World) {
        world[node].disk = Disk(store: world.control.stores[node] + 1)
        world.damagedNodes = world.damagedNodes.removing(node)
        if world.rolledBackNode == node { world.clearRollback() }
        world.usage.wipes += 1
    }
}
