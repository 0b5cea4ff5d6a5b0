import ApusBase
import Testing

@testable import ApusClusterCore
@testable import ApusMesh

@Suite("Rejected mesh connections", .timeLimit(.minutes(2)))
struct RejectedNodeTests {
    /// Connects two nodes and returns the failure reasons reported by the dialer and the acceptor.
    private func failures(
        _ dialler: LoopbackNode, _ acceptor: LoopbackNode
    ) async -> (LinkCloseReason, LinkCloseReason) {
        await dialler.connect(to: acceptor)
        let reasons = (await dialler.waitForFailure(), await acceptor.waitForFailure())
        await dialler.transport.close()
        await acceptor.transport.close()
        return reasons
    }

    private func expect(
        _ reasons: (LinkCloseReason, LinkCloseReason), dialler: String, acceptor: String,
        at location: SourceLocation = #_sourceLocation
    ) {
        #expect("\(reasons.0)".contains(dialler), sourceLocation: location)
        #expect("\(reasons.1)".contains(acceptor), sourceLocation: location)
    }

    @Test("A70: a certificate from another authority is rejected")
    func rejectsOtherAuthority() async throws {
        let lab = try TestMesh()
        let other = try ClusterAuthority(cluster: TestMesh.cluster, at: TestMesh.time)
        let untrusted = try other.credentials(for: NodeID(rawValue: 1), at: TestMesh.time)
        let reasons = await failures(
            try await lab.node(1, credentials: untrusted), try await lab.node(2))
        // The dialer verifies first and notifies the acceptor with a TLS alert.
        expect(
            reasons, dialler: "was not issued by this cluster's authority",
            acceptor: "does not trust the authority of this node's certificate")
    }

    @Test("A70: the acceptor rejects a foreign certificate even if the dialer trusts the acceptor")
    func acceptorRejectsOtherAuthority() async throws {
        let lab = try TestMesh()
        let other = try ClusterAuthority(cluster: TestMesh.cluster, at: TestMesh.time)
        let key = try PrivateKey()
        let issued = try other.issue(
            to: NodeID(rawValue: 1), for: CertificateRequest(for: key), at: TestMesh.time)
        let untrusted = try NodeCredentials(
            key: key, certificate: issued, authorities: [lab.authority.certificate])
        let reasons = await failures(
            try await lab.node(1, credentials: untrusted), try await lab.node(2))
        expect(
            reasons, dialler: "does not trust the authority of this node's certificate",
            acceptor: "was not issued by this cluster's authority")
    }

    @Test("A70: an expired certificate is rejected on either side")
    func rejectsExpiredCertificate() async throws {
        let lab = try TestMesh()
        let old = Timestamp(rawValue: TestMesh.time.rawValue - 100_000_000_000)
        func expired(_ node: UInt64) throws -> NodeCredentials {
            try lab.authority.credentials(for: NodeID(rawValue: node), at: old, validFor: .seconds(60))
        }
        var reasons = await failures(
            try await lab.node(1, credentials: expired(1)), try await lab.node(2))
        expect(
            reasons, dialler: "reports that this node's certificate has expired: renew it",
            acceptor: "the peer's certificate has expired: renew it on the peer")
        reasons = await failures(try await lab.node(1), try await lab.node(2, credentials: expired(2)))
        expect(
            reasons, dialler: "the peer's certificate has expired: renew it on the peer",
            acceptor: "reports that this node's certificate has expired: renew it")
    }

    @Test("A70: a node can connect again after renewing its certificate")
    func nodeReconnectsAfterRenewal() async throws {
        let lab = try TestMesh()
        let old = Timestamp(rawValue: TestMesh.time.rawValue - 100_000_000_000)
        let expired = try lab.authority.credentials(for: NodeID(rawValue: 1), at: old, validFor: .seconds(60))
        let node = try await lab.node(1, credentials: expired, settings: TestMesh.fastBackoff)
        let other = try await lab.node(2)
        await node.connect(to: other)
        _ = await node.waitForFailure()
        try await node.transport.renew(lab.credentials(1))
        await node.waitForConnection(to: other)
        // Renewal must not change the node's identity.
        await #expect(throws: MeshTransportError.self) { try await node.transport.renew(lab.credentials(3)) }
        await node.transport.close()
        await other.transport.close()
    }

    @Test("A70: a certificate copied from another node is rejected")
    func rejectsCopiedCertificate() async throws {
        let lab = try TestMesh()
        await #expect(throws: MeshTransportError.self) {
            _ = try await lab.node(1, credentials: lab.credentials(3))
        }
        // Claim to be node 1 with node 3's certificate. A raw TLS client skips the local check, so the peer
        // must detect the mismatch.
        let other = try await lab.node(2)
        let socket = try TLSClient(try lab.credentials(3), port: other.address.port)
        try await runBlocking { try socket.performHandshake(as: TestMesh.identity(1)) }
        let reason = await other.waitForFailure()
        #expect("\(reason)".contains("claims to be node 1, but its certificate was issued to node 3"))
        await other.transport.close()
    }

    @Test("A node from another cluster is rejected")
    func rejectsOtherCluster() async throws {
        let lab = try TestMesh()
        var identity = TestMesh.identity(1)
        identity.cluster = ClusterID(high: 5, low: 5)
        let reasons = await failures(
            try await lab.node(1, identity: identity, plain: true), try await lab.node(2, plain: true))
        expect(
            reasons, dialler: "the peer closed: this node belongs to cluster",
            acceptor: "correct the peer's seed addresses")
    }

    @Test(
        "Both sides report the same reason for a mismatched version, constants or store"
    )
    func rejectsMismatchedIdentities() async throws {
        let lab = try TestMesh()
        var version = TestMesh.identity(1)
        version.versions = ProtocolVersions(oldest: 1, newest: 1)
        var constants = TestMesh.identity(1)
        constants.constants.partitionCount = 64
        for (identity, part) in [(version, "upgrade the older program"), (constants, "64 on the peer")] {
            let reasons = await failures(
                try await lab.node(1, identity: identity), try await lab.node(2))
            expect(reasons, dialler: part, acceptor: part)
        }
        let acceptor = try await lab.node(2)
        let record = PeerDirectory.Record(store: StoreID(high: 7, low: 7), incarnation: .init(rawValue: 1))
        await acceptor.transport.updatePeer(NodeID(rawValue: 1), record)
        let part = "its identity was copied or its disk replaced"
        expect(await failures(try await lab.node(1), acceptor), dialler: part, acceptor: part)
    }

    @Test("A node rejects connections from itself and from a copy of itself")
    func nodeRejectsConnectionFromItself() async throws {
        let lab = try TestMesh()
        let node = try await lab.node(1)
        await node.transport.discoverNode(node.address)
        #expect("\(await node.waitForFailure())".contains("has connected to itself"))
        let copy = try await lab.node(1, identity: TestMesh.identity(1, incarnation: 2))
        await copy.transport.discoverNode(node.address)
        #expect(
            "\(await copy.waitForFailure())".contains("two processes run with copies of one data directory"))
        await node.transport.close()
        await copy.transport.close()
    }

    @Test("A71: an incomplete frame or handshake times out")
    func incompleteInputTimesOut() async throws {
        var settings = MeshSettings()
        settings.deadlines.idle = .milliseconds(50)
        settings.deadlines.pong = .milliseconds(50)
        let lab = try TestMesh()
        for half in [0, 5, 12, 100] {
            let node = try await lab.node(1, plain: true, settings: settings)
            let socket = try await runBlocking {
                let socket = try RawSocket(port: node.address.port)
                try socket.performHandshake(as: TestMesh.identity(2))
                let frame = Frame(TestMesh.kind, [UInt8](repeating: 1, count: 500))
                socket.write(Array(frame.encoded(on: .data)[..<half]))
                return socket
            }
            #expect(await node.waitForFailure() == .noPong)
            withExtendedLifetime(socket) {}
            await node.transport.close()
        }
        settings.deadlines.handshake = .milliseconds(100)
        for plain in [true, false] {
            let node = try await lab.node(1, plain: plain, settings: settings)
            let socket = try await runBlocking {
                let socket = try RawSocket(port: node.address.port)
                socket.write([0x16])
                return socket
            }
            #expect(await node.waitForFailure() == .handshakeTimedOut)
            withExtendedLifetime(socket) {}
            await node.transport.close()
        }
    }

    @Test("A71: garbage closes that connection only, before and after the handshake, with and without TLS")
    func garbageClosesOneConnection() async throws {
        let lab = try TestMesh()
        for plain in [true, false] {
            let node = try await lab.node(1, plain: plain)
            let friend = try await lab.node(2, plain: plain)
            await friend.connect(to: node)
            await node.waitForConnection(to: friend)
            for seed in 0..<20 {
                try await runBlocking {
                    var random = SplitMix64(seed: UInt64(seed))
                    let socket = try RawSocket(port: node.address.port)
                    socket.write((0..<500).map { _ in UInt8.random(in: 0...255, using: &random) })
                    // Read until the node closes the connection.
                    while !socket.read().isEmpty {}
                }
            }
            await node.log.wait(20) { if case .rejected = $0 { true } else { false } }
            #expect(await node.transport.send(Frame(TestMesh.kind), to: friend.id, on: .data) == .queued)
            _ = await friend.payloads(from: node, count: 1)
            await node.transport.close()
            await friend.transport.close()
        }
        let node = try await lab.node(1, plain: true)
        try await runBlocking {
            let socket = try RawSocket(port: node.address.port)
            try socket.performHandshake(as: TestMesh.identity(2))
            socket.write([UInt8](repeating: 0xEE, count: 64))
            while !socket.read().isEmpty {}
        }
        let reason = await node.waitForFailure()
        #expect("\(reason)".contains("protocol violation by the peer"))
        await node.transport.close()
    }

    @Test("An alert reaches a peer that is still sending")
    func alertBeforeReset() async throws {
        let lab = try TestMesh()
        let node = try await lab.node(1)
        let answer = try await runBlocking {
            let socket = try RawSocket(port: node.address.port)
            // Send a ServerHello, which is invalid from a client, followed by more data than one read
            // consumes.
            let nonsense: [UInt8] = [0x16, 3, 1, 0, 5, 2, 0, 0, 1, 0]
            socket.write(nonsense + [UInt8](repeating: 0, count: 4 << 20))
            return socket.read()
        }
        // Expect a fatal `unexpected_message` TLS alert (RFC 8446, section 6).
        #expect(answer.first == 0x15 && answer.suffix(2) == [2, 10])
        await node.transport.close()
    }

    @Test("A TLS mismatch between peers fails with a specific reason", arguments: [true, false])
    func rejectsTLSMismatch(diallerIsPlain: Bool) async throws {
        let lab = try TestMesh()
        let dialler = try await lab.node(1, plain: diallerIsPlain)
        let acceptor = try await lab.node(2, plain: !diallerIsPlain)
        let reasons = await failures(dialler, acceptor)
        if diallerIsPlain {
            #expect("\(reasons.1)".contains("the peer does not use TLS"))
        } else {
            #expect("\(reasons.1)".contains("protocol violation by the peer"))
        }
    }
}
