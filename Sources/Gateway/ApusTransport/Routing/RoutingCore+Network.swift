import ApusProtocol

/// Replaces silent connections, and handles changes of the client's own network.
extension RoutingCore {
    /// Records that bytes have arrived on a connection, even if they complete no frame.
    package mutating func recordProgress(on id: ClientLinkID, now: Duration) {
        links[id]?.liveness = LinkLiveness(contactAt: now)
    }

    /// Checks every connection now, and ends all reconnection delays.
    package mutating func refresh(now: Duration, _ effects: inout [Effect]) {
        for address in addressStates.keys { addressStates[address]?.retryAt = .zero }
        awaitRefreshedTokens(now)
        suspectOpenLinks(now, &effects)
        let stalledAttempts = links.filter { _, link in
            !link.isEstablished && now - link.liveness.lastContactAt >= settings.probeInterval
        }
        for id in stalledAttempts.keys.sorted() { drop(id, retryAt: nil, now, &effects) }
        ensureConnection(now, &effects)
    }

    /// Closes all connections until `resume`. Requests and subscriptions wait, and keep their deadlines.
    package mutating func suspend(now: Duration, _ effects: inout [Effect]) {
        isSuspended = true
        let ids = links.keys.sorted()
        // Otherwise the requests of each closed connection would be resent on the next one.
        for id in ids { links[id]?.phase = .leaving }
        for id in ids { drop(id, retryAt: nil, now, &effects) }
    }

    package mutating func resume(now: Duration, _ effects: inout [Effect]) {
        guard isSuspended else { return }
        isSuspended = false
        refresh(now: now, &effects)
    }

    /// Pings a connection whose liveness deadline has passed, or replaces it if it was already pinged.
    mutating func handleSilence(of id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        guard let link = links[id] else { return }
        if link.liveness.pingedAt == nil {
            ping(id, now, &effects)
            return
        }
        // A network change silences all connections. Trying them in turn would take one timeout for each.
        suspectOpenLinks(now, &effects)
        effects.append(.close(id))
        linkClosed(id, now: now, &effects)
        // This address has worked, so it must not rank below advertised addresses that were never tried.
        addressStates[link.address]?.attempts = 0
    }

    func livenessDeadline(of link: Link) -> Duration { link.liveness.deadline(timeouts(of: link)) }

    private func timeouts(of link: Link) -> LinkLiveness.Timeouts {
        let probe = min(settings.heartbeat, settings.probeInterval)
        // Without another node to fail over to, tolerate a longer pause of the node.
        let response = knowsMultipleNodes ? probe : min(settings.heartbeat, probe * 3)
        if link.expectsData { return .init(ping: probe, response: response) }
        let relaxed = min(settings.heartbeat, probe * 5)
        if link.subscriptionCount > 0 { return .init(ping: relaxed, response: response) }
        let idle = knowsMultipleNodes ? relaxed : settings.heartbeat
        return .init(ping: idle, response: idle)
    }

    private mutating func suspectOpenLinks(_ now: Duration, _ effects: inout [Effect]) {
        for id in links.keys.sorted() where links[id]?.isEstablished == true {
            links[id]?.liveness.isSuspect = true
            if links[id]?.liveness.pingedAt == nil { ping(id, now, &effects) }
        }
    }

    private mutating func ping(_ id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        links[id]?.liveness.recordPing(at: now)
        effects.append(.send(id, .ping(id: 0)))
    }
}
