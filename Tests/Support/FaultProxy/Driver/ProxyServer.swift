import ApusBase
import ApusClusterCore
import ApusMesh
import CApusLibUV

/// A node behind the proxy.
package struct ProxyRoute: Hashable, Sendable {
    package var name: String
    /// The numeric address at which the proxy accepts connections for the node. Port 0 selects a free port.
    package var listen: MeshAddress
    /// The node's real address.
    package var target: MeshAddress
    /// The source host that identifies the node's outgoing connections.
    package var source: String?

    package init(name: String, listen: MeshAddress, target: MeshAddress, source: String? = nil) {
        self.name = name
        self.listen = listen
        self.target = target
        self.source = source
    }
}

/// A TCP proxy that injects network faults between nodes. Each connection is relayed by a `RelayCore`, with
/// the faults in a `FaultTable`.
///
/// The actor runs on an event loop's thread. It keeps itself alive from `start` until `close`.
package actor ProxyServer {
    package static let connectionsMax = 1_024
    package static let controlConnectionsMax = 16

    package nonisolated let loop: EventLoop
    package nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

    private let routes: [ProxyRoute]
    private let controlAddress: MeshAddress?
    private var table: FaultTable
    private var random: SplitMix64
    private let buffer = ReadBuffer()
    private var listeners: [ObjectIdentifier: (listener: TCPListener, route: Int?)] = [:]
    private var relays: [Int: Relay] = [:]
    private var controls: [Int: ControlConnection] = [:]
    private var lastID = 0
    private var openHandles = 0
    private var closeWaiters: [CheckedContinuation<Void, Never>] = []
    /// The number of connections that exceeded the connection limit or could not be accepted.
    private var rejectedCount = 0

    /// Creates a proxy and applies the initial `commands`. `control` is the numeric address of the optional
    /// control port. `seed` makes random faults reproducible for connections that arrive in the same order.
    package init(
        _ routes: [ProxyRoute], control: MeshAddress?, commands: [String] = [], seed: UInt64,
        on loop: EventLoop
    ) throws(ControlError) {
        self.routes = routes
        self.loop = loop
        controlAddress = control
        random = SplitMix64(seed: seed)
        table = try FaultTable(routes.map { FaultTable.Node(name: $0.name, source: $0.source) })
        for command in commands {
            do { _ = try table.handle(command) } catch {
                throw ControlError("\"\(command)\": \(error)")
            }
        }
    }

    /// The proxy's listening addresses, including the ports that the system chose.
    package struct Addresses: Hashable, Sendable {
        package var nodes: [String: MeshAddress] = [:]
        package var control: MeshAddress?
    }

    /// Binds all listeners. If one fails, closes the others and throws.
    package func start() async throws(ControlError) -> Addresses {
        var addresses = Addresses()
        do throws(ControlError) {
            if let controlAddress { addresses.control = try listen(controlAddress, for: nil) }
            for (index, route) in routes.enumerated() {
                addresses.nodes[route.name] = try listen(route.listen, for: index)
            }
            return addresses
        } catch {
            await close()
            throw error
        }
    }

    private func listen(_ address: MeshAddress, for route: Int?) throws(ControlError) -> MeshAddress {
        guard let numeric = SocketAddress(numeric: address) else {
            throw ControlError("listening on \(address) needs a numeric address")
        }
        do {
            let listener = try TCPListener(numeric, on: loop.thread, for: self)
            openHandles += 1
            listeners[ObjectIdentifier(listener)] = (listener, route)
            return listener.address ?? address
        } catch {
            throw ControlError(
                "listening on \(address) failed (\(error)): choose a free port and an address of this machine"
            )
        }
    }

    /// Resets all connections, and waits until libuv has closed every socket.
    package func close() async {
        for (listener, _) in listeners.values { listener.close() }
        listeners = [:]
        for relay in relays.values { relay.handle(.reset) }
        for control in controls.values { control.close() }
        if openHandles == 0, relays.isEmpty, controls.isEmpty { return }
        await withCheckedContinuation { closeWaiters.append($0) }
    }

    private func closeIfDone() {
        guard openHandles == 0, relays.isEmpty, controls.isEmpty else { return }
        for waiter in closeWaiters { waiter.resume() }
        closeWaiters = []
    }

    // MARK: Commands

    /// Executes a control command and returns its output.
    @discardableResult
    package func execute(_ command: String) throws(ControlError) -> [String] {
        var lines: [String] = []
        for effect in try table.handle(command) {
            switch effect {
            case .faultsChanged:
                for relay in relays.values {
                    let (forward, back) = faults(of: relay.direction)
                    relay.handle(.faults(forward: forward, back: back))
                }
            case .reset(let directions):
                for relay in relays.values where directions.contains(relay.direction) { relay.handle(.reset) }
            case .answer(let answer): lines += answer
            case .describeConnections: lines += connectionSummary
            }
        }
        return lines
    }

    func respond(_ command: String) -> String {
        do { return (try execute(command) + ["ok"]).map { $0 + "\n" }.joined() } catch {
            return "error: \(error)\n"
        }
    }

    private func faults(of direction: FaultTable.Direction) -> (LinkFault, LinkFault) {
        (
            table[direction],
            table[FaultTable.Direction(from: direction.to, to: direction.from)]
        )
    }

    private var connectionSummary: [String] {
        var counts: [FaultTable.Direction: (count: Int, forward: Int, back: Int)] = [:]
        for relay in relays.values {
            let (forward, back) = relay.heldBytes
            counts[relay.direction, default: (0, 0, 0)].count += 1
            counts[relay.direction, default: (0, 0, 0)].forward += forward
            counts[relay.direction, default: (0, 0, 0)].back += back
        }
        let lines = counts.sorted { $0.key < $1.key }.map {
            "connections \($0.key): \($0.value.count), held \($0.value.forward) bytes there, "
                + "\($0.value.back) back"
        }
        return lines + (rejectedCount > 0 ? ["refused \(rejectedCount): too many at once"] : [])
    }

    // MARK: Socket callbacks

    private func acceptConnection(at listener: TCPListener, on stream: UnsafeMutablePointer<uv_stream_t>) {
        guard let (_, route) = listeners[ObjectIdentifier(listener)] else { return }
        lastID += 1
        guard let route else { return acceptControlConnection(on: stream) }
        let side = RelaySide(.forward, on: loop)
        guard let socket = side.socket, socket.accept(from: stream), relays.count < Self.connectionsMax,
            let peer = socket.peerAddress
        else {
            rejectedCount += 1
            side.socket?.close()
            return
        }
        let node = routes[route]
        let direction = FaultTable.Direction(from: table.nodeName(at: peer.host), to: node.name)
        let relay = Relay(
            lastID, of: self, direction, to: node.target, faults: faults(of: direction), seed: random.next(),
            buffer: buffer)
        relays[lastID] = relay
        relay.begin(side)
    }

    private func acceptControlConnection(on stream: UnsafeMutablePointer<uv_stream_t>) {
        let control = ControlConnection(lastID, of: self, buffer: buffer)
        controls[lastID] = control
        if !control.accept(from: stream) || controls.count > Self.controlConnectionsMax { control.close() }
    }

    func tick(_ relay: Int) { relays[relay]?.handle(.tick) }

    func relayClosed(_ relay: Int) {
        relays[relay] = nil
        closeIfDone()
    }

    func closeControl(_ control: Int) { controls[control]?.close() }

    func controlClosed(_ control: Int) {
        controls[control] = nil
        closeIfDone()
    }

    private func handleListenerClosed() {
        openHandles -= 1
        closeIfDone()
    }
}

extension ProxyServer: TCPListenerOwner {
    package nonisolated func connectionArrived(
        at listener: TCPListener, on stream: UnsafeMutablePointer<uv_stream_t>
    ) {
        // The listener and the stream are borrowed only for this call, which runs on the actor's thread.
        nonisolated(unsafe) let (listener, stream) = (listener, stream)
        assumeIsolated { $0.acceptConnection(at: listener, on: stream) }
    }

    package nonisolated func listenerClosed() { assumeIsolated { $0.handleListenerClosed() } }
}
