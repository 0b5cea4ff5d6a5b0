import DequeModule

/// A direction of a relayed connection.
package enum RelayDirection: Int, Hashable, Sendable, CaseIterable {
    /// From the client to the target.
    case forward
    case back

    package var opposite: RelayDirection { self == .forward ? .back : .forward }
}

/// An input to `RelayCore`.
package enum RelayEvent: Hashable, Sendable {
    case received(RelayDirection, [UInt8])
    /// The sender in this direction half-closed its connection.
    case ended(RelayDirection)
    /// The connection to the sender in this direction broke or could not be established.
    case broken(RelayDirection)
    /// The connection to the target is established.
    case connected
    /// The pending write in this direction has completed.
    case wrote(RelayDirection)
    case faults(forward: LinkFault, back: LinkFault)
    /// Resets both sides immediately.
    case reset
    case tick
}

/// A socket operation that `RelayCore` requests.
package enum RelayEffect: Hashable, Sendable {
    case dial
    /// Writes to the direction's receiver. The driver must report completion with `wrote`.
    case write(RelayDirection, [UInt8])
    /// Half-closes the socket to the direction's receiver.
    case shutDown(RelayDirection)
    /// Starts (true) or stops (false) reading from the peer that sends in the given direction.
    case read(RelayDirection, Bool)
    /// Closes both sockets and ends the relay. For each direction in `resets`, the receiving peer gets a TCP
    /// reset.
    case close(resets: Set<RelayDirection>)
}

/// The state machine of one proxied connection: two byte streams, each with its own faults. It performs no
/// I/O; `Relay` drives it on the event loop.
///
/// Opens, closes and resets are queued in order with the data. A cut therefore hides them from the peer,
/// which produces a half-open connection.
package struct RelayCore {
    /// The buffer limit per direction. On a link with a delay, it limits throughput to 1 MiB divided by that
    /// delay.
    package static let heldBytesMax = 1 << 20
    /// The idle time after which the connection is reset, similar to TCP's own timeout.
    package static let idleTimeout: Duration = .seconds(900)
    /// The maximum number of buffered chunks per direction.
    package static let heldChunksMax = 4_096
    /// The timeout for connecting to the target.
    package static let dialTimeout: Duration = .seconds(5)

    private enum Item: Hashable {
        case open
        case bytes([UInt8])
        case end
        case reset
    }

    private struct Stream {
        var fault = LinkFault.none
        var pacer = DeliveryPacer()
        var items: Deque<(item: Item, release: Duration)> = []
        var heldBytes = 0
        var isReading = false
        var isWriting = false
        /// Whether the `swallow` fault has discarded part of this stream. If so, the connection is reset when
        /// the fault ends.
        var hasGap = false
        /// Whether this stream's sender has disconnected. If so, data in the opposite direction is discarded.
        var isBroken = false
        /// Whether the sender has closed this stream or its connection has failed.
        var hasInputEnded = false
        /// Whether the end of the stream was delivered to the receiver.
        var hasDeliveredEnd = false

        var hasRoom: Bool { heldBytes < heldBytesMax && items.count < RelayCore.heldChunksMax }

        /// The buffer limit. A rate-limited link buffers only 250 ms of data, to apply backpressure to the
        /// sender.
        var heldBytesMax: Int {
            min(RelayCore.heldBytesMax, max(4_096, (fault.bytesPerSecond ?? .max) / 4))
        }
    }

    private var streams = [Stream(), Stream()]
    private var isConnected = false
    private var dialDeadline: Duration?
    private var lastActivity: Duration
    package private(set) var isClosed = false

    /// Creates the state for an accepted connection. The connection to the target is opened later, subject to
    /// the `forward` fault.
    package init(forward: LinkFault, back: LinkFault, now: Duration) {
        lastActivity = now
        streams[0].fault = forward
        streams[1].fault = back
    }

    /// Returns the free buffer space in a direction, in bytes.
    package func freeBytes(_ way: RelayDirection) -> Int {
        let stream = streams[way.rawValue]
        return max(0, stream.heldBytesMax - stream.heldBytes)
    }

    /// Returns the number of bytes buffered in a direction.
    package func heldBytes(_ way: RelayDirection) -> Int { streams[way.rawValue].heldBytes }

    /// The time of the next `tick` event, or nil if the relay is closed.
    package var nextDeadline: Duration? {
        if isClosed { return nil }
        var deadline = lastActivity + Self.idleTimeout
        if let dialDeadline { deadline = min(deadline, dialDeadline) }
        for way in RelayDirection.allCases where canRelease(way) {
            if let first = streams[way.rawValue].items.first { deadline = min(deadline, first.release) }
        }
        return deadline
    }

    /// Queues the connection request as the first item of the forward stream.
    package mutating func begin(now: Duration, random: inout some RandomNumberGenerator) -> [RelayEffect] {
        append(.open, bytes: 0, on: .forward, now: now, random: &random)
        return advance(now: now)
    }

    package mutating func handle(
        _ event: RelayEvent, now: Duration, random: inout some RandomNumberGenerator
    ) -> [RelayEffect] {
        if isClosed { return [] }
        switch event {
        case .received(let way, let bytes):
            lastActivity = now
            let fault = streams[way.rawValue].fault
            if fault.resetRate > 0, Double.random(in: 0..<1, using: &random) < fault.resetRate {
                return close(resets: [.forward, .back])
            }
            let size = min(bytes.count, DeliveryPacer.chunkBytesMax(fault))
            for start in stride(from: 0, to: bytes.count, by: max(1, size)) {
                let piece = Array(bytes[start..<min(start + size, bytes.count)])
                append(.bytes(piece), bytes: piece.count, on: way, now: now, random: &random)
            }
        case .ended(let way): endInput(way, .end, now: now, random: &random)
        case .broken(let way):
            markBroken(way, now: now, random: &random)
            // If both peers have disconnected, close now, because neither can receive the queued reset.
            if streams[way.opposite.rawValue].isBroken { return close(resets: []) }
        case .connected:
            guard !streams[RelayDirection.back.rawValue].isBroken else { break }
            isConnected = true
            dialDeadline = nil
            lastActivity = now
        case .wrote(let way):
            streams[way.rawValue].isWriting = false
            lastActivity = now
        case .faults(let forward, let back):
            if let effects = applyFaults([forward, back]) { return effects }
        case .reset: return close(resets: [.forward, .back])
        case .tick:
            if now >= lastActivity + Self.idleTimeout { return close(resets: [.forward, .back]) }
            if let deadline = dialDeadline, now >= deadline {
                dialDeadline = nil
                markBroken(.back, now: now, random: &random)
            }
        }
        return advance(now: now)
    }

    /// Marks the direction's sender as disconnected. Data addressed to that peer is discarded from now on.
    private mutating func markBroken(
        _ way: RelayDirection, now: Duration, random: inout some RandomNumberGenerator
    ) {
        guard !streams[way.rawValue].isBroken else { return }
        streams[way.rawValue].isBroken = true
        streams[way.opposite.rawValue].isWriting = false
        endInput(way, .reset, now: now, random: &random)
    }

    private mutating func endInput(
        _ way: RelayDirection, _ item: Item, now: Duration, random: inout some RandomNumberGenerator
    ) {
        guard !streams[way.rawValue].hasInputEnded || item == .reset else { return }
        dialDeadline = way == .back ? nil : dialDeadline
        streams[way.rawValue].hasInputEnded = true
        streams[way.rawValue].isReading = false
        append(item, bytes: 0, on: way, now: now, random: &random)
    }

    private mutating func append(
        _ item: Item, bytes: Int, on way: RelayDirection, now: Duration,
        random: inout some RandomNumberGenerator
    ) {
        let fault = streams[way.rawValue].fault
        let release = streams[way.rawValue].pacer.scheduleDelivery(
            bytes: bytes, fault, now: now, random: &random)
        streams[way.rawValue].items.append((item, release))
        streams[way.rawValue].heldBytes += bytes
    }

    /// Applies new faults. If this ends a `swallow` fault that discarded data, it returns the effects that
    /// reset the connection. Otherwise it returns nil.
    private mutating func applyFaults(_ faults: [LinkFault]) -> [RelayEffect]? {
        for index in streams.indices {
            streams[index].fault = faults[index]
            if streams[index].hasGap, faults[index].mode != .swallow {
                return close(resets: [.forward, .back])
            }
        }
        return nil
    }

    private mutating func close(resets: Set<RelayDirection>) -> [RelayEffect] {
        isClosed = true
        streams = [Stream(), Stream()]
        return [.close(resets: resets)]
    }

    // MARK: Delivery

    private func canRelease(_ way: RelayDirection) -> Bool {
        let stream = streams[way.rawValue]
        guard let first = stream.items.first, !stream.isWriting else { return false }
        switch stream.fault.mode {
        case .cut: return false
        case .swallow: return true
        case .open:
            if way == .back || isConnected { return true }
            return first.item == .open || first.item == .reset || streams[way.opposite.rawValue].isBroken
        }
    }

    /// Delivers the items that are due, and enables reading wherever there is buffer space.
    private mutating func advance(now: Duration) -> [RelayEffect] {
        var effects: [RelayEffect] = []
        for way in RelayDirection.allCases {
            while canRelease(way), streams[way.rawValue].items[0].release <= now {
                effects += release(streams[way.rawValue].items.removeFirst().item, on: way, now: now)
                if isClosed { return effects }
            }
        }
        for way in RelayDirection.allCases {
            let stream = streams[way.rawValue]
            let hasSender = way == .forward || isConnected
            let reads = hasSender && !stream.hasInputEnded && stream.hasRoom
            if reads != stream.isReading, !stream.hasInputEnded {
                streams[way.rawValue].isReading = reads
                effects.append(.read(way, reads))
            }
        }
        return effects
    }

    private mutating func release(_ item: Item, on way: RelayDirection, now: Duration) -> [RelayEffect] {
        if case .bytes(let bytes) = item { streams[way.rawValue].heldBytes -= bytes.count }
        lastActivity = now
        guard streams[way.rawValue].fault.mode != .swallow else {
            streams[way.rawValue].hasGap = true
            return []
        }
        switch item {
        case .open:
            dialDeadline = now + Self.dialTimeout
            return [.dial]
        case .bytes(let bytes):
            if streams[way.opposite.rawValue].isBroken { return [] }
            streams[way.rawValue].isWriting = true
            return [.write(way, bytes)]
        case .end:
            streams[way.rawValue].hasDeliveredEnd = true
            if streams[way.opposite.rawValue].hasDeliveredEnd { return close(resets: []) }
            return streams[way.opposite.rawValue].isBroken ? [] : [.shutDown(way)]
        case .reset: return close(resets: [way])
        }
    }
}
