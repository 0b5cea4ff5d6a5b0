import ApusBase
import ApusClusterCore
import ApusExecutor
import ApusMesh
import ApusRuntime
import Logging

/// Renews this member's key and certificate. If this node holds the certificate authority's key, it also
/// issues renewed certificates to other members. Each voter fetches that key from its peers, so that any
/// voter can admit nodes.
///
/// The connection authenticates the requester, so a member can only renew its own certificate. This actor
/// does not run on the mesh event loop, because it blocks on disk I/O.
actor CertificateRenewal {
    private static let checkIntervalMax = Duration.seconds(3_600)

    private let directory: MemberDirectory
    private let transport: MeshTransport
    private let maps: MapCache
    private let logger: Logger
    /// The new key for which a certificate has been requested.
    private var nextKey: PrivateKey?
    private var task: Task<Void, any Error>?
    private var authorityTask: Task<Void, any Error>?
    private var now: Timestamp { SystemClock().reading().wall }

    init(_ directory: MemberDirectory, _ transport: MeshTransport, maps: MapCache, logger: Logger) {
        self.directory = directory
        self.transport = transport
        self.maps = maps
        self.logger = logger
    }

    func start() {
        authorityTask = Task { try await obtainAuthority() }
        task = Task {
            var pause = Duration.seconds(1)
            while true {
                try await Task.sleep(for: pause)
                do {
                    try await requestRenewalIfDue()
                } catch {
                    logger.error("cannot renew the certificate: \(error)")
                }
                pause = min(pause * 2, Self.checkIntervalMax)
            }
        }
    }

    func stop() {
        task.take()?.cancel()
        authorityTask.take()?.cancel()
    }

    private func obtainAuthority() async throws {
        while !directory.canAdmitNodes, let me = directory.membership?.record.node {
            if let map = maps.map, map.voters.includes(me) {
                for node in map.nodes where node.isUp && node.id != me {
                    await send(ClusterFrames.authority, [], to: node.id)
                }
            }
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    func receiveAuthority(_ frame: Frame, from node: NodeID) async {
        guard task != nil else { return }
        if frame.kind == ClusterFrames.authority {
            guard maps.map?.voters.includes(node) == true, let own = directory.exportedAuthority else {
                return
            }
            return await send(ClusterFrames.authorityResponse, [own.key, own.certificate], to: node)
        }
        do {
            let parts = try RenewalFrame.decode(frame.payload, count: 2)
            try directory.importAuthority(key: parts[0], certificate: parts[1])
        } catch { logger.error("cannot store the authority key from node \(node.rawValue): \(error)") }
    }

    private func requestRenewalIfDue() async throws {
        guard let credentials = directory.membership?.credentials,
            let warning = credentials.expiryWarning(at: now)
        else { return }
        if nextKey != nil { logger.warning("\(warning)") }
        let key = try nextKey ?? PrivateKey()
        nextKey = key
        let request = try CertificateRequest(for: key)
        let me = credentials.identity.node
        if let issued = try directory.renewCertificate(of: me, request, at: now) {
            return try await install(issued.certificate, issued.authority)
        }
        // The map does not record which members hold the authority's key, so send the request to every live
        // member.
        for node in maps.map?.nodes ?? [] where node.isUp && node.id != me {
            await send(ClusterFrames.renewal, [request.der], to: node.id)
        }
    }

    func receive(_ frame: Frame, from node: NodeID) async {
        do {
            guard task != nil, maps.map?[node] != nil else { return }
            let isRequest = frame.kind == ClusterFrames.renewal
            let parts = try RenewalFrame.decode(frame.payload, count: isRequest ? 1 : 2)
            guard isRequest else {
                return try await install(Certificate(der: parts[0]), Certificate(der: parts[1]))
            }
            let request = CertificateRequest(der: parts[0])
            guard let issued = try directory.renewCertificate(of: node, request, at: now) else { return }
            await send(
                ClusterFrames.renewalResponse, [issued.certificate.der, issued.authority.der], to: node)
        } catch { logger.error("certificate renewal with node \(node.rawValue) failed: \(error)") }
    }

    private func install(_ certificate: Certificate, _ authority: Certificate) async throws {
        guard let key = nextKey, let old = directory.membership?.credentials else { return }
        let new = try old.renewed(key: key, certificate: certificate, authority: authority, at: now)
        try directory.replace(new)
        nextKey = nil
        try await transport.renew(new)
        logger.notice("renewed this node's key and certificate")
    }

    private func send(_ kind: FrameKind, _ parts: [[UInt8]], to node: NodeID) async {
        _ = await transport.send(Frame(kind, RenewalFrame.encode(parts)), to: node, on: .bulk)
    }
}
