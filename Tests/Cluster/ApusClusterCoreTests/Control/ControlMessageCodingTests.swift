import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Encoding of control plane requests and replies")
struct ControlMessageCodingTests {
    private static let store = StoreID(high: 0x0102, low: 0x0304)
    private static let storeBytes: [UInt8] = [2, 1, 0, 0, 0, 0, 0, 0, 4, 3, 0, 0, 0, 0, 0, 0]
    private static let node = NodeID(rawValue: 5)
    private static let member = ReplicaID(node: node, store: store)
    private static let memberBytes: [UInt8] = [5] + storeBytes
    private static let instance = NodeIncarnation(
        node: node, incarnation: Incarnation(rawValue: 300), store: store)
    private static let instanceBytes: [UInt8] = [5, 0xAC, 2] + storeBytes

    /// Released encodings must remain readable. Changing these bytes requires a new version.
    private static let requests: [(body: ControlRequest.Body, bytes: [UInt8])] = [
        (.commands([]), [1, 0]),
        (
            .commands([.confirm(instance), .leave(node, instance.incarnation)]),
            [1, 2, 3] + instanceBytes + [6, 5, 0xAC, 2]
        ),
        (.map(after: MapVersion(rawValue: 300)), [2, 0xAC, 2]),
        (.voters(.addLearner(member)), [3, 1] + memberBytes),
        (.voters(.promote(member)), [3, 2] + memberBytes),
        (.voters(.remove(member)), [3, 3] + memberBytes),
        (.heartbeat(Heartbeat(instance: instance)), [4] + instanceBytes + [0, 0, 0, 0]),
        (
            .heartbeat(Heartbeat(instance: instance, condition: .init(isDelayingHandover: true))),
            [4] + instanceBytes + [0, 2, 0, 0]
        ),
        (
            .heartbeat(
                Heartbeat(
                    instance: instance, condition: .init(health: 7, isLeaving: true),
                    complaints: [.init(node: NodeID(rawValue: 9), incarnation: instance.incarnation)],
                    silences: [.init(node: node, incarnation: Incarnation(rawValue: 1), ticks: 300)])),
            [4] + instanceBytes + [7, 1, 1, 9, 0xAC, 2, 1, 5, 1, 0xAC, 2]
        ),
    ]

    private static let rejections: [(CommandRejection, [UInt8])] = [
        (.notInitialized, [1]), (.alreadyInitialized, [2]),
        (.otherCluster(ClusterID(high: 0x0102, low: 0x0304)), [3] + storeBytes), (.oldProgram, [4]),
        (.invalid, [5]), (.full, [6]), (.unknownNode, [7]), (.unknownPartition, [8]), (.notUp, [9]),
        (.staleIncarnation(instance), [10] + instanceBytes),
        (.staleEpoch(Epoch(rawValue: 300)), [11, 0xAC, 2]),
        (.staleRevision(Revision(rawValue: 7)), [12, 7]),
        (.staleVersion(MapVersion(rawValue: 8)), [13, 8]),
        (.rolledBack(held: Incarnation(rawValue: 9)), [14, 9]), (.unknownStore, [15]),
        (.storeOfAnotherNode(node), [16, 5]), (.noOwner, [17]), (.notInSync, [18]), (.notLearner, [19]),
        (.alreadyReplica, [20]), (.isOwner, [21]), (.isInSync, [22]), (.notOffline, [23]),
        (.dataLossNotAccepted, [24]), (.holdsReplicas, [25]), (.isVoter, [26]), (.lastVoter, [27]),
        (.notVoter, [28]),
    ]

    private static let raftRejections: [(Raft.Rejection, [UInt8])] = [
        (.notLeader(leader: nil), [1, 0]), (.notLeader(leader: member), [1, 1] + memberBytes),
        (.commandTooLong, [2]), (.tooMuchUncommitted, [3]), (.tooManyReads, [4]),
        (.leadershipInTransfer, [5]), (.termNotCommitted, [6]), (.changeInFlight, [7]), (.notAMember, [8]),
        (.notAVoter, [9]), (.notALearner, [10]), (.learnerBehind, [11]), (.nodeIsAMember, [12]),
        (.tooManyMembers, [13]), (.isLeader, [14]), (.quorumSilent, [15]),
    ]

    private static let nodeLeftUpdate = MapUpdate.delta(
        MapDelta(from: MapVersion(rawValue: 3), to: MapVersion(rawValue: 4), changes: [.left(node)]))

    private static let replies: [(body: ControlReply.Body, bytes: [UInt8])] =
        [
            (.outcomes([], version: MapVersion(rawValue: 300)), [1, 0, 0xAC, 2]),
            (
                .outcomes([.accepted, .registered(instance)], version: MapVersion(rawValue: 1)),
                [1, 2, 1, 2] + instanceBytes + [1]
            ),
            (.map([]), [2, 0]),
            (.map([nodeLeftUpdate]), [2, 1, 7, 1, 1, 3, 4, 1, 4, 5]),
            (.votersChanged, [3]), (.notLeader(nil), [4, 0]), (.notLeader(node), [4, 1, 5]),
            (.unavailable(nil), [5, 0]),
        ]
        + rejections.map {
            (.outcomes([.refused($0)], version: MapVersion(rawValue: 2)), [1, 1, 3] + $1 + [2])
        }
        + raftRejections.map { (.unavailable($0), [5, 1] + $1) }

    @Test("Requests match their golden bytes")
    func requestsHaveGoldenBytes() throws {
        for (body, bytes) in Self.requests {
            let request = ControlRequest(id: 300, body: body)
            #expect(request.encoded() == [1, 0xAC, 2] + bytes)
            #expect(try ControlRequest.decode(request.encoded()) == request)
        }
    }

    @Test("Replies match their golden bytes")
    func repliesHaveGoldenBytes() throws {
        for (body, bytes) in Self.replies {
            let reply = ControlReply(id: 300, body: body)
            #expect(reply.encoded() == [1, 0xAC, 2] + bytes)
            #expect(try ControlReply.decode(reply.encoded()) == reply)
        }
    }

    @Test("A truncated or overlong message is rejected")
    func truncatedOrOverlongMessageIsRejected() {
        for (body, _) in Self.requests {
            let bytes = ControlRequest(id: 300, body: body).encoded()
            for count in bytes.indices {
                #expect(throws: WireError.truncated) { try ControlRequest.decode(Array(bytes[..<count])) }
            }
            #expect(throws: WireError.trailing(count: 1)) { try ControlRequest.decode(bytes + [0]) }
        }
        for (body, _) in Self.replies {
            let bytes = ControlReply(id: 300, body: body).encoded()
            for count in bytes.indices {
                #expect(throws: WireError.truncated) { try ControlReply.decode(Array(bytes[..<count])) }
            }
            #expect(throws: WireError.trailing(count: 1)) { try ControlReply.decode(bytes + [0]) }
        }
    }

    @Test("Unknown versions and kinds are reported, and counts are bounded")
    func unknownVersionsAndKindsAreReported() {
        #expect(throws: WireError.version(what: "control request", found: 2, newest: 1)) {
            try ControlRequest.decode([2, 1, 2, 1])
        }
        #expect(throws: WireError.version(what: "control reply", found: 0, newest: 1)) {
            try ControlReply.decode([0, 1, 3])
        }
        #expect(throws: WireError.unknown(what: "control request", value: 5)) {
            try ControlRequest.decode([1, 1, 5])
        }
        #expect(throws: WireError.unknown(what: "control reply", value: 6)) {
            try ControlReply.decode([1, 1, 6])
        }
        #expect(throws: WireError.unknown(what: "outcome", value: 4)) {
            try ControlReply.decode([1, 1, 1, 1, 4])
        }
        #expect(throws: WireError.unknown(what: "refusal", value: 16)) {
            try ControlReply.decode([1, 1, 5, 1, 16])
        }
        let tooMany = UInt64(ClusterEntry.commandsMax) + 1
        #expect(throws: WireError.tooLong(what: "commands", count: tooMany, limit: tooMany - 1)) {
            try ControlRequest.decode([1, 1, 1, 0x81, 0x80, 0x08])
        }
        #expect(throws: WireError.tooLong(what: "outcomes", count: tooMany, limit: tooMany - 1)) {
            try ControlReply.decode([1, 1, 1, 0x81, 0x80, 0x08])
        }
        #expect(throws: WireError.tooLong(what: "map updates", count: 65_537, limit: 65_536)) {
            try ControlReply.decode([1, 1, 2, 0x81, 0x80, 0x04])
        }
    }
}
