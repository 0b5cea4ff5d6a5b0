import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import Logging

/// Sends requests to the nodes that own their actors, and executes the requests that other nodes send here.
///
/// A request is forwarded only once, unless it comes from a node that is marked as slow, which may have a
/// broken link (D110). `ClusterService` and `MeshEventRouter` call this actor on the mesh event loop.
actor PeerExchange {
    /// The subscriptions and unsent responses that this node holds for one calling peer.
    private struct PeerServingState {
        var subscriptions: Set<UInt64> = []
        /// The calls that were submitted to `relay` instead of the host.
        var relayedCalls: Set<UInt64> = []
        /// Responses that did not fit into the send queue. The list is bounded: each call or subscription
        /// adds at most one final response, and flow control limits the parts of each streamed reply.
        var unsentResponses: [PeerResponse] = []
    }

    nonisolated let loop: EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }
    private let transport: MeshTransport
    private let host: any ActorService
    private weak var relay: ClusterService?
    /// The nodes whose requests this node passes on. Empty if this node is marked too, which prevents loops.
    private var relayedNodes: [NodeID] = []
    private let logger: Logger
    private var callTable: PeerCallTable<@Sendable (CallOutcome) -> Void>
    private var servingStates: [NodeID: PeerServingState] = [:]
    private var streams = PeerStreams()
    /// Calls to retry because the send queue was full, such as `credit` and `abandon`. Dropping them would
    /// stall or leak a stream.
    private var unsentCalls: [NodeID: [PeerCall]] = [:]

    init(_ transport: MeshTransport, host: any ActorService, seed: UInt64, logger: Logger) {
        self.transport = transport
        loop = transport.loop
        self.host = host
        self.logger = logger
        callTable = PeerCallTable(seed: seed)
    }

    func setRelay(_ service: ClusterService) { relay = service }

    // MARK: Outgoing calls

    /// Sends a call, and invokes `then` exactly once on the loop.
    ///
    /// - Returns: The ID to pass to `abandon`, or nil if the call was not sent.
    func call(
        _ body: PeerCall.Body, at node: NodeID, relayingTo destination: NodeID? = nil,
        then: @escaping @Sendable (CallOutcome) -> Void
    ) -> UInt64? {
        let request: ActorRequest? = if case .request(let request) = body { request } else { nil }
        let isConnection: Bool =
            request.map { $0.operation.isConnect || $0.operation.isSubscription } ?? false
        guard callTable.maySend(to: node, isConnection: isConnection) else {
            then(.answered(.failure(.overloaded)))
            return nil
        }
        let id = callTable.allocateID()
        // Forward the client's flow-control credits to the owner. Ignore the close signal, because
        // `CallRouter` cancels the call when the stream closes.
        let start = request?.stream?.attach { [weak self, loop] signal in
            guard case .credit(let credit) = signal else { return }
            loop.post { [weak self] in self?.assumeIsolated { $0.grant(credit, to: id) } }
        }
        var subscription: PeerCall.Body?
        if let request, case .subscribe(let event) = request.operation {
            subscription = .subscribe(event: event, of: request.target, start: .init(after: start?.position))
        }
        let call = PeerCall(id: id, body: subscription ?? body, stream: start, destination: destination)
        switch send(call, to: node) {
        case .queued: break
        case .invalid(let reason):
            logger.error("cannot forward a request to node \(node.rawValue): \(reason)")
            then(.answered(.failure(.tooLarge("the request", limit: Frame.payloadBytesMax))))
            return nil
        case .full, .notConnected:
            then(.notSent)
            return nil
        }
        callTable.addOutgoing(id, to: node, for: then, isConnection: isConnection)
        if let stream = request?.stream {
            streams.forwarded[id] = .init(node: node, stream: stream, isSubscription: subscription != nil)
        }
        return id
    }

    /// Cancels a call whose response is no longer needed.
    func abandon(_ id: UInt64) {
        guard let node = callTable.abandon(id) else { return }
        let isSubscription: Bool = streams.forwarded.removeValue(forKey: id)?.isSubscription == true
        sendReliably(PeerCall(id: id, body: isSubscription ? .unsubscribe : .abandon), to: node)
    }

    private func grant(_ credit: Int, to id: UInt64) {
        guard let node = streams.forwarded[id]?.node else { return }
        sendReliably(PeerCall(id: id, body: .credit(credit)), to: node)
    }

    private func sendReliably(_ call: PeerCall, to node: NodeID) {
        if send(call, to: node) == .full { unsentCalls[node, default: []].append(call) }
    }

    private func finish(_ id: UInt64, at node: NodeID, with result: Result<ActorReply, ActorError>) {
        guard let then = callTable.completeOutgoing(id, from: node) else { return }
        streams.forwarded[id] = nil
        then(.answered(result))
    }

    @discardableResult
    private func send(_ call: PeerCall, to node: NodeID) -> SendOutcome {
        let frame = Frame(ClusterFrames.call, call.encoded())
        return transport.assumeIsolated { $0.send(frame, to: node, on: .data) }
    }

    // MARK: Mesh events

    func receive(_ frame: Frame, from node: NodeID) {
        do {
            if frame.kind == ClusterFrames.callResponse {
                handleResponse(try PeerResponse.decode(frame.payload), from: node)
            } else {
                perform(try PeerCall.decode(frame.payload), for: node)
            }
        } catch {
            logger.error("cannot decode a message from node \(node.rawValue): \(error)")
            failUndecodable(frame, from: node)
        }
    }

    /// Fails the call that an undecodable frame belongs to, so that the call does not wait forever. The ID is
    /// still readable, because in every version it directly follows the version byte.
    private func failUndecodable(_ frame: Frame, from node: NodeID) {
        var reader = ByteReader(frame.payload)
        guard (try? reader.byte()) != nil, let id = try? reader.varint() else { return }
        let error = ActorError(
            .internalError, "a node cannot decode a forwarded request or its response; see the nodes' logs")
        if frame.kind == ClusterFrames.callResponse {
            finish(id, at: node, with: .failure(error))
        } else {
            respond(id, .failure(error), to: node)
        }
    }

    private func handleResponse(_ answer: PeerResponse, from node: NodeID) {
        switch answer.body {
        case .reply(let reply): finish(answer.id, at: node, with: .success(reply))
        case .failure(let error), .ending(let error): finish(answer.id, at: node, with: .failure(error))
        case .part(let part):
            // If the call has already ended here, repeat the cancellation so that the peer stops sending
            // parts.
            if !streams.deliver(part, of: answer.id, from: node) {
                send(PeerCall(id: answer.id, body: .abandon), to: node)
            }
        case .event(let payload, let position, let isPartial):
            let part: ReplyPart = .event(payload, position: position, isPartial: isPartial)
            if !streams.deliver(part, of: answer.id, from: node) {
                send(PeerCall(id: answer.id, body: .unsubscribe), to: node)
            }
        }
    }

    /// Ends all calls to and from a node after its data lane has disconnected.
    func peerDisconnected(_ node: NodeID) {
        dropPeer(node)
        servingStates[node] = nil
        unsentCalls[node] = nil
    }

    /// Ends the calls to and from every node that is not up. A machine that loses power does not close its
    /// connections, so the calls would otherwise wait for the connection timeout.
    func applyMap(_ map: ClusterMap) {
        for node in map.nodes where !node.isUp { dropPeer(node.id) }
        if let relay { relayedNodes = map.slowNodes.contains(relay.localNode) ? [] : map.slowNodes }
    }

    /// Ends all calls and subscriptions between this node and `node`. Responds to incoming calls with a
    /// `moved` error, because a node that is not up (such as a joining node) may still be connected and
    /// waiting.
    private func dropPeer(_ node: NodeID) {
        let loss = callTable.dropPeer(node)
        streams.dropPeer(node)
        for then in loss.outgoing { then(.lost) }
        for (id, token) in loss.incoming {
            cancel(id, token, for: node)
            respond(id, .failure(.moved), to: node)
        }
    }

    /// Ends all calls and subscriptions in progress.
    func stop() {
        for node in callTable.nodes.union(servingStates.keys).sorted() { peerDisconnected(node) }
    }

    // MARK: Serving

    private func perform(_ call: PeerCall, for node: NodeID) {
        let id = call.id
        switch call.body {
        case .request(var request):
            let isConnection = request.operation.isConnect
            guard callTable.mayServe(node, isConnection: isConnection) else {
                return respond(id, .failure(.overloaded), to: node)
            }
            if let start = call.stream { request.stream = serveStream(id, start, for: node) }
            let token = chooseService(id, for: node).submit(request) { [weak self, loop] result in
                loop.post { [weak self] in
                    self?.assumeIsolated { $0.completeIncomingCall(id, result, for: node) }
                }
            }
            callTable.serve(id, for: node, as: token, isConnection: isConnection)
        case .abandon, .unsubscribe:
            guard let token = callTable.endServing(id, for: node) else { return }
            servingStates[node]?.subscriptions.remove(id)
            streams.endServed(id, for: node)
            cancel(id, token, for: node)
        case .credit(let credit): streams.channel(id, for: node)?.grant(credit)
        case .list, .search:
            guard callTable.mayServe(node) else { return respond(id, .failure(.overloaded), to: node) }
            serveDocument(call, for: node)
        case .subscribe(let event, let actor, let start):
            subscribe(id, to: event, of: actor, start, for: node)
        }
    }

    /// Returns the service for an incoming call. The host rejects it if this node does not own the partition.
    private func chooseService(_ id: UInt64, for node: NodeID) -> any ActorService {
        guard relayedNodes.contains(node), let relay else { return host }
        servingStates[node, default: PeerServingState()].relayedCalls.insert(id)
        return relay
    }

    private func cancel(_ id: UInt64, _ token: RequestToken, for node: NodeID) {
        let wasRelayed = servingStates[node]?.relayedCalls.remove(id) != nil
        if wasRelayed {
            relay?.abandon(token)
        } else {
            host.abandon(token)
        }
    }

    private func serveStream(_ id: UInt64, _ start: StreamStart, for node: NodeID) -> ReplyChannel {
        let channel = ReplyChannel(start) { [weak self, loop] part in
            loop.post { [weak self] in self?.assumeIsolated { $0.sendReplyPart(part, of: id, for: node) } }
        }
        streams.serve(id, for: node, with: channel)
        return channel
    }

    private func sendReplyPart(_ part: ReplyPart, of id: UInt64, for node: NodeID) {
        if streams.channel(id, for: node) != nil { respond(id, .part(part), to: node) }
    }

    private func completeIncomingCall(
        _ id: UInt64, _ result: Result<ActorReply, ActorError>, for node: NodeID
    ) {
        guard callTable.endServing(id, for: node) != nil else { return }
        servingStates[node]?.relayedCalls.remove(id)
        streams.endServed(id, for: node)
        switch result {
        case .success(let reply): respond(id, .reply(reply), to: node)
        case .failure(let error): respond(id, .failure(error), to: node)
        }
    }

    private func serveDocument(_ call: PeerCall, for node: NodeID) {
        let id: UInt64 = call.id
        // Register the call with a placeholder cancellation token, because a list or search cannot be
        // cancelled.
        callTable.serve(id, for: node, as: RequestToken(rawValue: .max))
        Task { [weak self, host, relay] in
            let result: Result<ActorReply, ActorError>
            do throws(ActorError) {
                let page: Payload
                if let destination = call.destination {
                    guard let relay else { throw .ownerUnavailable }
                    page = try await relay.document(for: call.body, at: destination, through: nil)
                } else {
                    page = try await host.document(for: call.body)
                }
                result = .success(.document(page))
            } catch {
                result = .failure(error)
            }
            await self?.completeIncomingCall(id, result, for: node)
        }
    }

    private func subscribe(
        _ id: UInt64, to event: String, of actor: ActorAddress, _ start: EventStart?, for node: NodeID
    ) {
        guard callTable.mayServe(node) else { return respond(id, .ending(.overloaded), to: node) }
        do throws(ActorError) {
            let service: any ActorService = chooseService(id, for: node)
            let token = try service.subscribe(to: event, of: actor, after: start?.lastPosition) {
                [weak self, loop] delivery in
                loop.post { [weak self] in
                    self?.assumeIsolated {
                        $0.forward(delivery, of: id, withPosition: start != nil, to: node)
                    }
                }
            }
            callTable.serve(id, for: node, as: token)
            servingStates[node, default: PeerServingState()].subscriptions.insert(id)
        } catch {
            servingStates[node]?.relayedCalls.remove(id)
            respond(id, .ending(error), to: node)
        }
    }

    private func forward(_ delivery: EventDelivery, of id: UInt64, withPosition: Bool, to node: NodeID) {
        guard servingStates[node]?.subscriptions.contains(id) == true else { return }
        if let ending = delivery.ending { return completeIncomingCall(id, .failure(ending), for: node) }
        let body = PeerResponse.Body.event(
            delivery.payload, at: withPosition ? delivery.position : nil, isPartial: delivery.isPartial)
        guard !trySend(PeerResponse(id: id, body: body), to: node) else { return }
        // The peer's send queue is full, so end the subscription. The peer then resubscribes.
        if let token = callTable.endServing(id, for: node) { cancel(id, token, for: node) }
        respond(id, .failure(.moved), to: node)
    }

    private func respond(_ id: UInt64, _ body: PeerResponse.Body, to node: NodeID) {
        var answer = PeerResponse(id: id, body: body)
        // Earlier releases ignore a `failure` for a subscription.
        if case .failure(let error) = body, servingStates[node]?.subscriptions.remove(id) != nil {
            answer.body = .ending(error)
        }
        if !(servingStates[node]?.unsentResponses.isEmpty ?? true) || !trySend(answer, to: node) {
            servingStates[node, default: PeerServingState()].unsentResponses.append(answer)
        }
    }

    /// Sends a response. Returns false if the node's send queue is full.
    private func trySend(_ answer: PeerResponse, to node: NodeID) -> Bool {
        let frame = Frame(ClusterFrames.callResponse, answer.encoded())
        switch transport.assumeIsolated({ $0.send(frame, to: node, on: .data) }) {
        case .full: return false
        case .queued, .notConnected: return true
        case .invalid(let reason):
            logger.error("cannot send a response to node \(node.rawValue): \(reason)")
            let error = ActorError.tooLarge("the response", limit: Frame.payloadBytesMax)
            let isOfSubscription = servingStates[node]?.subscriptions.contains(answer.id) == true
            let body: PeerResponse.Body = isOfSubscription ? .ending(error) : .failure(error)
            return trySend(PeerResponse(id: answer.id, body: body), to: node)
        }
    }

    /// Retries the messages that did not fit into the send queue.
    func retryUnsent() {
        for (node, calls) in unsentCalls {
            unsentCalls[node] = nil
            for call in calls { sendReliably(call, to: node) }
        }
        for node in servingStates.keys.sorted() {
            guard let unsentResponses = servingStates[node]?.unsentResponses, !unsentResponses.isEmpty else {
                continue
            }
            let sent = unsentResponses.prefix { trySend($0, to: node) }
            servingStates[node]?.unsentResponses.removeFirst(sent.count)
        }
    }
}
