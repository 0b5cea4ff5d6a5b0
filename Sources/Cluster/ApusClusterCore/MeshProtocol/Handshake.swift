import ApusBase

/// The state machine for the handshake that follows TLS on each connection.
///
/// 1. The dialler sends `hello`.
/// 2. The acceptor responds with its own `hello` and `accept`.
/// 3. The dialler sends `accept`.
///
/// Either side can reject the peer with a close frame at any point. The acceptor reports the connection as
/// established only after step 3, so a dialler can safely abandon an attempt before then.
package struct Handshake: Sendable {
    package enum Role: Hashable, Sendable {
        /// The side that opened the connection. `expected` is the intended peer, or nil if only its address
        /// is known.
        case dialler(MeshLane, expected: NodeID?)
        case acceptor
    }

    package enum Outcome: Hashable, Sendable {
        /// Send the frames and wait for the peer.
        case send([Frame])
        /// Send the frames. The connection is established.
        case established([Frame], MeshPeer)
        /// Reject the peer: send a close frame and close the connection.
        case refuse(HandshakeRejection)
        /// The peer rejected this node.
        case refused(HandshakeRejection)
    }

    private enum State: Hashable, Sendable {
        case awaitingHello
        case awaitingAccept(MeshPeer)
        case done
    }

    private let local: NodeIdentity
    private let role: Role
    private let certificate: CertificateIdentity?
    /// Whether to reject a peer with a different partition count or hash seed (R16). Only tests disable this
    /// check.
    package var comparesConstants = true
    /// Whether to compare the cluster IDs. Only simulations disable it.
    package var comparesClusters = true
    private var state = State.awaitingHello

    /// Creates a handshake. `certificate` is the identity in the peer's certificate, or nil on a connection
    /// without TLS.
    package init(_ local: NodeIdentity, as role: Role, certificate: CertificateIdentity?) {
        self.local = local
        self.role = role
        self.certificate = certificate
    }

    /// The peer's identity, once its hello has been received.
    package private(set) var peer: MeshPeer?

    /// The frames that start the handshake: `hello` for the dialing side, and none for the accepting side.
    package var initialFrames: [Frame] {
        guard case .dialler(let lane, _) = role else { return [] }
        return [Frame(.hello, Hello(local, lane: lane).payload)]
    }

    /// Processes a handshake frame. `directory` has the known identities of other nodes. `isDuplicate`
    /// returns whether an existing connection to the same peer and lane takes precedence.
    package mutating func receive(
        _ frame: Frame, directory: PeerDirectory, isDuplicate: (MeshPeer) -> Bool
    ) -> Outcome {
        if frame.kind == .close { return handleClose(frame) }
        switch state {
        case .awaitingHello:
            guard frame.kind == .hello else {
                return .refuse(.malformed("the first frame must be hello, not kind \(frame.kind.rawValue)"))
            }
            return handleHello(frame, directory, isDuplicate)
        case .awaitingAccept(let peer):
            guard frame.kind == .accept else {
                return .refuse(.malformed("accept must follow hello, not kind \(frame.kind.rawValue)"))
            }
            return handleAccept(frame, peer, directory, isDuplicate)
        case .done: return .refuse(.malformed("the handshake is already complete"))
        }
    }

    private mutating func handleHello(
        _ frame: Frame, _ directory: PeerDirectory, _ isDuplicate: (MeshPeer) -> Bool
    ) -> Outcome {
        let hello: Hello
        do { hello = try Hello(decoding: frame.payload) } catch {
            return .refuse(.malformed("cannot decode hello: \(error)"))
        }
        let theirs = hello.identity
        if let refusal = rejectionReason(for: theirs, directory) { return .refuse(refusal) }
        guard let version = local.versions.newestCommon(with: theirs.versions) else {
            return .refuse(.versionMismatch(local.versions, peer: theirs.versions))
        }
        let peer = MeshPeer(
            node: theirs.node, incarnation: theirs.incarnation, store: theirs.store, lane: hello.lane,
            version: version, process: theirs.process)
        self.peer = peer
        switch role {
        case .dialler(let lane, let expected):
            guard hello.lane == lane else { return .refuse(.malformed("the response is for another lane")) }
            if let expected, expected != peer.node {
                return .refuse(.unexpectedNode(expected, found: peer.node))
            }
            state = .awaitingAccept(peer)
            return .send([])
        case .acceptor:
            if isDuplicate(peer) { return .refuse(.duplicate) }
            state = .awaitingAccept(peer)
            return .send([Frame(.hello, Hello(local, lane: hello.lane).payload), Self.acceptFrame(version)])
        }
    }

    private mutating func handleAccept(
        _ frame: Frame, _ peer: MeshPeer, _ directory: PeerDirectory, _ isDuplicate: (MeshPeer) -> Bool
    ) -> Outcome {
        var reader = ByteReader(frame.payload)
        guard let version = try? reader.fixed(UInt32.self), version == peer.version else {
            return .refuse(.malformed("the nodes have no protocol version in common"))
        }
        // Validate the peer's identity again, because the peer directory may have changed since its `hello`.
        if let refusal = staleIdentityRejection(peer.node, peer.store, peer.incarnation, directory) {
            return .refuse(refusal)
        }
        if isDuplicate(peer) { return .refuse(.duplicate) }
        state = .done
        if case .dialler = role { return .established([Self.acceptFrame(version)], peer) }
        return .established([], peer)
    }

    private func handleClose(_ frame: Frame) -> Outcome {
        do { return .refused(try HandshakeRejection(decoding: frame.payload)) } catch {
            return .refused(.malformed("cannot decode the peer's close frame: \(error)"))
        }
    }

    private static func acceptFrame(_ version: UInt32) -> Frame {
        var writer = ByteWriter(capacity: 4)
        writer.fixed(version)
        return Frame(.accept, writer.bytes)
    }

    // MARK: Validating a hello

    /// Returns the first reason to reject the peer, if any. The cluster is checked first, because other
    /// fields are not comparable across clusters.
    private func rejectionReason(for theirs: NodeIdentity, _ directory: PeerDirectory) -> HandshakeRejection?
    {
        guard theirs.cluster == local.cluster || !comparesClusters else {
            return .wrongCluster(local.cluster, peer: theirs.cluster)
        }
        if let certificate {
            guard certificate.cluster == local.cluster else {
                return .wrongCluster(local.cluster, peer: certificate.cluster)
            }
            guard certificate.node == theirs.node else {
                return .certificateMismatch(certificate, claimed: theirs.node)
            }
        }
        guard local.versions.newestCommon(with: theirs.versions) != nil else {
            return .versionMismatch(local.versions, peer: theirs.versions)
        }
        guard theirs.constants == local.constants || !comparesConstants else {
            return .constantsMismatch(local.constants, peer: theirs.constants)
        }
        if theirs.node == local.node {
            let isSelf = theirs.store == local.store && theirs.incarnation == local.incarnation
            return isSelf ? .selfConnection(local.node) : .copiedIdentity(local.node)
        }
        return staleIdentityRejection(theirs.node, theirs.store, theirs.incarnation, directory)
    }

    private func staleIdentityRejection(
        _ node: NodeID, _ store: StoreID, _ incarnation: Incarnation, _ directory: PeerDirectory
    ) -> HandshakeRejection? {
        guard !directory.hasLeft(node) else { return .removed(node) }
        guard let known = directory[node] else { return nil }
        // After a restart, the local map can predate a replacement until the voters have connected (D105).
        guard known.store == store || incarnation > known.issued else {
            return .storeMismatch(node, registered: known.store, peer: store)
        }
        guard known.incarnation <= incarnation else {
            return .oldIncarnation(node, known: known.incarnation, peer: incarnation)
        }
        return nil
    }
}
