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
        dispatch(id, now, &effects)
        return id
    }

    /// Fails a request locally and cancels it on the node.
    package mutating func abandon(
        _ id: UInt64, _ error: ClientError, now: Duration, _ effects: inout [Effect]
    ) {
        guard let request = finish(id) else { return }
        if let link = request.link { effects.append(.send(link, request.cancellation(id: id))) }
        effects.append(.answer(request.reply, .failure(error)))
    }

    mutating func finish(_ id: UInt64) -> RequestLedger.PendingRequest? {
        guard let request = ledger.finish(id) else { return nil }
        if let link = request.link {
            links[link]?.count(request, by: -1)
        } else {
            waitingIDs.remove(id)
            retryTimes[id] = nil
        }
        return request
    }

    // MARK: Dispatch

    /// Sends an unassigned request or subscription on the best connection, or queues it if there is none.
    mutating func dispatch(_ id: UInt64, _ now: Duration, _ effects: inout [Effect]) {
        guard let request = ledger.pending[id], request.link == nil else { return }
        request.report(.interrupted(nil), &effects)
        guard request.progress != .unresumable else {
            return abandon(id, .actor(.streamInterrupted), now: now, &effects)
        }
        // After too many redirects, omit the epoch so that the node forwards the request.
        let follows = request.redirectCount < settings.redirectsMax
        let (target, avoided) = (request.frame.target, request.rejectedBy)
        guard let (link, epoch) = selectLink(target, follows: follows, avoiding: avoided, now, &effects)
        else {
            waitingIDs.insert(id)
            return ensureConnection(now, &effects)
        }
        ledger.pending[id]?.link = link
        ledger.pending[id]?.sentAt = now
        links[link]?.count(request, by: 1)
        links[link]?.usedAt = now
        links[link]?.liveness.awaitsResponse = true
        effects.append(.send(link, ledger.frame(id, request, epoch: epoch, now: now)))
    }

    /// Selects the connection for a request, preferring the actor's owner. If the owner is not connected,
    /// starts connecting to it and selects another node, which forwards the request.
    ///
    /// If the owner is selected and `follows` is true, the result includes the partition's epoch. Sending the
    /// epoch allows the node to redirect the client. Returns `nil` if no connection is usable.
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

    /// Returns the address of a usable connection, preferably to the actor's owner.
    package func connectedAddress(for actor: ActorAddress, now: Duration) -> NodeAddress? {
        let owner = table?.owner(of: actor)?.node
        let usable = links.values.filter { $0.isUsable(at: now) }
        let preferred = usable.first { $0.node == owner } ?? usable.first
        return preferred?.address
    }

    /// Sends the queued subscriptions and then the queued requests, each in their original order.
    mutating func dispatchWaiting(_ now: Duration, _ effects: inout [Effect]) {
        for id in ledger.inSendingOrder(exchange(&waitingIDs, with: [])) { dispatch(id, now, &effects) }
    }

    // MARK: Replies

    mutating func handleReply(
        _ id: UInt64, _ reply: ActorReply, from link: ClientLinkID, _ effects: inout [Effect]
    ) {
        // Ignore a stream's final reply if it comes from an earlier connection. The client dropped that
        // connection's last values, so the stream is not complete yet.
        if let request = ledger.pending[id], request.onValue != nil, request.link != link { return }
        guard let request = finish(id) else { return }
        effects.append(.answer(request.reply, .success(reply)))
    }

    /// Handles an error frame by failing, redirecting or delaying the request or subscription.
    mutating func handleError(
        _ id: UInt64, _ error: ActorError, from link: ClientLinkID, now: Duration, _ effects: inout [Effect]
    ) {
        guard let request = ledger.pending[id], request.link == link else { return }
        let awaitsDecision: Bool = error.isUndecided && request.outlastsUndecidedAccess
        let decision: RetryDecision? =
            awaitsDecision ? .later : decideRetry(error, about: request.frame.target, at: link, now)
        guard let next = decision else {
            _ = finish(id)
            return effects.append(.answer(request.reply, .failure(.actor(error))))
        }
        links[link]?.count(request, by: -1)
        ledger.pending[id]?.link = nil
        ledger.pending[id]?.rejectedBy = link
        if next == .follow {
            ledger.pending[id]?.redirectCount += 1
            return dispatch(id, now, &effects)
        }
        if next == .elsewhere { return dispatch(id, now, &effects) }
        request.report(.interrupted(nil), &effects)
        ledger.pending[id]?.retryCount += 1
        // The redirect was stale. Use up the redirect limit, so that the retry is forwarded instead.
        if error.is(.notOwner) { ledger.pending[id]?.redirectCount = settings.redirectsMax }
        let jitter = Double.random(in: 0...1, using: &random)
        retryTimes[id] = now + settings.retryBackoff.delay(attempts: request.retryCount + 1, jitter: jitter)
    }

    private enum RetryDecision { case follow, elsewhere, later }

    /// Returns how to retry after an error, or `nil` if the error is final.
    private mutating func decideRetry(
        _ error: ActorError, about actor: ActorAddress, at link: ClientLinkID, _ now: Duration
    ) -> RetryDecision? {
        guard error.group == "node" else { return nil }
        switch error.code {
        case "not_owner":
            guard let (entry, address) = error.redirection,
                table?.mergeRedirect(entry, at: address, comparing: comparesEpochs) == true
            else {
                return .later
            }
            return .follow
        // Retry after a delay. Even if the request was executed, its sequence number prevents a duplicate.
        case "moved", "unavailable": return .later
        // If another node owns the actor, the error may be the owner's, so retry later. Otherwise, avoid the
        // node that sent the error.
        case "starting", "stopping":
            guard let node = links[link]?.node, let owner = table?.owner(of: actor)?.node, owner != node
            else { return avoidLink(link, now) }
            return .later
        // Try another node if one is known. Otherwise, report the error to the caller.
        case "not_member": return knowsMultipleNodes ? avoidLink(link, now) : nil
        default: return nil
        }
    }

    /// Temporarily avoids a node that is reachable but cannot serve.
    private mutating func avoidLink(_ link: ClientLinkID, _ now: Duration) -> RetryDecision {
        links[link]?.avoidUntil = now + settings.mapRetryDelay
        return links.values.contains { $0.isUsable(at: now) } ? .elsewhere : .later
    }
}
