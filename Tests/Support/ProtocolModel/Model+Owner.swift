/// Owner transitions.
extension Model {
    /// Makes the node start acting as the owner, with the control plane's current epoch and in-sync set.
    func becomeOwner(_ node: NodeIndex, in world: inout World) {
        if needsLogCheck(node, in: world) { requestLogEnds(of: node, in: &world) }
        var replica = world[node]
        replica.becomeFollower()
        adopt(world.control.epoch, &replica)
        if rules.contains(.flushBeforeDuplicateAck) { replica.flush() }
        replica.role = .owner
        replica.isr = world.control.isr
        replica.revision = world.control.revision
        replica.epochStart = replica.log.count
        for peer in nodes {
            // If a member's disk was replaced, record the invalid store ID 0, so that the owner ignores that
            // member's acknowledgements (R12).
            let isGone = world.control.replacedMembers.contains(peer) && rules.contains(.membersNameStore)
            replica.progress[peer] = (isGone ? 0 : world.control.stores[peer], 0)
        }
        world[node] = replica
    }

    func write(_ node: NodeIndex, in world: inout World) {
        world.usage.values += 1
        let entry = Entry(epoch: world[node].epoch, value: world.usage.values)
        world[node].log.append(entry)
        if !rules.contains(.outputGate) { acknowledge(entry, at: world[node].log.count, in: &world) }
    }

    /// Sends an entry to a peer, possibly before it is durable on the owner.
    func send(_ index: UInt8, from owner: NodeIndex, to node: NodeIndex, in world: inout World) {
        let replica = world[owner]
        var message = Message(.append, from: owner, to: node, epoch: replica.epoch, index: index)
        message.previousEpoch = replica.log[index - 1].epoch
        message.entry = replica.log[index]
        if !rules.contains(.truncateByMatch) { message.commit = replica.commit }
        world.messages.insert(message, limit: scope.messagesMax)
    }

    /// R1 and R3: returns the highest index that is durable on every required replica.
    func committableIndex(_ node: NodeIndex, in world: World) -> UInt8 {
        let replica = world[node]
        guard replica.isr.bits.nonzeroBitCount >= scope.inSyncMin else { return 0 }
        var end = replica.disk.log.count
        guard rules.contains(.commitNeedsEveryMember) else { return end }
        let needed = rules.contains(.maximalISR) ? replica.isr.union(replica.pendingAdditions) : replica.isr
        for peer in nodes where peer != node && needed.contains(peer) {
            end = min(end, replica.progress[peer].acknowledged)
        }
        return end
    }

    func commit(_ node: NodeIndex, in world: inout World) {
        let end = committableIndex(node, in: world)
        for index in world[node].commit + 1...end {
            acknowledge(world[node].log[index], at: index, in: &world)
        }
        world[node].commit = end
        if !rules.contains(.truncateByMatch) {
            world[node].disk.commit = max(world[node].disk.commit, end)
        }
    }

    /// Acknowledges a write to its client as durable.
    private func acknowledge(_ entry: Entry, at index: UInt8, in world: inout World) {
        let acknowledgedEntry = world.acknowledgedLog[index]
        if acknowledgedEntry.exists {
            if acknowledgedEntry.value != entry.value { world.conflictIndex = index }
        } else if index == world.acknowledgedLog.count + 1 {
            world.acknowledgedLog.append(entry)
        }
    }

    /// Returns whether the node has enough of the owner's log to join the ISR. It needs every entry from
    /// earlier epochs, because those may be committed even if the owner's commit index is lower (R9).
    func isCaughtUp(_ node: NodeIndex, with owner: Replica) -> Bool {
        let start = rules.contains(.caughtUpPastEpochStart) ? owner.epochStart : 0
        return owner.progress[node].acknowledged >= max(owner.commit, start)
    }

    func requestAddition(of node: NodeIndex, by owner: NodeIndex, in world: inout World) {
        let replica = world[owner]
        world.usage.additions += 1
        world[owner].pendingAdditions = replica.pendingAdditions.inserting(node)
        world.control.addition = Addition(
            isInProgress: true, node: node, store: replica.progress[node].store, epoch: replica.epoch,
            revision: replica.revision)
    }

    func learnConfiguration(_ node: NodeIndex, in world: inout World) {
        if world.control.owner == node {
            world[node].isr = world.control.isr
            world[node].pendingAdditions = NodeSet()
            world[node].revision = world.control.revision
        } else {
            world[node].becomeFollower()
            adopt(world.control.epoch, &world[node])
        }
    }
}
