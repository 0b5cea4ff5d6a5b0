import ApusBase
import ApusClusterCore
import ApusProtocol
import Testing

struct PeerCallTableTests {
    private let node = NodeID(rawValue: 2)
    private var callTable = PeerCallTable<Int>(seed: 1, outgoingMax: 1, incomingMax: 1, connectionsMax: 2)

    /// Whether the table has capacity for an outgoing call, an outgoing connection, an incoming call and an
    /// incoming connection, in that order.
    private var capacityFlags: [Bool] {
        [false, true].map { callTable.maySend(to: node, isConnection: $0) }
            + [false, true].map { callTable.mayServe(node, isConnection: $0) }
    }

    private mutating func add(_ id: UInt64, isConnection: Bool) {
        callTable.addOutgoing(id, to: node, for: 0, isConnection: isConnection)
        callTable.serve(id, for: node, as: RequestToken(rawValue: id), isConnection: isConnection)
    }

    @Test("Idle connections leave room for calls")
    mutating func idleConnectionsLeaveRoomForCalls() {
        add(1, isConnection: true)
        add(2, isConnection: true)
        #expect(capacityFlags == [true, false, true, false])
        add(3, isConnection: false)
        #expect(capacityFlags == [false, false, false, false])
        _ = (callTable.abandon(1), callTable.endServing(1, for: node))
        #expect(capacityFlags == [false, true, false, true])
        add(4, isConnection: true)
        let loss = callTable.dropPeer(node)
        #expect(
            loss.outgoing.count == 3 && loss.incoming.count == 3 && capacityFlags == [true, true, true, true])
    }
}
