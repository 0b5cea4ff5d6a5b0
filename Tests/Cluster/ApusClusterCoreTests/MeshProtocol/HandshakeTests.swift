import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Handshake: only the right node of the right cluster becomes a peer")
struct HandshakeTests {
    static let cluster = ClusterID(high: 1, low: 2)
    static let constants = MapConstants(partitionCount: 256, seedDigest: 7)

    static func identity(_ node: UInt64, incarnation: UInt32 = 5) -> NodeIdentity {
        NodeIdentity(
            cluster: cluster, node: NodeID(rawValue: node), incarnation: Incarnation(rawValue: incarnation),
            store: StoreID(high: 9, low: node), constants: constants)
    }

    static let dialler = identity(1)
    static let acceptor = identity(2)

    /// The outcome of a handshake at both ends.
    struct Result: Equatable {
        var dialler: Handshake.Outcome?
        var acceptor: Handshake.Outcome?
        var rejection: HandshakeRejection? {
            for case .refuse(let refusal)? in [acceptor, dialler] { return refusal }
            return nil
        }
        /// The reason for the rejection, as received by the rejected peer.
        var receivedRejection: HandshakeRejection? {
            for case .refused(let refusal)? in [dialler, acceptor] { return refusal }
            return nil
        }
    }

    static func run(
        _ dialler: NodeIdentity = dialler, _ acceptor: NodeIdentity = acceptor, expected: NodeID? = nil,
        diallerKnows: PeerDirectory = .init(), acceptorKnows: PeerDirectory = .init(),
        diallersCertificate: CertificateIdentity? = nil, acceptorsCertificate: CertificateIdentity? = nil,
        isDuplicate: Bool = false, comparesConstants: Bool = true
    ) -> Result {
        var left = Handshake(
            dialler, as: .dialler(.data, expected: expected), certificate: acceptorsCertificate)
        var right = Handshake(acceptor, as: .acceptor, certificate: diallersCertificate)
        (left.comparesConstants, right.comparesConstants) = (comparesConstants, comparesConstants)
        var result = Result()
        var toRight = left.initialFrames
        var toLeft = right.initialFrames
        while !toRight.isEmpty || !toLeft.isEmpty {
            for frame in toRight {
                let outcome = right.receive(frame, directory: acceptorKnows) { _ in isDuplicate }
                toLeft += frames(of: outcome)
                result.acceptor = outcome
            }
            toRight = []
            for frame in toLeft {
                let outcome = left.receive(frame, directory: diallerKnows) { _ in false }
                toRight += frames(of: outcome)
                result.dialler = outcome
                if case .refuse = outcome { break }
            }
            toLeft = []
            if case .refused = result.acceptor { break }
            if case .refused = result.dialler { break }
            // The dialer has rejected the handshake. Deliver its close frame and stop.
            if case .refuse(let refusal) = result.dialler {
                result.acceptor = right.receive(refusal.frame, directory: acceptorKnows) { _ in false }
                break
            }
        }
        return result
    }

    static func frames(of outcome: Handshake.Outcome) -> [Frame] {
        switch outcome {
        case .send(let frames), .established(let frames, _): frames
        case .refuse(let refusal): [refusal.frame]
        case .refused: []
        }
    }

    @Test("Each side learns the peer's node, incarnation, store, lane and version")
    func bothSidesLearnPeerIdentity() {
        let result = Self.run(expected: NodeID(rawValue: 2))
        guard case .established(_, let right)? = result.dialler,
            case .established([], let left)? = result.acceptor
        else {
            Issue.record("\(result)")
            return
        }
        let two = Self.acceptor
        #expect(
            right
                == MeshPeer(
                    node: two.node, incarnation: two.incarnation, store: two.store, lane: .data, version: 2))
        #expect(left.node == Self.dialler.node && left.store == Self.dialler.store && left.lane == .data)
    }

    @Test("The hello message matches its golden bytes, and trailing bytes are ignored")
    func helloMatchesGoldenBytes() throws {
        let hello = Hello(Self.dialler, lane: .bulk)
        let expected: [UInt8] =
            [2, 0, 0, 0, 2, 0, 0, 0] + [1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]
            + [1, 0, 0, 0, 0, 0, 0, 0] + [5, 0, 0, 0] + [9, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]
            + [0, 1, 0, 0] + [7, 0, 0, 0, 0, 0, 0, 0] + [2]
        #expect(hello.payload == expected)
        #expect(try Hello(decoding: expected + [1, 2, 3]) == hello)
        var identity = Self.dialler
        identity.process = 0x0807_0605_0403_0201
        let named = Hello(identity, lane: .bulk)
        #expect(named.payload == expected + [1, 2, 3, 4, 5, 6, 7, 8])
        #expect(try Hello(decoding: named.payload + [9]) == named)
        for count in expected.indices {
            #expect(throws: (any Error).self) { try Hello(decoding: Array(expected[..<count])) }
        }
    }

    @Test("The newest common protocol version is negotiated")
    func newestCommonVersionWins() {
        func versions(_ oldest: UInt32, _ newest: UInt32) -> ProtocolVersions {
            ProtocolVersions(oldest: oldest, newest: newest)
        }
        #expect(versions(1, 3).newestCommon(with: versions(2, 9)) == 3)
        #expect(versions(2, 9).newestCommon(with: versions(1, 3)) == 3)
        #expect(versions(1, 1).newestCommon(with: versions(2, 9)) == nil)
        var newer = Self.dialler
        newer.versions = versions(1, 4)
        guard case .established(_, let peer)? = Self.run(newer).dialler else {
            Issue.record("not established")
            return
        }
        #expect(peer.version == 2)
    }

    @Test("A peer from another cluster is rejected") func rejectsOtherCluster() {
        var other = Self.dialler
        other.cluster = ClusterID(high: 3, low: 4)
        expect(Self.run(other), .wrongCluster, "correct the peer's seed addresses")
    }

    @Test("An incompatible protocol version is rejected") func rejectsOtherVersion() {
        var other = Self.dialler
        other.versions = ProtocolVersions(oldest: 1, newest: 1)
        expect(
            Self.run(other), .versionMismatch,
            "versions 2 to 2, but the peer supports 1 to 1: upgrade the older"
        )
    }

    @Test("R16: different map constants are rejected") func rejectsOtherConstants() {
        var other = Self.dialler
        other.constants.partitionCount = 64
        expect(Self.run(other), .constantsMismatch, "(256 partitions on this node, 64 on the peer)")
        other = Self.dialler
        other.constants.seedDigest = 8
        expect(Self.run(other), .constantsMismatch, "(the hash seeds differ)")
        let rings = [(1, 2), (1, 3), (2, 2)].compactMap { seed in
            HashRing(partitionCount: 256, seed: (UInt64(seed.0), UInt64(seed.1)))
        }
        #expect(Set(rings.map { MapConstants($0) }).count == 3)
    }

    /// R16 requires peers to agree on how actors are hashed to partitions. Without it, an actor can have two
    /// instances, as `simulate --without R16` shows.
    @Test("Without R16, nodes connect although they hash actors to different partitions")
    func otherConstantsUnnoticed() throws {
        let rings = try [UInt64(2), 3].map { try #require(HashRing(partitionCount: 256, seed: (1, $0))) }
        var identities = [Self.dialler, Self.acceptor]
        for index in 0..<2 { identities[index].constants = MapConstants(rings[index]) }
        expect(Self.run(identities[0], identities[1]), .constantsMismatch, "(the hash seeds differ)")
        let result = Self.run(identities[0], identities[1], comparesConstants: false)
        guard case .established? = result.dialler, case .established? = result.acceptor else {
            Issue.record("\(result)")
            return
        }
        let actors = try (0..<100).map {
            try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a\($0)"]))
        }
        let misplaced = actors.filter { rings[0].partition(of: $0) != rings[1].partition(of: $0) }
        #expect(misplaced.count > 90, "two owners, and two lives of nearly every actor (D28)")
    }

    @Test("R12: a node with a store other than its registered store is rejected") func rejectsOtherStore() {
        var known = PeerDirectory()
        known.update(
            Self.dialler.node, .init(store: StoreID(high: 4, low: 4), incarnation: .init(rawValue: 5)))
        expect(Self.run(acceptorKnows: known), .storeMismatch, "its identity was copied or its disk replaced")
        // The dialer applies the same rules to the acceptor.
        known = PeerDirectory()
        known.update(
            Self.acceptor.node, .init(store: StoreID(high: 4, low: 4), incarnation: .init(rawValue: 5)))
        expect(Self.run(diallerKnows: known), .storeMismatch, "with an empty data directory")
    }

    @Test("D105: a replacement store is accepted despite an outdated map, and its predecessor is not")
    func acceptsOnlyLaterStore() {
        let other = StoreID(high: 4, low: 4)
        let outdated = PeerDirectory.Record(store: other, incarnation: .init(rawValue: 4))
        let current = PeerDirectory.Record(store: Self.dialler.store, incarnation: Self.dialler.incarnation)
        var known = PeerDirectory()
        known.update(Self.dialler.node, outdated)
        #expect(Self.run(acceptorKnows: known).rejection == nil)
        known.update(Self.dialler.node, current)
        known.update(Self.dialler.node, outdated)
        #expect(known[Self.dialler.node] == current)
        // The next replacement has not stored its incarnation yet.
        known.update(
            Self.dialler.node,
            .init(store: other, incarnation: .init(rawValue: 0), issued: .init(rawValue: 6)))
        expect(Self.run(acceptorKnows: known), .storeMismatch, "its disk replaced")
    }

    @Test("R15: an outdated incarnation is rejected") func rejectsOldIncarnation() {
        var known = PeerDirectory()
        known.update(Self.dialler.node, .init(store: Self.dialler.store, incarnation: .init(rawValue: 6)))
        expect(
            Self.run(acceptorKnows: known), .oldIncarnation,
            "node 1 is at incarnation 6, but the peer presents incarnation 5")
        // A stale update does not restore the old incarnation.
        known.update(Self.dialler.node, .init(store: Self.dialler.store, incarnation: .init(rawValue: 5)))
        expect(Self.run(acceptorKnows: known), .oldIncarnation, "its disk was reverted")
        known = PeerDirectory()
        known.update(Self.dialler.node, .init(store: Self.dialler.store, incarnation: .init(rawValue: 5)))
        #expect(Self.run(acceptorKnows: known).rejection == nil)
    }

    @Test("A removed node is rejected despite a valid certificate, and a joining node is accepted")
    func rejectsRemovedNode() {
        var known = PeerDirectory()
        known.update(members: [NodeID(rawValue: 2), NodeID(rawValue: 3)])
        let certificate = CertificateIdentity(cluster: Self.cluster, node: Self.dialler.node)
        expect(
            Self.run(acceptorKnows: known, diallersCertificate: certificate), .removed,
            "with an empty directory")
        // Outgoing connections to a removed node are also rejected.
        known.update(members: [NodeID(rawValue: 1), NodeID(rawValue: 3)])
        expect(Self.run(diallerKnows: known), .removed, "node 2 was removed")
        #expect(Self.run(Self.identity(4), acceptorKnows: known).rejection == nil)
        known.update(members: (1...3).map { NodeID(rawValue: $0) })
        #expect(Self.run(acceptorKnows: known).rejection == nil)
        known.update(members: (1...3).map { NodeID(rawValue: $0) }, issued: NodeID(rawValue: 4))
        expect(Self.run(Self.identity(4), acceptorKnows: known), .removed, "node 4 was removed")
    }

    @Test("A node's connection to itself is rejected") func rejectsSelfConnection() {
        expect(Self.run(Self.dialler, Self.dialler), .selfConnection, "remove its own address from its peers")
    }

    @Test("D30: another process with this node's identity is rejected") func rejectsCopiedIdentity() {
        var copy = Self.acceptor
        copy.incarnation.rawValue += 1
        expect(Self.run(copy), .copiedIdentity, "two processes run with copies of one data directory")
        copy = Self.acceptor
        copy.store = StoreID(high: 1, low: 1)
        expect(Self.run(copy), .copiedIdentity, "also claims to be node 2")
    }

    @Test("A certificate for another node or cluster is rejected") func rejectsWrongCertificate() {
        func certificate(_ node: UInt64, _ cluster: ClusterID = Self.cluster) -> CertificateIdentity {
            CertificateIdentity(cluster: cluster, node: NodeID(rawValue: node))
        }
        #expect(
            Self.run(diallersCertificate: certificate(1), acceptorsCertificate: certificate(2)).rejection
                == nil
        )
        expect(
            Self.run(diallersCertificate: certificate(3)), .certificateMismatch,
            "claims to be node 1, but its certificate was issued to node 3")
        expect(Self.run(acceptorsCertificate: certificate(3)), .certificateMismatch, "claims to be node 2")
        let foreign = certificate(1, ClusterID(high: 8, low: 8))
        expect(Self.run(diallersCertificate: foreign), .wrongCluster, "correct the peer's seed addresses")
    }

    @Test("A node other than the dialed node is rejected") func rejectsUnexpectedNode() {
        expect(
            Self.run(expected: NodeID(rawValue: 3)), .unexpectedNode,
            "expected node 3 at this address, but found node 2")
    }

    @Test("A second connection on the same lane is rejected") func rejectsDuplicateLink() {
        let result = Self.run(isDuplicate: true)
        #expect(result.rejection == .duplicate && result.receivedRejection == .duplicate)
        #expect(!HandshakeRejection.duplicate.needsOperator)
    }

    private func expect(
        _ result: Result, _ code: HandshakeRejection.Code, _ part: String,
        at location: SourceLocation = #_sourceLocation
    ) {
        #expect(result.rejection?.code == code, sourceLocation: location)
        #expect(
            result.rejection?.message.contains(part) == true, "\(result.rejection?.message ?? "none")",
            sourceLocation: location)
        #expect(result.rejection?.needsOperator == true, sourceLocation: location)
        // The rejected side receives the same message.
        #expect(result.receivedRejection == result.rejection, sourceLocation: location)
        #expect(
            result.rejection.map { $0.message.utf8.count <= HandshakeRejection.closeTextBytesMax } == true)
    }

    @Test("Frames in the wrong order are rejected")
    func rejectsMisorderedFrames() {
        let none = PeerDirectory()
        for kind in [FrameKind.accept, .ping, .pong, FrameKind(rawValue: 20)] {
            var acceptor = Handshake(Self.acceptor, as: .acceptor, certificate: nil)
            let outcome = acceptor.receive(Frame(kind), directory: none) { _ in false }
            guard case .refuse(let refusal) = outcome else {
                Issue.record("\(kind) was accepted as first frame")
                continue
            }
            #expect(refusal.code == .malformed)
        }
        var acceptor = Handshake(Self.acceptor, as: .acceptor, certificate: nil)
        let hello = Frame(.hello, Hello(Self.dialler, lane: .data).payload)
        _ = acceptor.receive(hello, directory: none) { _ in false }
        for frame in [hello, Frame(.accept, [9, 0, 0, 0]), Frame(.accept)] {
            var copy = acceptor
            guard
                case .refuse(let refusal) = copy.receive(frame, directory: none, isDuplicate: { _ in false })
            else {
                Issue.record("\(frame) was accepted after hello")
                continue
            }
            #expect(refusal.code == .malformed)
        }
    }

    @Test("A71: a peer's text is truncated and sanitized before it is logged")
    func peerTextIsSanitized() throws {
        let evil = HandshakeRejection(.stopping, "a\n\u{1B}[31m\0b" + String(repeating: "ü", count: 400))
        let read = try HandshakeRejection(decoding: evil.frame.payload)
        #expect(read.message.hasPrefix("a  [31m bü"))
        #expect(read.message.utf8.count <= HandshakeRejection.closeTextBytesMax)
        let unknown = HandshakeRejection(HandshakeRejection.Code(rawValue: 200), "from the future")
        #expect(try HandshakeRejection(decoding: unknown.frame.payload) == unknown)
    }
}
