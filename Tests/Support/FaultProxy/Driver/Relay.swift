import ApusBase
import ApusClusterCore
import ApusMesh

/// Owns the two sockets of a proxied connection and performs the effects of `RelayCore`. Used on the loop's
/// thread only.
final class Relay {
    /// The direction from the client to the target node.
    let direction: FaultTable.Direction
    private let id: Int
    private let server: ProxyServer
    private let target: MeshAddress
    private var core: RelayCore
    private var random: SplitMix64
    /// The client's socket at index `forward`, and the target's socket at index `back`.
    private var sockets: [TCPSocket?] = [nil, nil]
    private var openHandles = 0
    private var timer: LoopTimer?
    private var pendingEffects: [RelayEffect] = []
    private var isPerforming = false
    private let buffer: ReadBuffer

    init(
        _ id: Int, of server: ProxyServer, _ direction: FaultTable.Direction, to target: MeshAddress,
        faults: (LinkFault, LinkFault), seed: UInt64, buffer: ReadBuffer
    ) {
        self.id = id
        self.server = server
        self.direction = direction
        self.target = target
        self.buffer = buffer
        random = SplitMix64(seed: seed)
        core = RelayCore(forward: faults.0, back: faults.1, now: EventLoop.now)
    }

    /// Starts relaying for an accepted client socket.
    func begin(_ socket: RelaySide) {
        add(socket)
        perform(core.begin(now: EventLoop.now, random: &random))
        armTimer()
    }

    func handle(_ event: RelayEvent) {
        perform(core.handle(event, now: EventLoop.now, random: &random))
        armTimer()
    }

    /// The number of bytes buffered in each direction.
    var heldBytes: (forward: Int, back: Int) { (core.heldBytes(.forward), core.heldBytes(.back)) }

    private func add(_ side: RelaySide) {
        side.relay = self
        side.socket?.setSocketOptions()
        sockets[side.direction.rawValue] = side.socket
        openHandles += 1
    }

    // MARK: Effects

    /// Performs effects in order. Effects of reentrant events are queued behind the current ones.
    private func perform(_ effects: [RelayEffect]) {
        pendingEffects += effects
        guard !isPerforming else { return }
        isPerforming = true
        while !pendingEffects.isEmpty {
            let next = pendingEffects
            pendingEffects = []
            for effect in next { perform(effect) }
        }
        isPerforming = false
    }

    private func perform(_ effect: RelayEffect) {
        switch effect {
        case .dial:
            let side = RelaySide(.back, on: server.loop)
            add(side)
            side.socket?.dial(target)
        case .write(let way, let bytes):
            guard let socket = destination(of: way) else { return }
            if bytes.withUnsafeBytes({ socket.write($0) }) { handle(.wrote(way)) }
        case .shutDown(let way): destination(of: way)?.finish()
        case .read(let way, let isReading): sockets[way.rawValue]?.setReading(isReading)
        case .close(let resets):
            for way in RelayDirection.allCases {
                if resets.contains(way) {
                    destination(of: way)?.reset()
                } else {
                    destination(of: way)?.close()
                }
            }
            // If both sockets have already closed, no further callback will arrive, so notify the server now.
            if openHandles == 0 { server.assumeIsolated { [id] in $0.relayClosed(id) } }
        }
    }

    private func destination(of way: RelayDirection) -> TCPSocket? { sockets[way.opposite.rawValue] }

    private func armTimer() {
        guard let deadline = core.nextDeadline else {
            timer?.close()
            timer = nil
            return
        }
        let timer =
            timer
            ?? LoopTimer(on: server.loop.thread) { [server, id] in
                server.assumeIsolated { $0.tick(id) }
            }
        self.timer = timer
        timer.start(after: max(.zero, deadline - EventLoop.now))
    }

    // MARK: Socket callbacks

    func readBuffer(_ way: RelayDirection) -> UnsafeMutableRawBufferPointer {
        let count = max(1, min(buffer.storage.count, core.freeBytes(way)))
        return UnsafeMutableRawBufferPointer(rebasing: buffer.storage[..<count])
    }

    func handleFailure(_ way: RelayDirection) {
        sockets[way.rawValue]?.close()
        handle(.broken(way))
    }

    func handleClose(_ way: RelayDirection) {
        sockets[way.rawValue] = nil
        openHandles -= 1
        if openHandles == 0, core.isClosed { server.assumeIsolated { [id] in $0.relayClosed(id) } }
    }
}

/// One of a relay's two sockets. It reads the data that flows in `direction`, and writes the data that flows
/// the opposite way.
final class RelaySide: TCPSocketOwner {
    let direction: RelayDirection
    private(set) var socket: TCPSocket?
    /// The relay that receives this socket's events, or nil after the socket has closed.
    var relay: Relay?

    init(_ way: RelayDirection, on loop: EventLoop) {
        self.direction = way
        socket = TCPSocket(on: loop.thread, for: self)
    }

    func socketConnected() { relay?.handle(.connected) }
    func socketReadBuffer() -> UnsafeMutableRawBufferPointer {
        relay?.readBuffer(direction) ?? UnsafeMutableRawBufferPointer(start: nil, count: 0)
    }
    func socketReceived(_ bytes: UnsafeRawBufferPointer) { relay?.handle(.received(direction, Array(bytes))) }
    func socketEnded() { relay?.handle(.ended(direction)) }
    func socketFailed(_: String) { relay?.handleFailure(direction) }
    func socketWrote() { relay?.handle(.wrote(direction.opposite)) }
    func socketClosed() {
        socket = nil
        relay?.handleClose(direction)
        relay = nil
    }
}
