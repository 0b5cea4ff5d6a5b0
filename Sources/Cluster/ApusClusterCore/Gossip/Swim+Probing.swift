import ApusBase

extension Swim {
    /// Why a node is probed.
    enum Purpose: Hashable, Sendable {
        /// The periodic round-robin probe. Only one runs at a time.
        case periodic
        /// A connection to the node has opened or closed.
        case link
        /// A final check of a suspect, or a check of whether an unreachable node has recovered. It uses no
        /// indirect probes.
        case recheck
    }

    /// A liveness probe in progress.
    struct Probe: Hashable, Sendable {
        var target: NodeID
        /// The incarnation to suspect if the probe fails.
        var incarnation: Incarnation
        /// The deadline for a direct response. After it, other nodes (`helpers`) are asked to ping the
        /// target.
        var directDeadline: Duration
        var deadline: Duration
        var purpose: Purpose
        var helpers: [NodeID]?
        /// The helpers that reported that their indirect probe got no response.
        var nacks: [NodeID] = []
    }

    /// A ping that this node sends on behalf of another node.
    struct Relay: Hashable, Sendable {
        var requester: NodeID
        var sequence: UInt64
        var target: NodeID
        var deadline: Duration
    }

    // MARK: Sending probes

    /// Probes the next node. Each round visits every node once in random order, which bounds the detection
    /// time (SWIM, 4.3).
    mutating func probeNext() {
        nextProbe = max(nextProbe + settings.probePeriod, now)
        probeOneUnreachable()
        var tries = probeOrder.count
        while tries > 0 {
            if nextProbeIndex >= probeOrder.count {
                probeOrder.shuffle(using: &random)
                nextProbeIndex = 0
            }
            let node = probeOrder[nextProbeIndex]
            nextProbeIndex += 1
            tries -= 1
            guard members[node]?.isAliveOrSuspect == true else { continue }
            return probe(node, .periodic)
        }
    }

    /// Probes one unreachable node, so that it can refute its status. Without this, the two sides of a healed
    /// network partition would never contact each other.
    private mutating func probeOneUnreachable() {
        guard let node = unreachableNodes.first else { return }
        unreachableNodes.removeFirst()
        unreachableNodes.append(node)
        if members[node]?.state == .unreachable { probe(node, .recheck) }
    }

    /// Probes a node after its connection opened or closed. A connection change alone does not show whether
    /// the process is alive.
    mutating func probeAfterLinkChange(at node: NodeID) {
        guard !isLeaving, let member = members[node], member.isListed, member.state != .left else { return }
        if let sequence = probes.keys.sorted().first(where: { probes[$0]?.target == node }) {
            return send(.ping(sequence), to: node)
        }
        probe(node, member.isAliveOrSuspect ? .link : .recheck)
    }

    mutating func probe(_ node: NodeID, _ purpose: Purpose) {
        guard let member = members[node], purpose == .periodic || probes.count < settings.probesMax else {
            return
        }
        let stretch = localHealth + 1
        let sequence = allocateSequence()
        probes[sequence] = Probe(
            target: node, incarnation: member.incarnation,
            directDeadline: now + settings.directTimeout * stretch,
            deadline: now + settings.probePeriod * stretch, purpose: purpose)
        send(.ping(sequence), to: node)
    }

    private mutating func allocateSequence() -> UInt64 {
        defer { nextSequence += 1 }
        return nextSequence
    }

    mutating func expireProbes() {
        for sequence in probes.keys.sorted() {
            guard let probe = probes[sequence] else { continue }
            if now >= probe.deadline {
                probes[sequence] = nil
                fail(probe)
            } else if now >= probe.directDeadline, probe.helpers == nil {
                startIndirectProbes(sequence, probe)
            }
        }
    }

    private mutating func startIndirectProbes(_ sequence: UInt64, _ probe: Probe) {
        let count = probe.purpose == .recheck ? 0 : settings.indirectProbeCount
        let helpers = pick(count, from: roster, besides: probe.target)
        probes[sequence]?.helpers = helpers
        for helper in helpers { send(.pingRequest(sequence, target: probe.target), to: helper) }
    }

    private mutating func fail(_ probe: Probe) {
        guard let member = members[probe.target], member.isAliveOrSuspect,
            member.incarnation == probe.incarnation
        else { return }
        if probe.purpose == .recheck {
            // Ignore the failure if the member has refuted the suspicion since the probe was sent.
            guard member.state == .suspect else { return }
        } else {
            failuresSinceReply += 1
            // Worsen the local health score for each helper node that did not respond at all, because that
            // suggests a problem on this node.
            let helpers = probe.helpers ?? []
            changeLocalHealth(by: helpers.isEmpty ? 1 : helpers.count - probe.nacks.count)
        }
        accuse(probe.target)
    }

    // MARK: Responses

    mutating func handleAck(_ sequence: UInt64, by sender: NodeID) {
        if let relay = relays[sequence], relay.target == sender {
            relays[sequence] = nil
            let status = members[sender].map { gossipUpdate(about: sender, $0) }
            return send(.ack(relay.sequence), to: relay.requester, first: status)
        }
        guard let probe = probes[sequence],
            probe.target == sender || probe.helpers?.contains(sender) == true
        else { return }
        probes[sequence] = nil
        recordResponse()
        changeLocalHealth(by: -1)
    }

    mutating func handleNack(_ sequence: UInt64, by sender: NodeID) {
        guard let probe = probes[sequence], probe.helpers?.contains(sender) == true,
            !probe.nacks.contains(sender)
        else { return }
        probes[sequence]?.nacks.append(sender)
        recordResponse()
    }

    private mutating func recordResponse() {
        lastResponseAt = now
        failuresSinceReply = 0
    }

    // MARK: Indirect probes for other nodes

    mutating func relayPing(_ requester: NodeID, _ sequence: UInt64, _ target: NodeID) {
        if target == localNode { return send(.ack(sequence), to: requester) }
        guard members[target] != nil, relays.count < settings.relaysMax else {
            return send(.nack(sequence), to: requester)
        }
        let own = allocateSequence()
        relays[own] = Relay(
            requester: requester, sequence: sequence, target: target,
            deadline: now + settings.directTimeout)
        send(.ping(own), to: target)
    }

    mutating func expireRelays() {
        for sequence in relays.keys.sorted() {
            guard let relay = relays[sequence], now >= relay.deadline else { continue }
            relays[sequence] = nil
            send(.nack(relay.sequence), to: relay.requester)
        }
    }
}
