import ApusBase

extension MeshCore {
    /// Queues a frame. Frames to the same peer and lane are written in order.
    package mutating func send(
        _ frame: Frame, to node: NodeID, on lane: MeshLane
    ) -> (SendOutcome, [MeshEffect]) {
        if let rejectionReason = catalog.rejectionReason(for: frame.kind, on: lane) {
            return (.invalid(rejectionReason), [])
        }
        let mayBeLarge: Bool = catalog.entry(of: frame.kind)?.mayBeLarge == true
        let bytesMax: Int = mayBeLarge ? Frame.largePayloadBytesMax : Frame.payloadBytesMax
        guard frame.payload.count <= bytesMax else {
            let limit = "the limit is \(bytesMax)"
            return (.invalid("a frame has a payload of \(frame.payload.count) bytes, \(limit)"), [])
        }
        guard let id = establishedLinks[LinkKey(node: node, lane: lane)], case .open = links.phase(of: id)
        else {
            return (.notConnected, [])
        }
        // Request a flush only if the queue is empty. Otherwise a flush is already in progress and will also
        // write this frame.
        let needsFlush: Bool = links.withLink(id) { !$0.queue.hasQueuedBytes } ?? false
        switch links.withLink(id, { $0.queue.offer(frame) }) {
        case .taken: return (.queued, needsFlush ? [.flush(id)] : [])
        case .full, nil: return (.full, [])
        }
    }

    /// Returns the peer if it is connected on the lane.
    package func peer(_ node: NodeID, on lane: MeshLane) -> MeshPeer? {
        establishedLinks[LinkKey(node: node, lane: lane)].flatMap { links[$0]?.peer }
    }

    /// Returns the number of bytes for a peer that are queued or being written.
    package func pendingBytes(to node: NodeID, on lane: MeshLane) -> Int {
        establishedLinks[LinkKey(node: node, lane: lane)].flatMap { links[$0]?.queue.pendingBytes } ?? 0
    }

    /// Copies a link's queued bytes into `buffer`, and returns their count. The driver reports
    /// `MeshInput.wrote` once the socket has accepted them.
    package mutating func fill(_ buffer: UnsafeMutableRawBufferPointer, for id: LinkID, now: Duration) -> Int
    {
        let count: Int = links.withLink(id) { $0.queue.fill(buffer) } ?? 0
        if count > 0 {
            links.withLink(id) { $0.deadlines.writingBegan(now: now) }
            let deadline: Duration? = links.withLink(id) { $0.deadlines.nextDeadline }
            scheduleTick(at: deadline)
        }
        return count
    }

    mutating func push(_ frame: Frame, on id: LinkID, _ now: Duration) {
        links[id]?.queue.push(frame)
        effects.append(.flush(id))
    }

    mutating func recordWrite(_ id: LinkID, _ bytes: Int, _ now: Duration) {
        links.withLink(id) { link in
            link.queue.recordWrite(bytes)
            link.deadlines.recordWrite(isDone: link.queue.inFlightBytes == 0, now: now)
        }
        if case .closing = links.phase(of: id), links[id]?.queue.isEmpty == true {
            effects.append(.finish(id))
        }
    }

    mutating func pauseReading(_ node: NodeID, _ lane: MeshLane, _ isPaused: Bool, _ now: Duration) {
        guard let id = establishedLinks[LinkKey(node: node, lane: lane)] else { return }
        links[id]?.deadlines.setReadingPaused(isPaused, now: now)
        scheduleTick(at: links[id]?.deadlines.nextDeadline)
        effects.append(.read(id, isPaused: isPaused))
    }
}
