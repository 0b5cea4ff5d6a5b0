/// The limits of one connection's send queue.
package struct QueueLimits: Hashable, Sendable {
    /// The maximum number of pending bytes. A frame may exceed this limit if the queue is empty, or if the
    /// frame is larger than `Frame.bytesMax` (see `OutgoingQueue.offer`).
    package var bytesMax: Int
    package var framesMax: Int
    /// The pending size in bytes up to which a frame larger than `Frame.bytesMax` is accepted.
    package var lowWatermark: Int
}

/// One connection's send queue. It also counts the bytes that the socket has not accepted yet.
package struct OutgoingQueue: Sendable {
    /// The result of offering a frame.
    package enum OfferResult: Hashable, Sendable {
        case taken
        /// The frame was rejected because the queue is full.
        case full
    }

    private struct Entry {
        var header: FrameHeader
        var payload: [UInt8]
        var byteCount: Int { Frame.headerBytes + payload.count }
    }

    private var limits: QueueLimits
    private var lane: MeshLane
    private var entries: [Entry] = []
    /// The index of the first entry that `fill` has not copied completely.
    private var head = 0
    /// The number of bytes already copied from the entry at `head`.
    private var offset = 0
    private var queuedBytes = 0
    /// The bytes that `fill` has copied and `recordWrite` has not confirmed yet.
    package private(set) var inFlightBytes = 0

    package init(limits: QueueLimits, lane: MeshLane) {
        self.limits = limits
        self.lane = lane
    }

    /// Sets the lane and its limits after the handshake. Queued frames are unchanged.
    mutating func setLane(_ lane: MeshLane, limits: QueueLimits) {
        self.lane = lane
        self.limits = limits
    }

    package var pendingBytes: Int { queuedBytes + inFlightBytes }
    package var pendingFrameCount: Int { entries.count - head }
    /// Whether `fill` has bytes to copy.
    package var hasQueuedBytes: Bool { queuedBytes > 0 }
    package var isEmpty: Bool { pendingBytes == 0 }

    /// Appends a frame unless the queue is full.
    package mutating func offer(_ frame: Frame) -> OfferResult {
        let bytes = frame.byteCount
        // Accept a frame larger than `Frame.bytesMax` once the queue is at or below its low watermark. On a
        // busy connection, the queue might never become empty.
        let fits =
            bytes > Frame.bytesMax
            ? pendingBytes <= limits.lowWatermark : pendingBytes + bytes <= limits.bytesMax
        guard isEmpty || fits && pendingFrameCount < limits.framesMax else { return .full }
        push(frame)
        return .taken
    }

    /// Appends a frame without checking the limits. Used directly for handshake, ping and close frames, which
    /// are few and small.
    mutating func push(_ frame: Frame) {
        entries.append(Entry(header: FrameHeader(of: frame, on: lane), payload: frame.payload))
        queuedBytes += frame.byteCount
    }

    /// Drops all frames whose transmission has not started, so that a close frame can be sent next.
    mutating func dropUnstarted() {
        while pendingFrameCount > (offset > 0 ? 1 : 0), let dropped = entries.popLast() {
            queuedBytes -= dropped.byteCount
        }
    }

    /// Copies queued bytes into `buffer`, which may receive many frames or part of a large one.
    ///
    /// - Returns: The number of bytes copied.
    package mutating func fill(_ buffer: UnsafeMutableRawBufferPointer) -> Int {
        var filled = 0
        while filled < buffer.count, head < entries.count {
            let entry = entries[head]
            var target = UnsafeMutableRawBufferPointer(rebasing: buffer[filled...])
            var copied = 0
            if offset < Frame.headerBytes {
                entry.header.withBytes { copied += Self.copy($0, from: offset, to: target) }
                target = UnsafeMutableRawBufferPointer(rebasing: target[copied...])
            }
            let start = offset + copied - Frame.headerBytes
            if start >= 0 {
                entry.payload.withUnsafeBytes { copied += Self.copy($0, from: start, to: target) }
            }
            filled += copied
            offset += copied
            guard offset == entry.byteCount else { break }
            dropFirst()
        }
        queuedBytes -= filled
        inFlightBytes += filled
        return filled
    }

    private mutating func dropFirst() {
        offset = 0
        entries[head].payload = []
        head += 1
        // Compact only when half of the entries are consumed, which keeps removal amortized O(1).
        if head * 2 >= entries.count {
            entries.removeFirst(head)
            head = 0
        }
    }

    private static func copy(
        _ source: UnsafeRawBufferPointer, from start: Int, to target: UnsafeMutableRawBufferPointer
    ) -> Int {
        let count = min(source.count - start, target.count)
        guard count > 0 else { return 0 }
        target.copyMemory(from: UnsafeRawBufferPointer(rebasing: source[start..<start + count]))
        return count
    }

    /// Records that the socket has accepted bytes from `fill`.
    package mutating func recordWrite(_ bytes: Int) { inFlightBytes = max(0, inFlightBytes - bytes) }
}
