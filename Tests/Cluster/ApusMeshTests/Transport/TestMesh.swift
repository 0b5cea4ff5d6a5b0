import ApusBase
import ApusClusterCore
import Synchronization

@testable import ApusMesh

#if canImport(Glibc)
import Glibc
#elseif canImport(Darwin)
import Darwin
#endif

/// Records a transport's events so that tests can wait for them.
final class EventLog: Sendable {
    private struct Waiter {
        var isMatch: @Sendable (MeshEvent) -> Bool
        var count: Int
        var continuation: CheckedContinuation<Void, Never>
    }
    private struct State {
        var events: [MeshEvent] = []
        var waiters: [Waiter] = []
    }

    private let state = Mutex(State())

    var events: [MeshEvent] { state.withLock { $0.events } }

    func append(_ event: MeshEvent) {
        let ready = state.withLock { state in
            state.events.append(event)
            var ready: [CheckedContinuation<Void, Never>] = []
            for index in state.waiters.indices.reversed() where state.waiters[index].isMatch(event) {
                state.waiters[index].count -= 1
                if state.waiters[index].count == 0 {
                    ready.append(state.waiters.remove(at: index).continuation)
                }
            }
            return ready
        }
        for continuation in ready { continuation.resume() }
    }

    /// Waits until `count` matching events have occurred, including earlier events.
    func wait(_ count: Int = 1, until isMatch: @escaping @Sendable (MeshEvent) -> Bool) async {
        await withCheckedContinuation { continuation in
            let isThere = state.withLock { state in
                let seen = state.events.count(where: isMatch)
                guard seen < count else { return true }
                state.waiters.append(
                    Waiter(isMatch: isMatch, count: count - seen, continuation: continuation))
                return false
            }
            if isThere { continuation.resume() }
        }
    }

    func first<Value: Sendable>(_ pick: @escaping @Sendable (MeshEvent) -> Value?) async -> Value {
        await wait { pick($0) != nil }
        // The force unwrap is safe because `wait` returns only after a matching event.
        return events.lazy.compactMap(pick).first!
    }
}

struct LoopbackNode: Sendable {
    let identity: NodeIdentity
    let transport: MeshTransport
    let log: EventLog
    let address: MeshAddress

    var id: NodeID { identity.node }

    func connect(to other: LoopbackNode, lanes: Set<MeshLane> = [.data]) async {
        await transport.connect(other.id, at: [other.address], lanes: lanes)
    }

    /// Waits until all given lanes are connected.
    func waitForConnection(to other: LoopbackNode, lanes: Set<MeshLane> = [.data]) async {
        for lane in lanes {
            await log.wait {
                if case .connected(let peer) = $0 {
                    peer.node == other.id && peer.lane == lane
                } else {
                    false
                }
            }
        }
    }

    func payloads(from other: LoopbackNode, count: Int) async -> [[UInt8]] {
        await log.wait(count) {
            if case .frame(_, let peer) = $0 { peer.node == other.id } else { false }
        }
        return log.events.compactMap {
            if case .frame(let frame, let peer) = $0, peer.node == other.id { frame.payload } else { nil }
        }
    }

    /// Waits for the first disconnect, rejection or failed dial, and returns its reason.
    func waitForFailure() async -> LinkCloseReason {
        await log.first {
            switch $0 {
            case .disconnected(_, let reason), .dialFailed(_, _, _, let reason, _), .rejected(_, let reason):
                reason
            default: nil
            }
        }
    }
}

/// Creates test nodes on loopback that share a certificate authority and an event loop.
struct TestMesh {
    static let kind = FrameKind(rawValue: 20)
    // `try!` is safe because a catalog with one frame kind has no duplicates.
    static let catalog = try! FrameCatalog([FrameCatalog.Entry(kind, "test", on: Set(MeshLane.allCases))])
    static let cluster = ClusterID(high: 0xA, low: 0xB)

    let authority: ClusterAuthority
    let loop = EventLoop(name: "lab")

    init() throws { authority = try ClusterAuthority(cluster: Self.cluster, at: Self.time) }

    /// The system time, which OpenSSL uses to validate certificates.
    static var time: Timestamp {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return Timestamp(rawValue: UInt64(now.tv_sec) * 1_000_000)
    }

    static func identity(_ node: UInt64, incarnation: UInt32 = 1) -> NodeIdentity {
        NodeIdentity(
            cluster: cluster, node: NodeID(rawValue: node), incarnation: Incarnation(rawValue: incarnation),
            store: StoreID(high: 1, low: node), constants: MapConstants(partitionCount: 256, seedDigest: 1))
    }

    func credentials(_ node: UInt64) throws -> NodeCredentials {
        try authority.credentials(for: NodeID(rawValue: node), at: Self.time)
    }

    /// Starts a listening node. By default, its credentials are issued by `authority`.
    func node(
        _ node: UInt64, identity: NodeIdentity? = nil, credentials: NodeCredentials? = nil,
        plain: Bool = false,
        settings: MeshSettings = MeshSettings(), loop: EventLoop? = nil, port: UInt16 = 0,
        dialFrom: String? = nil, handler: MeshTransport.Handler? = nil
    ) async throws -> LoopbackNode {
        let identity = identity ?? Self.identity(node)
        let security: MeshConfiguration.Security =
            if plain { .plainTCP } else { .mutualTLS(try credentials ?? self.credentials(node)) }
        var configuration = MeshConfiguration(identity, security: security, catalog: Self.catalog, seed: node)
        configuration.settings = settings
        configuration.sourceAddress = dialFrom
        let log = EventLog()
        let transport = try MeshTransport(configuration, on: loop ?? self.loop) { transport, event in
            handler?(transport, event)
            log.append(event)
        }
        let address = try await transport.listen(MeshAddress(host: "127.0.0.1", port: port))
        return LoopbackNode(identity: identity, transport: transport, log: log, address: address)
    }

    /// Settings with a reconnection backoff of a few milliseconds.
    static var fastBackoff: MeshSettings {
        var settings = MeshSettings()
        settings.backoff.initialDelay = .milliseconds(5)
        settings.backoff.delayMax = .milliseconds(50)
        return settings
    }
}
