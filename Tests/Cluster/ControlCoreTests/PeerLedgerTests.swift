import ApusBase
import ApusClusterCore
import ApusProtocol
import Testing

struct PeerLedgerTests {
    private let node = NodeID(rawValue: 2)
    private var ledger = PeerCallTable<Int>(seed: 1, outgoingMax: 1, incomingMax: 1, connectionsMax: 2)

    /// Whether the table has capacity for an outgoing call, an outgoing connection, an incoming call and an
    /// incoming connection, in that order.
    private var room: [Bool] {
        [false, true].map { ledger.maySend(to: node, isConnection: $0) }
            + [false, true].map { ledger.mayServe(node, isConnection: $0) }
    }

    private mutating func add(_ id: UInt64, isConnection: Bool) {
        ledger.addOutgoing(id, to: node, for: 0, isConnection: isConnection)
        ledger.serve(id, for: node, as: RequestToken(rawValue: id), isConnection: isConnection)
    }

    @Test("Idle connections leave room for calls")
    mutating func idleConnectionsLeaveRoomForCalls() {
        add(1, isConnection: true)
        add(2, isConnection: true)
        #expect(room == [true, false, true, false])
        add(3, isConnection: false)
        #expect(room == [false, false, false, false])
        _ = (ledger.abandon(1), ledger.endServing(1, for: node))
        #expect(room == [false, true, false, true])
        add(4, isConnection: true)
        let loss = ledger.dropPeer(node)
        #expect(loss.outgoing.count == 3 && loss.incoming.count == 3 && room == [true, true, true, true])
    }
}
