/// Message handling.
extension Model {
    func deliver(_ message: Message, in world: inout World) {
        switch message.kind {
        case .append: receiveAppend(message, in: &world)
        case .acknowledge: receiveAcknowledgement(message, &world[message.receiver])
        case .none: break
        }
    }

    /// Moves the replica to `epoch`, and persists the epoch before the node acts in it (R18).
    func adopt(_ epoch: UInt8, _ replica: inout Replica) {
        replica.epoch = epoch
        if rules.contains(.epochIsDurable) { replica.disk.epoch = epoch }
    }

    private func receiveAppend(_ message: Message, in world: inout World) {
        var replica = world[message.receiver]
        guard message.epoch >= replica.epoch else { return }
        if message.epoch > replica.epoch {
            replica.becomeFollower()
            adopt(message.epoch, &replica)
        }
        let isAppended = replica.role == .follower && append(message, &replica)
        world[message.receiver] = replica
        guard isAppended else { return }
        var answer = Message(
            .acknowledge, from: message.receiver, to: message.sender, epoch: message.epoch,
            index: message.index)
        answer.store = replica.disk.store
        world.messages.insert(answer, limit: scope.messagesMax)
    }

    /// Appends the entry. Returns whether the log now contains it at the owner's index.
    private func append(_ message: Message, _ replica: inout Replica) -> Bool {
        let previous = message.index - 1
        // Require the preceding entry to match. For the first entry of the log, both epochs are 0.
        guard replica.log[previous].epoch == message.previousEpoch else { return false }
        if replica.log[message.index].epoch == message.entry.epoch {
            if rules.contains(.flushBeforeDuplicateAck) { replica.flush() }
        } else {
            replica.log.truncate(to: previous)
            replica.log.append(message.entry)
            if rules.contains(.acknowledgeAfterSync) { replica.flush() }
        }
        replica.disk.commit = max(replica.disk.commit, min(message.commit, message.index))
        return true
    }

    private func receiveAcknowledgement(_ message: Message, _ replica: inout Replica) {
        guard replica.role == .owner, replica.epoch == message.epoch else { return }
        var (store, acknowledged) = replica.progress[message.sender]
        if message.store != store, rules.contains(.identitiesInChanges) {
            // The sender's disk was replaced (R12). If the sender is in the in-sync set or is being added to
            // it, ignore the acknowledgement. Otherwise, reset the sender's progress.
            let counts = replica.isr.union(replica.pendingAdditions).contains(message.sender)
            if counts, rules.contains(.membersNameStore) { return }
            (store, acknowledged) = (message.store, 0)
        }
        replica.progress[message.sender] = (store, max(acknowledged, message.index))
    }
}
