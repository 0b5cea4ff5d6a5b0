import ApusBase
import ApusClusterCore
import ApusMesh
import CApusEcho
import Foundation

/// Compares the mesh's echo throughput between two threads with a plain C baseline.
enum MeshSections {
    private struct Shape {
        var name: String
        var bytes: Int
        var window: Int
        var count: Int
        /// The rate's unit: frames per second for small frames, and MB/s for large ones.
        var unit: String
        func rate(_ seconds: Double) -> Double {
            unit == "MB/s" ? Double(count * bytes) / seconds / 1_000_000 : Double(count) / seconds
        }
    }

    private static let shapes = [
        Shape(name: "mesh round trips, 64 bytes", bytes: 64, window: 1, count: 40_000, unit: "/s"),
        Shape(
            name: "mesh frames of 64 bytes, 256 under way", bytes: 64, window: 256, count: 1_500_000,
            unit: "/s"),
        Shape(
            name: "mesh echo of 64 KiB, 16 under way", bytes: 65_536, window: 16, count: 30_000,
            unit: "MB/s"),
    ]

    @Sendable static func all() async throws -> [BenchResult] {
        let authority = try ClusterAuthority(cluster: MeshPair.cluster, at: MeshPair.now)
        var metrics: [BenchResult] = []
        for shape in shapes {
            let plainC = shape.rate(echo_seconds(CInt(shape.bytes), CInt(shape.window), shape.count, 0))
            metrics.append(
                BenchResult(
                    "\(shape.name), C with TLS",
                    shape.rate(echo_seconds(CInt(shape.bytes), CInt(shape.window), shape.count, 1)),
                    shape.unit, beside: (plainC, "plain C libuv")))
            for (name, issuer) in [("plain", nil), ("TLS", authority)] {
                let pair = try await MeshPair(issuer, bytes: shape.bytes, window: shape.window)
                _ = await pair.run(shape.count / 10)
                let rate = shape.rate(await pair.run(shape.count))
                await pair.close()
                metrics.append(
                    BenchResult(
                        "\(shape.name), \(name)", rate, shape.unit, beside: (plainC, "plain C libuv")))
            }
        }
        return metrics
    }
}

/// A node that sends frames, and one that sends them back.
private struct MeshPair {
    static let cluster = ClusterID(high: 1, low: 1)
    static let kind = FrameKind(rawValue: 20)
    static var now: Timestamp { Timestamp(rawValue: UInt64(Date.now.timeIntervalSince1970) * 1_000_000) }

    private let client: EchoClient
    private let server: MeshTransport

    init(_ authority: ClusterAuthority?, bytes: Int, window: Int) async throws {
        let frame = Frame(Self.kind, [UInt8](repeating: 7, count: bytes - Frame.headerBytes))
        server = try Self.transport(2, authority, on: EventLoop(name: "echo")) { transport, event in
            guard case .frame(let frame, let peer) = event else { return }
            transport.send(frame, to: peer.node, on: peer.lane)
        }
        let address = try await server.listen(MeshAddress(host: "127.0.0.1", port: 0))
        let client = EchoClient(frame, window: window)
        self.client = client
        let transport = try Self.transport(1, authority, on: client.loop) { transport, event in
            client.assumeIsolated { $0.onEvent(event) }
        }
        await client.connect(transport, to: address)
    }

    private static func transport(
        _ node: UInt64, _ authority: ClusterAuthority?, on loop: EventLoop,
        _ handler: @escaping MeshTransport.Handler
    ) throws -> MeshTransport {
        let identity = NodeIdentity(
            cluster: cluster, node: NodeID(rawValue: node), incarnation: Incarnation(rawValue: 1),
            store: StoreID(high: 0, low: node), constants: MapConstants(partitionCount: 1, seedDigest: 0))
        let security: MeshConfiguration.Security =
            if let authority { .mutualTLS(try authority.credentials(for: identity.node, at: now)) } else {
                .plainTCP
            }
        let catalog = try FrameCatalog([FrameCatalog.Entry(kind, "echo", on: [.data])])
        let configuration = MeshConfiguration(identity, security: security, catalog: catalog, seed: node)
        return try MeshTransport(configuration, on: loop, handler: handler)
    }

    /// Returns the seconds needed to echo `count` frames.
    func run(_ count: Int) async -> Double { await client.run(count) }

    func close() async {
        await client.close()
        await server.close()
    }
}

/// The sending side. It runs on its transport's event loop, as a node's internal actors do.
private actor EchoClient {
    nonisolated let loop = EventLoop(name: "client")
    nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

    private static let server = NodeID(rawValue: 2)
    private let frame: Frame
    private let window: Int
    private var transport: MeshTransport?
    private var sent = 0
    private var received = 0
    private var count = 0
    private var began = ContinuousClock.now
    private var isConnected = false
    private var connected: CheckedContinuation<Void, Never>?
    private var done: CheckedContinuation<Double, Never>?

    init(_ frame: Frame, window: Int) {
        self.frame = frame
        self.window = window
    }

    func connect(_ transport: MeshTransport, to address: MeshAddress) async {
        self.transport = transport
        await transport.connect(Self.server, at: [address], lanes: [.data])
        await withCheckedContinuation { continuation in
            if isConnected { continuation.resume() } else { connected = continuation }
        }
    }

    func run(_ count: Int) async -> Double {
        await withCheckedContinuation { continuation in
            (sent, received, self.count, began, done) = (0, 0, count, .now, continuation)
            sendMore()
        }
    }

    func onEvent(_ event: MeshEvent) {
        switch event {
        case .connected:
            isConnected = true
            connected?.resume()
            connected = nil
        case .frame:
            received += 1
            sendMore()
            guard received == count else { return }
            done?.resume(returning: (ContinuousClock.now - began).inSeconds)
            done = nil
        default: break
        }
    }

    private func sendMore() {
        let more = min(count - sent, window - (sent - received))
        guard more > 0, let transport else { return }
        sent += more
        transport.assumeIsolated { [frame] transport in
            for _ in 0..<more { transport.send(frame, to: Self.server, on: .data) }
        }
    }

    func close() async { await transport?.close() }
}
