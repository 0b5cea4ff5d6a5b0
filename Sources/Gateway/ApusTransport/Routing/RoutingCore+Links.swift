import ApusBase
import ApusProtocol

extension RoutingCore {
    /// Handles a frame from a node.
    package mutating func receive(
        _ frame: ServerFrame, from id: ClientLinkID, now: Duration, _ effects: inout [Effect]
    ) {
        guard let link = links[id] else { return }
        recordProgress(on: id, now: now)
        switch frame {
        case .welcome(let version, _): handleWelcome(id, version, now, &effects)
        case .reply(Self.tokenFrameID, _): tokenAccepted(on: id, now, &effects)
        case .error(Self.tokenFrameID, let error): tokenFailed(error, on: id, now, &effects)
        case .reply(let number, let reply):
            guard number == link.mapRequest else { return handleReply(number, reply, from: id, &effects) }
            links[id]?.mapRequest = nil
            guard case .document(let document) = reply, let map = try? RoutingMap.decode(document) else {
                // Disconnect from a node whose map this release cannot decode.
                return drop(id, retryAt: now + settings.backoff.maximum, now, &effects)
            }
            receiveMap(map, by: id, now, &effects)
        case .error(let number, let error):
            guard number == link.mapRequest else {
                return handleError(number, error, from: id, now: now, &effects)
            }
            links[id]?.mapRequest = nil
            mapRequestFailed(id, error, now, &effects)
        case .event(let number, _, let payload, let position):
            receive(.event(payload, position: position), of: number, from: id, &effects)
        case .subscribed(let number), .opened(let number): receive(.opened, of: number, from: id, &effects)
        case .value(let number, let value, let position):
            receive(.value(value, position: position), of: number, from: id, &effects)
        case .pong:
            // Requests and map polls may have waited while the connection was suspect.
            dispatchWaiting(now, &effects)
            pollMap(now, &effects)
        }
    }

    // MARK: Handshake

    private mutating func handleWelcome(
        _ id: ClientLinkID, _ version: UInt64, _ now: Duration, _ effects: inout [Effect]
    ) {
        guard let link = links[id], link.phase == .greeting else { return }
        links[id]?.phase = .open
        addressStates[link.address]?.attempts = 0
        addressStates[link.address]?.tlsProblem = nil
        hasEverConnected = true
        let isSeed = seeds.contains(link.address)
        guard version >= ClientWire.firstVersionWithMaps else {
            // A node with protocol version 1 cannot report its cluster ID, so trust it only if it is a
            // configured seed.
            if isSeed { return trust(id, now, &effects) }
            return drop(id, retryAt: now + settings.backoff.maximum, now, &effects)
        }
        links[id]?.providesMap = true
        requestMap(id, waits: false, now, &effects)
        // Before any map is known, trust a seed immediately. Other nodes must report their cluster first,
        // because an advertised address may reach a different cluster from the client's network.
        if table == nil && isSeed { trust(id, now, &effects) }
    }

    private mutating func trust(_ id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        guard links[id]?.isTrusted == false else { return }
        links[id]?.isTrusted = true
        updateStatus(now, &effects)
        dispatchWaiting(now, &effects)
    }

    private mutating func receiveMap(
        _ map: RoutingMap, by id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]
    ) {
        guard let link = links[id] else { return }
        if let table, !table.isSameCluster(map) {
            guard shouldSwitchCluster(by: link, now) else { return dropForeignLink(id, now, &effects) }
            self.table = nil
            linkOfNode = [:]
        }
        if let other = linkOfNode[map.sourceNode], other != id, links[other]?.phase == .open {
            // Drop a new connection if the client already reaches this node through another address.
            if !link.isTrusted { return drop(id, retryAt: now + settings.backoff.maximum, now, &effects) }
        } else {
            links[id]?.node = map.sourceNode
            linkOfNode[map.sourceNode] = id
        }
        let before = table?.version
        if table == nil {
            table = RouteTable(map, requiresTLS: seeds.contains(where: \.isSecure))
        } else {
            table?.merge(map)
        }
        let isNewVersion = before != table?.version
        // Poll again immediately if the map changed, or if this is a new connection and a request is slow
        // (which suggests a failover). Otherwise wait, to avoid a busy loop.
        links[id]?.nextMapRequestAt =
            isNewVersion || hasSlowRequest && !link.isTrusted ? now : now + settings.mapRetryDelay
        trust(id, now, &effects)
        if isNewVersion { handleMapChange(now, &effects) }
        pollMap(now, &effects)
    }

    /// Handles a failed map request, for example from a single node or a node that is not a member yet.
    private mutating func mapRequestFailed(
        _ id: ClientLinkID, _ error: ActorError, _ now: Duration, _ effects: inout [Effect]
    ) {
        guard let link = links[id] else { return }
        if error.is(.notClustered) {
            links[id]?.providesMap = false
            guard !link.isTrusted || table != nil else { return }
            guard shouldSwitchCluster(by: link, now) else { return dropForeignLink(id, now, &effects) }
            table = nil
            return trust(id, now, &effects)
        }
        if error.is(.nodeStopping) { links[id]?.phase = .leaving }
        links[id]?.nextMapRequestAt = now + settings.mapRetryDelay
        pollMap(now, &effects)
        ensureConnection(now, &effects)
    }

    /// Whether to discard the cached map and adopt this node's cluster. True if the node is a configured seed
    /// and no node of the known cluster is usable, which suggests that the cluster was recreated.
    private func shouldSwitchCluster(by link: Link, _ now: Duration) -> Bool {
        seeds.contains(link.address)
            && !links.values.contains { $0.node != nil && $0.isUsable(at: now) }
    }

    private mutating func dropForeignLink(_ id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        guard let link = links[id] else { return }
        effects.append(.note("ignoring \(link.address): it belongs to another cluster"))
        drop(id, retryAt: now + settings.backoff.maximum, now, &effects)
    }

    // MARK: Routing map

    /// Starts long polls for routing map changes. The client normally polls one node. While a request is
    /// pending for longer than `slowThreshold`, it polls up to `mapPollsMax` nodes.
    mutating func pollMap(_ now: Duration, _ effects: inout [Effect]) {
        guard table != nil else { return }
        let mapProviders = links.filter { $0.value.providesMap && $0.value.isUsable(at: now) }
        let pollCount = mapProviders.count { $0.value.mapRequest != nil && !isDown($0.key) }
        let missing = (hasSlowRequest ? settings.mapPollsMax : 1) - pollCount
        guard missing > 0 else { return }
        let free = mapProviders.filter {
            $0.value.mapRequest == nil && $0.value.nextMapRequestAt.map { $0 <= now } ?? true
        }
        for id in free.keys.sorted().prefix(missing) { requestMap(id, waits: true, now, &effects) }
    }

    private mutating func requestMap(
        _ id: ClientLinkID, waits: Bool, _ now: Duration, _ effects: inout [Effect]
    ) {
        let number = ledger.allocateID()
        links[id]?.mapRequest = number
        links[id]?.nextMapRequestAt = nil
        let wait = waits ? settings.mapPollTimeout.wholeMilliseconds : 0
        effects.append(.send(id, .map(id: number, after: table?.version, waitMillis: wait)))
    }

    // MARK: Time

    /// Processes the timeouts, retries and heartbeats that are due.
    package mutating func tick(_ now: Duration, _ effects: inout [Effect]) {
        guard isActive else { return }
        for id in ledger.overdueRequests(at: now) { abandon(id, .timedOut, now: now, &effects) }
        for id in links.keys.sorted() { checkLink(id: id, now, &effects) }
        for id in retryTimes.filter({ $0.value <= now }).keys.sorted() {
            retryTimes[id] = nil
            dispatch(id, now, &effects)
        }
        if !waitingIDs.isEmpty, links.values.contains(where: { $0.isUsable(at: now) }) {
            dispatchWaiting(now, &effects)
        }
        watchSlowRequests(now, &effects)
        ensureConnection(now, &effects)
        pollMap(now, &effects)
        updateStatus(now, &effects)
    }

    private mutating func checkLink(id: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        guard let link = links[id] else { return }
        switch link.phase {
        case .connecting, .greeting:
            guard now - link.startedAt >= settings.connectTimeout else { return }
            effects.append(.close(id))
            linkClosed(id, now: now, &effects)
        case .open, .leaving:
            if link.phase == .open, !link.isTrusted, link.mapRequest == nil, link.providesMap,
                link.nextMapRequestAt.map({ $0 <= now }) ?? true
            {
                requestMap(id, waits: false, now, &effects)
            }
            if now >= livenessDeadline(of: link) {
                handleSilence(of: id, now, &effects)
            } else if canClose(id, link), now - link.usedAt >= settings.idleTimeout {
                drop(id, retryAt: nil, now, &effects)
            }
        }
    }

    /// Whether the connection can be closed, because it is idle and not needed for polling the map.
    private func canClose(_ id: ClientLinkID, _ link: Link) -> Bool {
        guard link.isIdle, links.count > 1 else { return false }
        if link.mapRequest == nil { return true }
        return !hasSlowRequest
            && links.contains { $0.key < id && $0.value.mapRequest != nil && !isDown($0.key) }
    }

    /// The time of the next `tick`, or `nil` if no timer is needed.
    package func nextTick(after now: Duration) -> Duration? {
        guard isActive else { return nil }
        // Tick at a fixed interval while requests are pending, instead of tracking each deadline and retry
        // time.
        if !retryTimes.isEmpty { return now + settings.retryBackoff.minimum }
        if ledger.requestCount > 0 { return now + .milliseconds(100) }
        var due: [Duration] = []
        let isPollingMap = links.values.contains { $0.mapRequest != nil && $0.isUsable(at: now) }
        for (id, link) in links {
            switch link.phase {
            case .connecting, .greeting: due.append(link.startedAt + settings.connectTimeout)
            case .open, .leaving:
                due.append(livenessDeadline(of: link))
                if canClose(id, link) { due.append(link.usedAt + settings.idleTimeout) }
                if let avoidUntil = link.avoidUntil, avoidUntil > now { due.append(avoidUntil) }
                guard link.phase == .open, let nextMapRequestAt = link.nextMapRequestAt,
                    link.mapRequest == nil
                else { continue }
                if !link.isTrusted || !isPollingMap && link.isUsable(at: now) { due.append(nextMapRequestAt) }
            }
        }
        if let seekAt = nextConnectTime(after: now) { due.append(seekAt) }
        return due.min().map { max($0, now + .milliseconds(5)) }
    }
}
