import ApusBase
import ApusClusterCore
import ApusGateway
import ApusProtocol
import ApusRuntime
import ApusTransport

/// Identifies a client connection by the client's index and link ID.
struct ClientEnd: Hashable, Comparable {
    var client: Int
    var link: ClientLinkID
    static func < (a: Self, b: Self) -> Bool { (a.client, a.link) < (b.client, b.link) }
}

/// A process's client-facing state: a real `ClientSession` per connection, and a real `RouteIndex`.
struct SimulatedGateway {
    struct PendingMapPoll {
        var end: ClientEnd
        var id: UInt64
        var afterVersion: UInt64?
        var deadline: UInt64
    }

    var sessions: [ClientEnd: ClientSession] = [:]
    var routeIndex = RouteIndex()
    /// The pending long polls for map updates.
    var mapPolls: [PendingMapPoll] = []
}

/// Simulates `ClientGateway` and `ClusterService`. Frames are passed without encoding.
extension Simulation {
    func clientAddress(_ machine: Int) -> String { "c\(machine):1" }

    func acceptClientConnection(_ client: Int, _ link: ClientLinkID, _ index: Int) {
        let answer = now + draw(100...700)
        guard let process = machines[index].process else {
            // No process is listening. Refuse the connection if `refusesConnections` is set, and otherwise
            // ignore it.
            guard settings.extremes.refusesConnections else { return }
            return events.schedule(.clientLinked(client, link, isOpen: false), at: answer)
        }
        let end = ClientEnd(client: client, link: link)
        process.gateway.sessions[end] = ClientSession(limits: SessionLimits(), node: "m\(index)")
        events.schedule(.clientLinked(client, link, isOpen: true), at: answer)
    }

    func receiveAtGateway(
        _ frame: ClientFrame, _ link: ClientLinkID, _ line: SimulatedNetwork.DirectedLink,
        _ process: SimulatedProcess
    ) {
        let end = ClientEnd(client: line.from - machines.count, link: link)
        guard let directive = process.gateway.sessions[end]?.receive(frame) else {
            // There is no session, because the client connected to an earlier process. Close the connection.
            return events.schedule(.clientLinked(end.client, link, isOpen: false), at: now + draw(100...700))
        }
        switch directive {
        case .nothing, .subscribe: break
        case .send(let answer): sendFrame(answer, end, line.to)
        case .submit(let id, let request): submit(request, id, end, line.to, process)
        case .abandon(let token): abandon(token, line.to)
        case .map(let id, let after, let waitMillis):
            process.gateway.mapPolls.append(
                SimulatedGateway.PendingMapPoll(
                    end: end, id: id, afterVersion: after, deadline: now + waitMillis * 1_000))
            notifyClients(line.to, process)
        case .close(let reason): checker.fail("client \(end.client) is no client: \(reason)")
        }
    }

    private func sendFrame(_ frame: ServerFrame, _ end: ClientEnd, _ index: Int) {
        addTrace("m\(index) says to client \(end.client): \(frame)")
        send(.serverFrame(end.link, frame), from: index, to: machines.count + end.client, isControl: false)
    }

    private func submit(
        _ request: ActorRequest, _ id: UInt64, _ end: ClientEnd, _ index: Int, _ process: SimulatedProcess
    ) {
        guard process.node != nil else {
            return reply(.failure(.startingInCluster), to: id, of: end, index, process)
        }
        if let redirection = redirection(of: request, index, process) {
            return reply(.failure(redirection), to: id, of: end, index, process)
        }
        let name = routeRequest(request, id, of: end, index, process)
        process.gateway.sessions[end]?.recordSubmission(id: id, token: RequestToken(rawValue: name))
    }

    /// Returns the redirect that `ClusterService` would send, if any.
    private func redirection(
        of request: ActorRequest, _ index: Int, _ process: SimulatedProcess
    ) -> ActorError? {
        guard let wholeRun, var epoch = request.assumedEpoch else { return nil }
        let partition = wholeRun.ring.partition(of: request.target)
        guard process.client.map?[partition]?.owner?.node != Self.node(index) else { return nil }
        if settings.disabledRule?.followsStaleRedirects ?? false { epoch = Epoch(rawValue: 0) }
        return process.gateway.routeIndex.redirection(of: partition, from: epoch, at: Self.node(index)).map {
            ActorError.redirect(to: $0.entry, at: $0.address)
        }
    }

    func reply(
        _ result: Result<ActorReply, ActorError>, to id: UInt64, of end: ClientEnd, _ index: Int,
        _ process: SimulatedProcess
    ) {
        guard process.gateway.sessions[end]?.completeRequest(id: id) ?? false else { return }
        switch result {
        case .success(let reply): sendFrame(.reply(id: id, reply), end, index)
        case .failure(let error): sendFrame(.error(id: id, error), end, index)
        }
    }

    private func abandon(_ token: RequestToken, _ index: Int) {
        route(at: index) { $0.abandon(token.rawValue, &$1) }
    }

    /// Cleans up a connection that the client closed.
    func closeSession(_ end: ClientEnd, _ index: Int) {
        guard let process = machines[index].process,
            let tokens = process.gateway.sessions[end]?.end()
        else { return }
        process.gateway.sessions[end] = nil
        process.gateway.mapPolls.removeAll { $0.end == end }
        for token in tokens.sorted(by: { $0.rawValue < $1.rawValue }) { abandon(token, index) }
        wakeHost(index)
    }

    // MARK: Partition map

    func publishRoutes(_ index: Int, _ process: SimulatedProcess) {
        guard wholeRun != nil, let map = process.client.map else { return }
        process.gateway.routeIndex.publish(map)
        notifyClients(index, process)
    }

    /// Completes the map polls that have an update or have timed out.
    func notifyClients(_ index: Int, _ process: SimulatedProcess) {
        guard !process.gateway.mapPolls.isEmpty else { return }
        let all = process.gateway.mapPolls
        let routeIndex = process.gateway.routeIndex
        process.gateway.mapPolls = all.filter {
            !routeIndex.hasChanges(after: $0.afterVersion) && $0.deadline > now
        }
        for mapPoll in all where routeIndex.hasChanges(after: mapPoll.afterVersion) || mapPoll.deadline <= now
        {
            guard process.gateway.sessions[mapPoll.end]?.completeMapRequest(id: mapPoll.id) ?? false else {
                continue
            }
            if let map = routeIndex.routes(after: mapPoll.afterVersion, sourceNode: Self.node(index)) {
                sendFrame(.reply(id: mapPoll.id, .document(map.encoded())), mapPoll.end, index)
            } else {
                sendFrame(.error(id: mapPoll.id, .startingInCluster), mapPoll.end, index)
            }
        }
    }
}
