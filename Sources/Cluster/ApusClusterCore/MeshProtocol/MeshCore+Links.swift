import ApusBase

extension MeshCore {
    // MARK: Receiving

    /// Processes bytes that were received on a link.
    package mutating func receive(
        _ bytes: UnsafeRawBufferPointer, on id: LinkID, now: Duration,
        random: inout some RandomNumberGenerator
    ) -> [MeshEffect] {
        links.withLink(id) { $0.deadlines.recordRead(now: now) }
        var input = bytes
        do {
            // A frame can close the link, in which case the remaining bytes are dropped.
            while let frame = try nextFrame(of: id, from: &input) { handleFrame(frame, on: id, now) }
        } catch {
            closeLink(id, .malformed("\(error)"), sending: .malformed("\(error)"), now)
        }
        return finishEvent(now, &random)
    }

    private mutating func nextFrame(of id: LinkID, from input: inout UnsafeRawBufferPointer) throws -> Frame?
    {
        try links.withLink(id) { try $0.decoder.next(&input) } ?? nil
    }

    private mutating func handleFrame(_ frame: Frame, on id: LinkID, _ now: Duration) {
        switch links.phase(of: id) {
        case .open(let peer):
            if frame.kind.isReserved {
                handleMeshFrame(frame, from: peer, on: id, now)
            } else if let rejectionReason = catalog.rejectionReason(for: frame.kind, on: peer.lane) {
                closeLink(id, .malformed(rejectionReason), sending: .malformed(rejectionReason), now)
            } else {
                effects.append(.report(.frame(frame, from: peer)))
            }
        case .greeting where links[id]?.pendingRejection != nil: handleFrameAfterRejection(frame, on: id)
        case .greeting: handleHandshake(frame, on: id, now)
        case .closing, .dialling, nil: break
        }
    }

    private mutating func handleMeshFrame(_ frame: Frame, from peer: MeshPeer, on id: LinkID, _ now: Duration)
    {
        switch frame.kind {
        case .ping: push(Frame(.pong), on: id, now)
        case .pong:
            if links[id]?.livenessProbe == .awaitingPong { links[id]?.livenessProbe = .answered(at: now) }
        case .close:
            let refusal =
                (try? HandshakeRejection(decoding: frame.payload)) ?? .malformed("a malformed close frame")
            abortLink(id, .refusedByPeer(refusal))
        default:
            let sentence = "a frame of kind \(frame.kind.rawValue) after the handshake"
            closeLink(id, .malformed(sentence), sending: .malformed(sentence), now)
        }
    }

    // MARK: The handshake

    mutating func startHandshake(_ id: LinkID, _ certificate: CertificateIdentity?, _ now: Duration) {
        guard let link = links[id], link.phase == .greeting, link.handshake == nil else { return }
        let handshake = Handshake(identity, as: link.role, certificate: certificate)
        links[id]?.handshake = handshake
        for frame in handshake.initialFrames { push(frame, on: id, now) }
    }

    private mutating func handleHandshake(_ frame: Frame, on id: LinkID, _ now: Duration) {
        guard var handshake = links[id]?.handshake else { return }
        var outcome = handshake.receive(frame, directory: directory) { isDuplicateLink(id, as: $0) }
        links[id]?.handshake = handshake
        if outcome.isAccepted, let peer = handshake.peer,
            let refusal = rejectionReason(forDuplicate: peer, now)
        {
            outcome = .refuse(refusal)
        }
        switch outcome {
        case .send(let frames): for frame in frames { push(frame, on: id, now) }
        case .established(let frames, let peer):
            for frame in frames { push(frame, on: id, now) }
            establish(id, peer, now)
        case .refuse(let refusal) where refusal.code == .oldIncarnation:
            links[id]?.pendingRejection = refusal
            push(refusal.frame, on: id, now)
        case .refuse(let refusal):
            if refusal.code == .duplicate, let peer = handshake.peer { probe(peer, now) }
            if refusal.code == .unexpectedNode, let peer = handshake.peer,
                case .dialled(let address, _, _)? = links[id]?.origin
            {
                effects.append(.report(.found(Peer(node: peer.node, address: address))))
            }
            closeLink(id, .refused(refusal), sending: refusal, now)
        case .refused(let refusal): abortLink(id, .refusedByPeer(refusal))
        }
    }

    /// Waits for the close frame of a peer that was rejected for its old incarnation, and drops other frames.
    ///
    /// A healthy process can register while its handshake is in transit. It then closes the link as
    /// superseded, and the rejection is not reported. A replaced process sends no such frame.
    private mutating func handleFrameAfterRejection(_ frame: Frame, on id: LinkID) {
        guard frame.kind == .close, let refusal = try? HandshakeRejection(decoding: frame.payload) else {
            return
        }
        if refusal.code == .superseded { links[id]?.pendingRejection = nil }
        abortLink(id, .refusedByPeer(refusal))
    }

    /// Returns whether an established connection takes precedence over the connection `id`.
    ///
    /// After simultaneous dials, both nodes keep the connection that the node with the lower ID opened. The
    /// new connection wins if the same side dialed again or the peer has a new incarnation, because the
    /// established connection is then dead.
    private func isDuplicateLink(_ id: LinkID, as peer: MeshPeer) -> Bool {
        guard let other = establishedLinks[LinkKey(node: peer.node, lane: peer.lane)], other != id,
            let rival = links[other], let known = rival.peer, let link = links[id]
        else { return false }
        guard known.incarnation == peer.incarnation, known.store == peer.store else { return false }
        if case .dialled(_, _, expected: nil) = link.origin { return true }
        guard rival.isDialler != link.isDialler else { return false }
        return rival.isDialler == (identity.node < peer.node)
    }

    /// Pings the peer on its established connection. Called when the peer opens a second connection on the
    /// same lane, which suggests that the peer has lost the first one.
    private mutating func probe(_ peer: MeshPeer, _ now: Duration) {
        if let id = establishedLinks[LinkKey(node: peer.node, lane: peer.lane)] { probe(id, now) }
    }

    mutating func probe(_ id: LinkID, _ now: Duration) {
        links[id]?.deadlines.expectPong(now: now)
        scheduleTick(at: links[id]?.deadlines.nextDeadline)
        push(Frame(.ping), on: id, now)
    }

    private mutating func establish(_ id: LinkID, _ peer: MeshPeer, _ now: Duration) {
        let key = LinkKey(node: peer.node, lane: peer.lane)
        if let old = establishedLinks[key] {
            closeLink(old, .refused(.superseded), sending: .superseded, now)
        }
        let index = Int(peer.lane.rawValue)
        if let dial = targets[peer.node]?.lanes[index]?.link, dial != id { cancelDial(dial) }
        if targets[peer.node]?.lanes[index] != nil { targets[peer.node]?.lanes[index]?.link = id }
        if links[id]?.isDialler == false { handshakeCount -= 1 }
        links[id]?.open(peer, settings, now: now)
        scheduleTick(at: links[id]?.deadlines.nextDeadline)
        establishedLinks[key] = id
        directory.recordHandshake(peer)
        closeOutdated(peer.node, now)
        // Report `disconnected` for the replaced connections before reporting `connected` for the new
        // connection.
        for failure in failures {
            if let old = failure.link.peer { effects.append(.report(.disconnected(old, failure.reason))) }
        }
        failures.removeAll { $0.link.peer != nil }
        mayDial = true
        effects.append(.report(.connected(peer)))
    }

    /// Aborts a redundant outgoing connection attempt. No close frame is needed, because the peer does not
    /// consider the connection established yet.
    private mutating func cancelDial(_ id: LinkID) {
        guard let link = links[id], link.peer == nil, link.pendingRejection == nil else { return }
        remove(id, link)
        effects.append(.abort(id))
    }

    /// Closes a node's connections that belong to an older incarnation or another store.
    mutating func closeOutdated(_ node: NodeID, _ now: Duration) {
        guard let known = directory[node] else { return }
        for lane in MeshLane.allCases {
            guard let id = establishedLinks[LinkKey(node: node, lane: lane)], let peer = links[id]?.peer
            else {
                continue
            }
            if peer.store != known.store {
                let refusal = HandshakeRejection.storeMismatch(
                    node, registered: known.store, peer: peer.store)
                closeLink(id, .refused(refusal), sending: refusal, now)
            } else if peer.incarnation < known.incarnation {
                let refusal = HandshakeRejection.oldIncarnation(
                    node, known: known.incarnation, peer: peer.incarnation)
                closeLink(id, .refused(refusal), sending: refusal, now)
            }
        }
    }

    /// Closes the connections of nodes that were removed from the cluster.
    mutating func closeRemoved(_ now: Duration) {
        for key in establishedLinks.keys.sorted() where directory.hasLeft(key.node) {
            guard let id = establishedLinks[key] else { continue }
            closeLink(id, .refused(.removed(key.node)), sending: .removed(key.node), now)
        }
    }

    // MARK: Closing

    /// Closes a link after sending `refusal` in a close frame. If `refusal` is nil or the handshake has not
    /// started, aborts the link immediately.
    mutating func closeLink(
        _ id: LinkID, _ reason: LinkCloseReason, sending refusal: HandshakeRejection?, _ now: Duration
    ) {
        guard let link = links[id], link.phase != .closing || refusal == nil else { return }
        guard let refusal, link.handshake != nil else { return abortLink(id, reason) }
        retire(id, link, reason)
        links[id]?.phase = .closing
        links[id]?.queue.dropUnstarted()
        links[id]?.deadlines.enter(.closing, now: now)
        scheduleTick(at: links[id]?.deadlines.nextDeadline)
        push(refusal.frame, on: id, now)
    }

    /// Closes a link immediately, without sending a close frame.
    private mutating func abortLink(_ id: LinkID, _ reason: LinkCloseReason) {
        guard let link = links[id] else { return }
        retire(id, link, reason)
        links.remove(id)
        effects.append(.abort(id))
    }

    /// Removes a link that the driver reports as closed.
    mutating func linkClosed(_ id: LinkID, _ reason: LinkCloseReason?) {
        guard let link = links[id] else { return }
        retire(id, link, reason ?? .peerClosed(insideFrame: link.decoder.isInsideFrame))
        links.remove(id)
    }

    /// Unregisters a link and queues the report of its failure. Does nothing if the link is already closing.
    private mutating func retire(_ id: LinkID, _ link: Link, _ reason: LinkCloseReason) {
        guard link.phase != .closing else { return }
        release(id, link)
        let rejection: LinkCloseReason? = link.pendingRejection.map { .refused($0) }
        failures.append(Failure(link: link, reason: rejection ?? reason))
    }

    private mutating func remove(_ id: LinkID, _ link: Link) {
        if link.phase != .closing { release(id, link) }
        links.remove(id)
    }

    private mutating func release(_ id: LinkID, _ link: Link) {
        if !link.isDialler, link.phase == .greeting { handshakeCount -= 1 }
        let key = link.peer.map { LinkKey(node: $0.node, lane: $0.lane) } ?? link.target
        guard let key else { return }
        if establishedLinks[key] == id { establishedLinks[key] = nil }
        if targets[key.node]?.lanes[Int(key.lane.rawValue)]?.link == id {
            targets[key.node]?.lanes[Int(key.lane.rawValue)]?.link = nil
        }
    }
}
