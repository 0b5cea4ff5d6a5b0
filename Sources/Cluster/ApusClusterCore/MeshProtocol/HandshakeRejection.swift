import ApusBase

/// The reason why a node rejects or closes a connection. It is sent in a close frame, and consists of a
/// machine-readable code and a message for the operator.
package struct HandshakeRejection: Error, Hashable, Sendable, CustomStringConvertible {
    /// A reason code. Unknown codes from newer peers are preserved.
    package struct Code: RawRepresentable, Hashable, Sendable {
        package var rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }

        package static let wrongCluster = Code(rawValue: 1)
        package static let versionMismatch = Code(rawValue: 2)
        package static let constantsMismatch = Code(rawValue: 3)
        package static let storeMismatch = Code(rawValue: 4)
        package static let oldIncarnation = Code(rawValue: 5)
        package static let selfConnection = Code(rawValue: 6)
        package static let copiedIdentity = Code(rawValue: 7)
        package static let certificateMismatch = Code(rawValue: 8)
        package static let unexpectedNode = Code(rawValue: 9)
        package static let duplicate = Code(rawValue: 10)
        package static let malformed = Code(rawValue: 11)
        package static let stopping = Code(rawValue: 12)
        package static let superseded = Code(rawValue: 13)
        package static let notWanted = Code(rawValue: 14)
        package static let identityInUse = Code(rawValue: 15)
        package static let runsElsewhere = Code(rawValue: 16)
        package static let removed = Code(rawValue: 17)
    }

    static let closeTextBytesMax = 512

    package var code: Code
    package var message: String

    init(_ code: Code, _ sentence: String) {
        self.code = code
        self.message = sentence
    }

    package var description: String { message }

    /// Whether the failure persists until an operator intervenes, so that retries can be infrequent.
    package var needsOperator: Bool {
        switch code {
        case .wrongCluster, .versionMismatch, .constantsMismatch, .storeMismatch, .oldIncarnation,
            .selfConnection,
            .copiedIdentity, .certificateMismatch, .unexpectedNode, .runsElsewhere, .removed:
            true
        default: false
        }
    }

    var frame: Frame {
        var writer = ByteWriter(capacity: message.utf8.count + 4)
        writer.byte(code.rawValue)
        writer.string(Self.sanitizedForLog(message))
        return Frame(.close, writer.bytes)
    }

    init(decoding payload: [UInt8]) throws(WireError) {
        var reader = ByteReader(payload)
        code = Code(rawValue: try reader.byte())
        message = Self.sanitizedForLog(try reader.string())
    }

    /// Sanitizes a peer's text for logs: removes control characters and limits the length.
    private static func sanitizedForLog(_ text: String) -> String {
        var kept = ""
        var bytes = 0
        for scalar in text.unicodeScalars {
            let width = UTF8.width(scalar)
            guard bytes + width <= closeTextBytesMax else { break }
            let isControl = scalar.properties.generalCategory == .control
            kept.unicodeScalars.append(isControl ? " " : scalar)
            bytes += isControl ? 1 : width
        }
        return kept
    }

    static func wrongCluster(_ mine: ClusterID, peer: ClusterID) -> HandshakeRejection {
        HandshakeRejection(
            .wrongCluster,
            """
            this node belongs to cluster \(mine), but the peer belongs to cluster \(peer): correct the \
            peer's seed addresses or its data directory
            """)
    }

    static func versionMismatch(_ mine: ProtocolVersions, peer: ProtocolVersions) -> HandshakeRejection {
        HandshakeRejection(
            .versionMismatch,
            """
            this node supports mesh protocol versions \(mine.oldest) to \(mine.newest), but the peer \
            supports \(peer.oldest) to \(peer.newest): upgrade the older program, one release at a time
            """)
    }

    static func constantsMismatch(_ mine: MapConstants, peer: MapConstants) -> HandshakeRejection {
        let difference =
            mine.partitionCount != peer.partitionCount
            ? "\(mine.partitionCount) partitions on this node, \(peer.partitionCount) on the peer"
            : "the hash seeds differ"
        return HandshakeRejection(
            .constantsMismatch,
            """
            the partition map constants differ (\(difference)): the peer's data directory comes from a \
            different `apus cluster init`; start the peer with an empty directory and join again
            """)
    }

    static func storeMismatch(_ node: NodeID, registered: StoreID, peer: StoreID) -> HandshakeRejection {
        HandshakeRejection(
            .storeMismatch,
            """
            node \(node.rawValue) is registered with store \(registered), but the peer presents store \
            \(peer): its identity was copied or its disk replaced; stop the copy, or start the peer with \
            an empty data directory and join again
            """)
    }

    static func oldIncarnation(_ node: NodeID, known: Incarnation, peer: Incarnation) -> HandshakeRejection {
        HandshakeRejection(
            .oldIncarnation,
            """
            node \(node.rawValue) is at incarnation \(known.rawValue), but the peer presents incarnation \
            \(peer.rawValue): it is an older process that was replaced, or its disk was reverted to an \
            older state; stop it, and never restore a data directory from a copy
            """)
    }

    static func selfConnection(_ node: NodeID) -> HandshakeRejection {
        HandshakeRejection(
            .selfConnection,
            "node \(node.rawValue) has connected to itself: remove its own address from its peers")
    }

    static func copiedIdentity(_ node: NodeID) -> HandshakeRejection {
        HandshakeRejection(
            .copiedIdentity,
            "the peer also claims to be node \(node.rawValue), which is this node: two processes run with "
                + "copies of one data directory; stop one of them and start it with an empty directory")
    }

    static func identityInUse(_ node: NodeID) -> HandshakeRejection {
        HandshakeRejection(
            .identityInUse,
            """
            node \(node.rawValue) is already connected from another process; checking whether that \
            process is still running
            """)
    }

    static func runsElsewhere(_ node: NodeID) -> HandshakeRejection {
        HandshakeRejection(
            .runsElsewhere,
            """
            node \(node.rawValue) is already running in another process: the peer's data directory is a \
            copy; start the peer with an empty directory and join again
            """)
    }

    static func removed(_ node: NodeID) -> HandshakeRejection {
        HandshakeRejection(
            .removed,
            """
            node \(node.rawValue) was removed from the cluster: stop it, or start it with an empty \
            directory and join again
            """)
    }

    static func certificateMismatch(_ certificate: CertificateIdentity, claimed: NodeID) -> HandshakeRejection
    {
        HandshakeRejection(
            .certificateMismatch,
            """
            the peer claims to be node \(claimed.rawValue), but its certificate was issued to node \
            \(certificate.node.rawValue): give every node its own certificate and do not copy key files
            """)
    }

    static func unexpectedNode(_ expected: NodeID, found: NodeID) -> HandshakeRejection {
        HandshakeRejection(
            .unexpectedNode,
            """
            expected node \(expected.rawValue) at this address, but found node \(found.rawValue): correct \
            the address that is advertised for node \(expected.rawValue)
            """)
    }

    static let duplicate = HandshakeRejection(
        .duplicate, "the nodes are already connected on this lane; keeping the existing connection")
    static let stopping = HandshakeRejection(.stopping, "the node is shutting down")
    static let superseded = HandshakeRejection(
        .superseded, "a newer connection between the two nodes replaced this connection")
    static let nextIncarnation = HandshakeRejection(
        .superseded, "the node has a new incarnation and is reconnecting")
    static let notWanted = HandshakeRejection(
        .notWanted, "the node no longer needs a connection to this peer")
    static func malformed(_ reason: String) -> HandshakeRejection { HandshakeRejection(.malformed, reason) }
}
