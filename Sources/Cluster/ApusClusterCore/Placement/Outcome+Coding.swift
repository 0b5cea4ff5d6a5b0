import ApusBase

extension Outcome: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        switch try reader.byte() {
        case 1: self = .accepted
        case 2: self = .registered(try NodeIncarnation(from: &reader))
        case 3: self = .refused(try CommandRejection(from: &reader))
        case let tag: throw .unknown(what: "outcome", value: UInt64(tag))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .accepted: writer.byte(1)
        case .registered(let instance): writer.tagged(2, instance)
        case .refused(let refusal): writer.tagged(3, refusal)
        }
    }
}

extension CommandRejection: WireValue {
    private static let casesWithoutValue: [Self] = [
        .notInitialized, .alreadyInitialized, .oldProgram, .invalid, .full, .unknownNode, .unknownPartition,
        .notUp, .unknownStore, .noOwner, .notInSync, .notLearner, .alreadyReplica, .isOwner, .isInSync,
        .notOffline, .dataLossNotAccepted, .holdsReplicas, .isVoter, .lastVoter, .notVoter,
    ]

    /// The first byte of an encoded rejection, and the value that follows it. Never reuse a tag.
    private var encoding: (tag: UInt8, value: (any WireValue)?) {
        switch self {
        case .notInitialized: (1, nil)
        case .alreadyInitialized: (2, nil)
        case .otherCluster(let cluster): (3, cluster)
        case .oldProgram: (4, nil)
        case .invalid: (5, nil)
        case .full: (6, nil)
        case .unknownNode: (7, nil)
        case .unknownPartition: (8, nil)
        case .notUp: (9, nil)
        case .staleIncarnation(let instance): (10, instance)
        case .staleEpoch(let epoch): (11, epoch)
        case .staleRevision(let revision): (12, revision)
        case .staleVersion(let version): (13, version)
        case .rolledBack(let held): (14, held)
        case .unknownStore: (15, nil)
        case .storeOfAnotherNode(let node): (16, node)
        case .noOwner: (17, nil)
        case .notInSync: (18, nil)
        case .notLearner: (19, nil)
        case .alreadyReplica: (20, nil)
        case .isOwner: (21, nil)
        case .isInSync: (22, nil)
        case .notOffline: (23, nil)
        case .dataLossNotAccepted: (24, nil)
        case .holdsReplicas: (25, nil)
        case .isVoter: (26, nil)
        case .lastVoter: (27, nil)
        case .notVoter: (28, nil)
        }
    }

    package init(from reader: inout ByteReader) throws(WireError) {
        switch try reader.byte() {
        case 3: self = .otherCluster(try ClusterID(from: &reader))
        case 10: self = .staleIncarnation(try NodeIncarnation(from: &reader))
        case 11: self = .staleEpoch(try Epoch(from: &reader))
        case 12: self = .staleRevision(try Revision(from: &reader))
        case 13: self = .staleVersion(try MapVersion(from: &reader))
        case 14: self = .rolledBack(held: try Incarnation(from: &reader))
        case 16: self = .storeOfAnotherNode(try NodeID(from: &reader))
        case let tag:
            guard let rejection = Self.casesWithoutValue.first(where: { $0.encoding.tag == tag }) else {
                throw .unknown(what: "command rejection", value: UInt64(tag))
            }
            self = rejection
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.byte(encoding.tag)
        encoding.value?.encode(into: &writer)
    }
}
