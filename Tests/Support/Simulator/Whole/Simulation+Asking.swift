import ApusActorCore
import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusRuntime

/// Drives the real `CallRouter` and `PeerCallTable`, in place of `ClusterService` and `PeerExchange`.
extension Simulation {
    private var routerTime: Duration { .microseconds(Int64(now)) }

    // MARK: The node that receives a request

    /// Passes a client request to the node's router, and returns the call ID that the router assigned.
    func routeRequest(
        _ request: ActorRequest, _ id: UInt64, of end: ClientEnd, _ index: Int, _ process: SimulatedProcess
    ) -> UInt64 {
        guard let partition = wholeRun?.ring.partition(of: request.target) else { return 0 }
        var call = GatewayCall(end: end, id: id, receivedAt: now)
        if case .request = request.operation { call.receivedAt = nil }
        let owner = process.client.map?[partition]?.owner?.node
        var name: UInt64 = 0
        route(at: index) {
            name = $0.begin(request, in: partition, ownedBy: owner, for: call, now: routerTime, &$1)
        }
        return name
    }

    func retryRoutedCalls(_ index: Int, _ process: SimulatedProcess) {
        let map = process.client.map
        route(at: index) { $0.retry(now: routerTime, owner: { map?[$0]?.owner?.node }, &$1) }
    }

    /// Passes an event to a machine's router and performs the effects.
    func route(
        at index: Int,
        _ event: (inout CallRouter<GatewayCall>, inout [CallRouter<GatewayCall>.Effect]) -> Void
    ) {
        guard let process = machines[index].process, let node = process.node else { return }
        var effects: [CallRouter<GatewayCall>.Effect] = []
        event(&node.router, &effects)
        for effect in effects {
            switch effect {
            case .reply(let call, let result):
                report.responseMicrosMax = max(report.responseMicrosMax, now - (call.receivedAt ?? now))
                if result == .failure(.uncommitted) { report.failedCommitCount += 1 }
                reply(result, to: call.id, of: call.end, index, process)
            case .submit(let attempt, let request):
                let replies = node.replies
                let token = node.host.submit(request) { replies.add(.own(attempt, request, $0)) }
                route(at: index) { $0.attemptStarted(attempt, as: .host(token), &$1) }
            case .forward(let attempt, let request, let owner):
                let id = node.peers.allocateID()
                node.peers.addOutgoing(id, to: owner, for: attempt)
                send(.ask(id: id, request), from: index, to: Self.machine(owner), isControl: false)
                route(at: index) { $0.attemptStarted(attempt, as: .peer(id), &$1) }
            case .abandon(.host(let token)): node.host.abandon(token)
            case .abandon(.peer(let id)):
                guard let owner = node.peers.abandon(id) else { break }
                send(.abandon(id: id), from: index, to: Self.machine(owner), isControl: false)
            }
        }
    }

    func forwardEnded(_ id: UInt64, _ outcome: CallOutcome, by other: Int, at index: Int) {
        guard let attempt = machines[index].process?.node?.peers.completeOutgoing(id, from: Self.node(other))
        else {
            return
        }
        route(at: index) { $0.attemptEnded(attempt, outcome, now: routerTime, &$1) }
    }

    /// Fails the requests forwarded between machines `index` and `other`. Call it when `other` disconnects or
    /// is marked down.
    func failPeerCalls(_ other: Int, at index: Int, isConnected: Bool) {
        guard let node = machines[index].process?.node else { return }
        let loss = node.peers.dropPeer(Self.node(other))
        for attempt in loss.outgoing {
            route(at: index) { $0.attemptEnded(attempt, .lost, now: routerTime, &$1) }
        }
        for (id, token) in loss.incoming {
            node.host.abandon(token)
            if isConnected {
                send(.forwardReply(id: id, .failure(.moved)), from: index, to: other, isControl: false)
            }
        }
    }

    func recordFailovers(_ map: ClusterMap) {
        guard map.partitions.allSatisfy({ $0.owner != nil }) else { return }
        for node in map.nodes where node.liveness == .down && node.disk.persistedIncarnation.rawValue > 0 {
            guard report.failoverEnds[Self.machine(node.id)] == nil,
                !map.partitions.contains(where: { $0.inSync.includes(node.id) })
            else { continue }
            report.failoverEnds[Self.machine(node.id)] = now
        }
    }

    // MARK: The owner

    func serveForwardedCall(
        _ id: UInt64, _ request: ActorRequest, _ line: SimulatedNetwork.DirectedLink,
        _ process: SimulatedProcess
    ) {
        guard let node = process.node else {
            return send(
                .forwardReply(id: id, .failure(.notOwner)), from: line.to, to: line.from, isControl: false)
        }
        let (replies, sender) = (node.replies, line.from)
        let token = node.host.submit(request) { replies.add(.served(id, for: sender, request, $0)) }
        node.peers.serve(id, for: Self.node(sender), as: token)
    }

    func abandonServed(_ id: UInt64, _ line: SimulatedNetwork.DirectedLink, _ process: SimulatedProcess) {
        guard let token = process.node?.peers.endServing(id, for: Self.node(line.from)) else { return }
        process.node?.host.abandon(token)
    }

    func takeReplies(_ index: Int, _ process: SimulatedProcess, _ node: WholeNode) {
        for answer in node.replies.take() {
            switch answer {
            case .handedOver(let partition, let epoch):
                performEffects(process.client.handle(.readyToHandOver(partition, epoch)), at: index)
            case .own(let attempt, let request, let result):
                checkReply(result, to: request, at: index)
                route(at: index) { $0.attemptEnded(attempt, .answered(result), now: routerTime, &$1) }
            case .served(let id, let sender, let request, let result):
                checkReply(result, to: request, at: index)
                guard node.peers.endServing(id, for: Self.node(sender)) != nil else { break }
                send(.forwardReply(id: id, result), from: index, to: sender, isControl: false)
            case .mail(let id, let result, let machine):
                send(
                    .mail(id: id, result.encoded(), isAnswer: true), from: index, to: machine,
                    isControl: false)
            }
        }
    }

    /// I7, I17: a reply is sent only after it is committed.
    private func checkReply(
        _ result: Result<ActorReply, ActorError>, to request: ActorRequest, at index: Int
    ) {
        guard case .success(let reply) = result, let id = request.identityInActor else { return }
        if case .action(let name, _) = request.operation, name == "look" { return }
        guard let fact = wholeRun?.committedState.replies[id.encoded] else {
            return checker.fail("I17: m\(index) tells \(reply) of \(request.target), which is not committed")
        }
        checker.acknowledge(fact.partition, fact.position, fact.hash)
    }
}
