import ApusBase

extension Swim {
    mutating func receive(_ message: SwimMessage) {
        guard message.sender.node != localNode, !isLeaving, recordContact(message.sender) else { return }
        let sender = message.sender.node
        let isExchange = message.body == .pull || message.body == .push
        for rumour in message.updates { apply(rumour, fromExchange: isExchange) }
        switch message.body {
        case .ping(let sequence): send(.ack(sequence), to: sender)
        case .ack(let sequence): handleAck(sequence, by: sender)
        case .pingRequest(let sequence, let target): relayPing(sender, sequence, target)
        case .nack(let sequence): handleNack(sequence, by: sender)
        case .gossip: break
        case .pull:
            effects.append(
                .send(SwimMessage(sender: presence, body: .push, rumours: fullState), to: sender))
        case .push: hasSynchronized = true
        }
    }

    /// Records the sender's own status. Returns false if the sender is an outdated incarnation, whose message
    /// must be ignored.
    private mutating func recordContact(_ sender: Presence) -> Bool {
        if let member = members[sender.node], sender.incarnation < member.incarnation { return false }
        apply(sender.gossipUpdate, fromExchange: false)
        return true
    }

    // MARK: Applying updates

    /// Applies a membership update. `fromExchange` is true if the update is part of a full state exchange.
    /// Such an update may be stale, so `unreachable` is downgraded to `suspect`, which the member can still
    /// refute.
    mutating func apply(_ rumour: GossipUpdate, fromExchange: Bool) {
        if rumour.node == localNode { return refute(against: rumour) }
        guard var member = members[rumour.node] else { return addUnlistedMember(rumour) }
        if case .alive(let meta) = rumour.content { mergeMetadata(meta, of: rumour, &member) }
        members[rumour.node] = member
        guard rumour.status > member.status else {
            if case .suspect(let accuser) = rumour.content, rumour.status == member.status {
                confirmSuspicion(rumour.node, by: accuser)
            } else if case .unreachable(let accuser) = rumour.content, rumour.status == member.status {
                _ = members[rumour.node]?.add(accuser)
            }
            return
        }
        switch rumour.content {
        case .alive, .left: setStatus(rumour.status, rumour.node, meta: member.meta)
        case .suspect(let accuser): suspect(rumour.node, rumour.status, by: accuser)
        case .unreachable(let accuser):
            if fromExchange {
                var status = rumour.status
                status.state = .suspect
                guard status > member.status else {
                    return status == member.status ? confirmSuspicion(rumour.node, by: accuser) : ()
                }
                return suspect(rumour.node, status, by: accuser)
            }
            setStatus(rumour.status, rumour.node)
            _ = members[rumour.node]?.add(accuser)
        }
        queue.add(rumour)
    }

    private mutating func mergeMetadata(_ meta: NodeMeta, of rumour: GossipUpdate, _ member: inout Member) {
        let isLater = rumour.incarnation > member.incarnation
        guard
            isLater || rumour.incarnation == member.incarnation && meta.revision > member.meta.revision
        else { return }
        let needsBroadcast = meta.needsBroadcast(after: member.meta)
        member.meta = meta
        // Queue the metadata change for gossip, unless the status is also newer. In that case `apply` queues
        // the update.
        guard needsBroadcast, rumour.status <= member.status, member.state == .alive else { return }
        queue.add(
            GossipUpdate(
                node: rumour.node, incarnation: member.incarnation,
                swimIncarnation: member.status.swimIncarnation, content: .alive(meta)))
    }

    /// Records a node that is known from gossip but is missing from the local partition map.
    private mutating func addUnlistedMember(_ rumour: GossipUpdate) {
        guard unlistedNodes.count < settings.unlistedMax else { return }
        var member = Member(status: rumour.status, changedAt: now, isListed: false)
        if case .alive(let meta) = rumour.content { member.meta = meta }
        members[rumour.node] = member
        unlistedNodes.append(rumour.node)
        effects.append(.changed(rumour.node, rumour.status))
    }

    mutating func expireUnlisted() {
        guard !unlistedNodes.isEmpty else { return }
        for node in unlistedNodes
        where members[node].map({ now - $0.changedAt >= settings.unlistedAgeMax }) ?? true {
            removeMember(node)
        }
    }

    /// Sets a member's status, ends its suspicion timer, and reports the change. A new process gets `meta`.
    mutating func setStatus(_ status: MemberStatus, _ node: NodeID, meta: NodeMeta = NodeMeta()) {
        guard var member = members[node] else { return }
        if status.state != member.state || status.incarnation != member.incarnation { member.changedAt = now }
        let wasThere = member.isAliveOrSuspect
        let isNewProcess = status.incarnation != member.incarnation
        if status.state < .unreachable || isNewProcess { member.accusers = [] }
        if isNewProcess { member.meta = status.state == .alive ? meta : NodeMeta() }
        member.status = status
        members[node] = member
        suspicions[node] = nil
        if member.isListed, wasThere != member.isAliveOrSuspect {
            if member.isAliveOrSuspect {
                unreachableNodes.removeAll { $0 == node }
                offerToActiveView(node)
            } else {
                unreachableNodes.append(node)
                refreshActiveView()
            }
        }
        effects.append(.changed(node, status))
    }

    // MARK: Suspicion

    /// Suspects a member after this node's own probe has failed.
    mutating func accuse(_ node: NodeID) {
        guard let member = members[node] else { return }
        if member.state == .suspect { return confirmSuspicion(node, by: localNode) }
        var status = member.status
        status.state = .suspect
        suspect(node, status, by: localNode)
        broadcastStatus(node)
    }

    private mutating func suspect(_ node: NodeID, _ status: MemberStatus, by accuser: NodeID) {
        setStatus(status, node)
        _ = members[node]?.add(accuser)
        guard members[node]?.isListed == true else { return }
        suspicions[node] = Suspicion(start: now, clusterSize: clusterSize, settings: settings)
    }

    /// Records that `accuser` also suspects `node`. Each new accuser, up to `expectedConfirmations`, shortens
    /// the suspicion timeout and is gossiped to other nodes.
    private mutating func confirmSuspicion(_ node: NodeID, by accuser: NodeID) {
        guard members[node]?.add(accuser) == true, let suspicion = suspicions[node],
            suspicion.confirmations < suspicion.expectedConfirmations
        else { return }
        suspicions[node]?.confirm()
        guard let member = members[node] else { return }
        var rumour = gossipUpdate(about: node, member)
        rumour.content = .suspect(by: accuser)
        if accuser != localNode || !isIsolated { queue.add(rumour) }
    }

    mutating func expireSuspicions() {
        let accuser = localNode
        for node in suspicions.keys.sorted() {
            guard let suspicion = suspicions[node], let member = members[node] else { continue }
            guard let finalProbeSentAt = suspicion.finalProbeSentAt else {
                // Probe the suspect directly, in case its refutation was lost.
                if now >= suspicion.deadline - settings.probePeriod * 2 {
                    suspicions[node]?.finalProbeSentAt = now
                    probe(node, .recheck)
                }
                continue
            }
            // Always give the final probe a full period to be answered, even if confirmations have shortened
            // the deadline.
            guard now >= max(suspicion.deadline, finalProbeSentAt + settings.probePeriod) else { continue }
            var status = member.status
            status.state = .unreachable
            setStatus(status, node)
            _ = members[node]?.add(accuser)
            broadcastStatus(node)
        }
    }

    /// Broadcasts that this node considers `node` suspect or unreachable.
    ///
    /// Nothing is sent while this node is isolated. The fault is then probably local, and the broadcast would
    /// only force healthy nodes to refute it (D25, D33).
    private mutating func broadcastStatus(_ node: NodeID) {
        guard !isIsolated, let member = members[node] else { return }
        var rumour = gossipUpdate(about: node, member)
        switch member.state {
        case .suspect: rumour.content = .suspect(by: localNode)
        case .unreachable: rumour.content = .unreachable(by: localNode)
        case .alive, .left: break
        }
        queue.add(rumour)
    }

    // MARK: Refutation

    /// Handles a gossip update about this node. If the update reports this process as suspect or unreachable,
    /// increments the SWIM incarnation and gossips that the process is alive.
    private mutating func refute(against rumour: GossipUpdate) {
        guard rumour.incarnation <= presence.incarnation else {
            return effects.append(.succeeded(by: rumour.incarnation))
        }
        guard rumour.incarnation == presence.incarnation,
            rumour.swimIncarnation >= presence.swimIncarnation
        else { return }
        switch rumour.content {
        case .suspect(let accuser), .unreachable(let accuser):
            presence.swimIncarnation = rumour.swimIncarnation + 1
            changeLocalHealth(by: 1)
            queue.add(presence.gossipUpdate)
            effects.append(.accused(by: accuser == localNode ? nil : accuser))
        case .alive: presence.swimIncarnation = rumour.swimIncarnation
        case .left: break
        }
    }
}
