import ApusProtocol

/// Detects failovers by polling the routing map. A ping timeout takes twice `probeInterval`, and cannot
/// detect a node that is cut off from the cluster but still responds to the client.
extension RoutingCore {
    /// Whether the node at the other end of `link` is missing from the routing map's list of running nodes.
    func isDown(_ link: ClientLinkID) -> Bool {
        guard let node = links[link]?.node else { return false }
        return table?.members.contains(node) == false
    }

    /// Connects to more nodes while a request is slow, so that the client can poll them for map changes.
    mutating func watchSlowRequests(_ now: Duration, _ effects: inout [Effect]) {
        let sentBefore = now - settings.slowThreshold
        hasSlowRequest =
            (table?.members.count ?? 0) > 1
            && ledger.pending.values.contains {
                $0.link != nil && $0.sentAt <= sentBefore && $0.progress == .none && $0.event == nil
            }
        guard hasSlowRequest else { return }
        var missing = settings.mapPollsMax - links.keys.count { !isDown($0) }
        guard missing > 0 else { return }
        for address in addresses where missing > 0 {
            guard addressStates[address]?.link == nil, (addressStates[address]?.retryAt ?? .zero) <= now
            else { continue }
            open(address, now, &effects)
            missing -= 1
        }
    }

    /// Handles a map change. Moves requests and subscriptions away from nodes that are down, and immediately
    /// retries delayed requests whose partition has an owner.
    mutating func handleMapChange(_ now: Duration, _ effects: inout [Effect]) {
        guard links.contains(where: { $0.value.isUsable(at: now) && !isDown($0.key) }) else { return }
        for link in links.keys.sorted() where isDown(link) && links[link]?.isIdle == false {
            evacuate(link, now, &effects)
        }
        for id in retryTimes.keys.sorted() {
            guard let target = ledger.pending[id]?.frame.target, table?.owner(of: target) != nil else {
                continue
            }
            retryTimes[id] = nil
            dispatch(id, now, &effects)
        }
    }

    private mutating func evacuate(_ link: ClientLinkID, _ now: Duration, _ effects: inout [Effect]) {
        for id in ledger.recordDisconnect(of: link, limit: settings.connectionLossesMax) {
            abandon(id, .actor(.outcomeUnknown(after: settings.connectionLossesMax)), now: now, &effects)
        }
        links[link]?.requestCount = 0
        links[link]?.subscriptionCount = 0
        for id in ledger.pendingIDs(link) {
            if let request = ledger.pending[id] { effects.append(.send(link, request.cancellation(id: id))) }
            ledger.pending[id]?.link = nil
            dispatch(id, now, &effects)
        }
    }
}
