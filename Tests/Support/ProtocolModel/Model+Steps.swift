/// Enumeration of the enabled steps.
extension Model {
    func collectSteps(in world: World, into steps: inout [Step]) {
        steps.removeAll(keepingCapacity: true)
        for node in nodes where world[node].isUp {
            if world[node].role == .owner { addOwnerSteps(node, in: world, &steps) }
            if !world[node].isFlushed { steps.append(.flush(node)) }
            if mayActivate(node, in: world) { steps.append(.activate(node)) }
        }
        addControlSteps(in: world, &steps)
        for slot in 0..<UInt8(world.messages.count) {
            steps.append(.lose(slot: slot))
            if world[world.messages[slot].receiver].isUp {
                steps.append(.deliver(slot: slot))
                steps.append(.deliverCopy(slot: slot))
            }
        }
        for node in nodes { addFaultSteps(node, in: world, &steps) }
    }

    private func addOwnerSteps(_ owner: NodeIndex, in world: World, _ steps: inout [Step]) {
        let replica = world[owner]
        let control = world.control
        if replica.log.count < scope.logLength, world.usage.values < scope.valuesMax {
            steps.append(.write(owner))
        }
        if committableIndex(owner, in: world) > replica.commit { steps.append(.commit(owner)) }
        for node in nodes where node != owner {
            let first = max(1, replica.progress[node].acknowledged)
            if first <= replica.log.count, world.messages.count < scope.messagesMax {
                for index in first...replica.log.count {
                    steps.append(.send(owner: owner, to: node, index: index))
                }
            }
            if replica.isr.contains(node) {
                if !rules.contains(.isrThroughControlPlane) {
                    steps.append(.dropUnilaterally(owner: owner, node))
                }
            } else if mayRequestAddition(of: node, by: owner, in: world) {
                steps.append(.requestAddition(owner: owner, node))
            }
        }
        let isDeposed = control.epoch > replica.epoch && control.owner != owner
        let isBehind =
            control.epoch == replica.epoch && control.owner == owner
            && control.revision != replica.revision
        if isDeposed || isBehind { steps.append(.learn(owner)) }
        if !rules.contains(.stopOnJournalError), !replica.isFlushed,
            world.usage.journalErrors < scope.journalErrorsMax
        {
            steps.append(.surviveJournalError(owner))
        }
    }

    private func mayRequestAddition(of node: NodeIndex, by owner: NodeIndex, in world: World) -> Bool {
        guard world.usage.additions < scope.additionsMax, !world.control.addition.isInProgress else {
            return false
        }
        return !world[owner].pendingAdditions.contains(node) && isCaughtUp(node, with: world[owner])
    }

    private func mayActivate(_ node: NodeIndex, in world: World) -> Bool {
        guard world.control.owner == node, world.control.epoch >= world[node].epoch else {
            return false
        }
        guard world[node].role != .owner || world[node].epoch != world.control.epoch else { return false }
        return !needsLogCheck(node, in: world) || passesLogCheck(node, in: world)
    }

    private func addControlSteps(in world: World, _ steps: inout [Step]) {
        let control = world.control
        if control.addition.isInProgress { steps.append(.decideAddition) }
        for node in nodes where mayDrop(node, in: world) { steps.append(.drop(node)) }
        guard control.epoch < scope.epochsMax else { return }
        // Failure detection can be wrong, so any member may be promoted at any time.
        for node in nodes where mayPromote(node, in: world) {
            let candidates = control.isr.inserting(node)
            guard !rules.contains(.onlyOwnerShrinksISR) else {
                steps.append(.promote(node, isr: candidates))
                continue
            }
            for bits in 1..<UInt8(1 << scope.nodeCount) {
                let isr = NodeSet(bits: bits)
                if isr.contains(node), candidates.isSuperset(of: isr) {
                    steps.append(.promote(node, isr: isr))
                }
            }
        }
    }

    private func addFaultSteps(_ node: NodeIndex, in world: World, _ steps: inout [Step]) {
        if scope.imagesMax > world.usage.images { steps.append(.takeImage(node)) }
        if world[node].isUp {
            if world.usage.crashes < scope.crashesMax { steps.append(.crash(node)) }
            return
        }
        steps.append(.start(node))
        // Allow a disk fault only while another member has an intact disk, because no protocol survives the
        // loss of all replicas.
        guard nodes.contains(where: { $0 != node && world.hasMember($0) }) else { return }
        if world.usage.wipes < scope.wipesMax { steps.append(.wipe(node)) }
        if mayRestore(node, in: world) { steps.append(.restoreImage(node)) }
        if world.usage.lostTails < scope.lostTailsMax, world[node].disk.log.count > 0 {
            steps.append(.loseTail(node))
        }
    }
}
