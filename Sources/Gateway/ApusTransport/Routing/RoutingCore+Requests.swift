import ApusBase
import ApusProtocol

extension RoutingCore {
    /// Registers a request, sends it if a node is available, and returns its ID.
    package mutating func begin(
        _ target: ActorAddress, _ operation: RequestFrame.Operation, deadline: Duration?,
        trace: TraceContext? = nil, now: Duration,
        _ effects: inout [Effect], reply: @escaping RequestLedger.Reply
    ) -> UInt64 {
        let id = ledger.begin(target, operation, deadline: deadline, reply: reply)
        if let trace { ledger.pending[id]?.frame.trace = trace }
        place(id, now, &effects)
        return id
    }

    /// Fails a request locally and cancels it on the node.
    package mutating func giveUp(_ id: UInt64, _ error: ClientError, now: Duration, _ effects: inout [Effect])
    {
        guard let request = finish(id) else { return }
        if let link = request.link { effects.append(.send(link, .cancel(id: id))) }
        effects.append(.answer(request.reply, .failure(error)))
    }

    mutating func finish(_ id: UInt64) -> RequestLedger.Pending? {
        guard let request = ledger.finish(id) else { return nil }
        if let link = request.link { links[link]?.requests -= 1 } else { removeFromQueues(id) }
        return request
    }

    private mutating func removeFromQueues(_ id: UInt64) {
        waiting.remove(id)
        delayed[id] = nil
    }

    package mutating func subscribe(
        _ subscription: RequestLedger.Subscription, now: Duration, _ effects: inout [Effect]
    ) -> UInt64 {
        let id = ledger.subscribe(subscription)
        place(id, now, &effects)
        return id
    }

    package mutating func unsubscribe(_ id: UInt64, now: Duration, _ effects: inout [Effect]) {
        guard let subscription = endSubscription(id), let link = subscription.link else { return }
        effects.append(.send(link, .unsubscribe(id: id)))
    }

    mutating func endSubscription(_ id: UInt64) -> RequestLedger.Subscription? {
        guard let subscription = ledger.subscriptions.removeValue(forKey: id) else { return nil }
        if let link = subscription.link { links[link]?.subscriptions -= 1 } else { removeFromQueues(id) }
        return subscription
    }

    // MARK: Dispatch

    /// Sends an unassigned request or subscription on the best connection, or queues it if there is none.
    mutating func place(_ id: UInt64, _ now: Duration, _ effects: inout [Effect]) {
        if let request = ledger.pending[id], request.link == nil {
            guard request.progress != .unresumable else {
                return giveUp(id, .actor(.streamInterrupted), now: now, &effects)
            }
            // After too many redirects, omit the epoch so that the node forwards the request.
            let follows = request.redirects < settings.redirectsMax
            let (target, avoided) = (request.frame.target, request.rejectedBy)
            guard let (link, epoch) = selectLink(target, follows: follows, avoiding: avoided, now, &effects)
            else {
                waiting.insert(id)
                return ensureConnection(now, &effects)
            }
            ledger.pending[id]?.link = link
            ledger.pending[id]?.sentAt = now
            links[link]?.requests += 1
            links[link]?.usedAt = now
            effects.append(.send(link, ledger.frame(id, request, epoch: epoch, now: now)))
        } else if let subscription = ledger.subscriptions[id], subscription.link == nil {
            guard let (link, _) = selectLink(subscription.actor, follows: true, avoiding: nil, now, &effects)
            else {
                waiting.insert(id)
                return ensureConnection(now, &effects)
            }
            ledger.subscriptions[id]?.link = link
            links[link]?.subscriptions += 1
            links[link]?.usedAt = now
            effects.append(
                .send(
                    link,
                    .subscribe(
                        id: id, subscription.actor, event: subscription.event, after: subscription.after)))
        }
    }

    /// Returns the connection to the actor's owner and its epoch. If there is none, starts connecting to the
    /// owner and returns another connection, whose node forwards the request.
    private mutating func selectLink(
        _ actor: ActorAddress, follows: Bool, avoiding avoided: ClientLinkID?, _ now: Duration,
        _ effects: inout [Effect]
    ) -> (ClientLinkID, Epoch?)? {
        if let owner = table?.owner(of: actor) {
            if let link = linkOfNode[owner.node], links[link]?.isUsable(at: now) == true {
                return (link, follows ? owner.epoch : nil)
            }
            connectIfNeeded(owner.node, now, &effects)
        }
        func rank(_ id: ClientLinkID) -> Int { (isDown(id) ? 2 : 0) + (id == avoided ? 1 : 0) }
        var any: ClientLinkID?
        for (id, link) in links where link.isUsable(at: now) {
            if any.map({ (rank(id), id) < (rank($0), $0) }) ?? true { any = id }
        }
        return any.map { ($0, nil) }
    }

    /// Sends the queued subscriptions and then the queued requests, each in their original order.
    mutating func dispatchWaiting(_ now: Duration, _ effects: inout [Effect]) {
        let all = waiting.sorted()
        waiting = []
        for id in all where ledger.subscriptions[id] != nil { place(id, now, &effects) }
        for id in all where ledger.pending[id] != nil { place(id, now, &effects) }
    }

    // MARK: Replies

    mutating func replied(_ id: UInt64, _ reply: ActorReply, by link: ClientLinkID, _ effects: inout [Effect])
    {
        // Ignore the final reply of an abandoned stream attempt, because that attempt's values were dropped.
        if let request = ledger.pending[id], request.receive != nil, request.link != link { return }
        guard let request = finish(id) else { return }
        effects.append(.answer(request.reply, .success(reply)))
    }

    /// Handles an error frame by failing, redirecting or delaying the request or subscription.
    mutating func refused(
        _ id: UInt64, _ error: ActorError, by link: ClientLinkID, now: Duration, _ effects: inout [Effect]
    ) {
        if let request = ledger.pending[id] {
            guard request.link == link else { return }
            guard let next = next(error, about: request.frame.target, at: link, now) else {
                _ = finish(id)
                return effects.append(.answer(request.reply, .failure(.actor(error))))
            }
            links[link]?.requests -= 1
            ledger.pending[id]?.link = nil
            ledger.pending[id]?.rejectedBy = link
            if next == .follow {
                ledger.pending[id]?.redirects += 1
                return place(id, now, &effects)
            }
            if next == .elsewhere { return place(id, now, &effects) }
            ledger.pending[id]?.pauses += 1
            // After a stale redirect, ask nodes to forward the request instead.
            if error.isNotOwner { ledger.pending[id]?.redirects = settings.redirectsMax }
            delay(id, pauses: request.pauses + 1, now)
        } else if let subscription = ledger.subscriptions[id] {
            guard subscription.link == link else { return }
            guard let next = next(error, about: subscription.actor, at: link, now) else {
                _ = endSubscription(id)
                return effects.append(.fail(subscription, .actor(error)))
            }
            links[link]?.subscriptions -= 1
            ledger.subscriptions[id]?.link = nil
            if next != .later { return place(id, now, &effects) }
            ledger.subscriptions[id]?.pauses += 1
            delay(id, pauses: subscription.pauses + 1, now)
        }
    }

    private enum RetryDecision { case follow, elsewhere, later }

    /// Returns how to retry after an error, or `nil` if the error is final.
    private mutating func next(
        _ error: ActorError, about actor: ActorAddress, at link: ClientLinkID, _ now: Duration
    ) -> RetryDecision? {
        guard error.group == "node" else { return nil }
        switch error.code {
        case "not_owner":
            guard let (entry, address) = error.redirection,
                table?.learn(entry, at: address, comparing: comparesEpochs) == true
            else {
                return .later
            }
            return .follow
        // The outcome is unknown or the actor has no owner. The sequence number makes a retry safe.
        case "moved", "unavailable": return .later
        // Avoid this node only if it produced the error itself instead of relaying it from the owner.
        case "starting", "stopping":
            guard let node = links[link]?.node, let owner = table?.owner(of: actor)?.node, owner != node
            else { return avoidLink(link, now) }
            return .later
        // Without another node to try, report the error to the user.
        case "not_member": return knowsMultipleNodes ? avoidLink(link, now) : nil
        default: return nil
        }
    }

    /// Temporarily avoids a node that is reachable but cannot serve.
    private mutating func avoidLink(_ link: ClientLinkID, _ now: Duration) -> RetryDecision {
        links[link]?.avoidUntil = now + settings.mapPause
        return links.values.contains { $0.isUsable(at: now) } ? .elsewhere : .later
    }

    private mutating func delay(_ id: UInt64, pauses: Int, _ now: Duration) {
        let jitter = Double.random(in: 0...1, using: &random)
        delayed[id] = now + settings.retryBackoff.pause(attempts: pauses, jitter: jitter)
    }
}

extension ActorError {
    fileprivate var isNotOwner: Bool { group == "node" && code == "not_owner" }
}
