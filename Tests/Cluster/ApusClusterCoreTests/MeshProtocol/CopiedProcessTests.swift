import ApusBase
import Testing

@testable import ApusClusterCore

/// D30: while a node's process is responsive, a second process that uses a copy of the node's data directory
/// is rejected.
@Suite("Two processes with one node's identity") struct CopiedProcessTests {
    /// Returns a mesh of three processes. Index 0 (node 1) is connected to index 1 (node 2). Index 2 is an
    /// unconnected duplicate of node 1.
    private static func mesh(incarnation: UInt32 = 5) -> VirtualMesh {
        var (first, second) = (HandshakeTests.identity(1), HandshakeTests.identity(1))
        (first.process, second.process) = (11, 12)
        second.incarnation = Incarnation(rawValue: incarnation)
        var mesh = VirtualMesh([first, HandshakeTests.identity(2), second])
        mesh.connect(0, to: 1)
        mesh.run()
        return mesh
    }

    private static func rejections(_ mesh: VirtualMesh) -> [HandshakeRejection] {
        mesh.events[2].compactMap { event in
            if case .dialFailed(_, _, _, .refusedByPeer(let refusal), _) = event { refusal } else { nil }
        }
    }

    private static func isConnected(_ mesh: VirtualMesh, _ node: Int) -> Bool { mesh.wire(node, 1) != nil }

    @Test(
        "A responsive first process stays connected, and the second is rejected with instructions",
        arguments: [UInt32(5), 6], MeshLane.allCases)
    func responsiveProcessIsNotReplaced(incarnation: UInt32, lane: MeshLane) throws {
        var mesh = Self.mesh(incarnation: incarnation)
        mesh.connect(2, to: 1, lanes: [lane])
        mesh.run()
        #expect(Self.rejections(mesh).map(\.code) == [.identityInUse])
        #expect(Self.rejections(mesh)[0].needsOperator == false)
        mesh.advance(by: .seconds(60))
        let last = try #require(Self.rejections(mesh).dropFirst().first)
        #expect(last.code == .runsElsewhere && last.needsOperator)
        #expect(last.message.contains("start the peer with an empty directory"))
        #expect(!Self.isConnected(mesh, 2) && Self.isConnected(mesh, 0))
        #expect(mesh.wire(2, 1, lane) == nil)
        // The first process can still send, and can reconnect after losing its connection.
        _ = mesh.send([7], from: 0, to: 1)
        mesh.run()
        #expect(mesh.payloads(at: 1) == [[7]])
        if let wire = mesh.wire(0, 1) { mesh.cut(wire) }
        mesh.handle(.disconnect(mesh.id(1)), at: 2)
        mesh.advance(by: .seconds(30))
        #expect(Self.isConnected(mesh, 0))
    }

    @Test("The second process is also rejected when its peer opens the connection")
    func dialedSecondProcessIsRejected() {
        var mesh = Self.mesh()
        mesh.handle(.introduce(VirtualMesh.address(2)), at: 1)
        mesh.run()
        #expect(mesh.cores[1].linkCount == 1 && Self.isConnected(mesh, 0))
        let rejected = mesh.events[2].compactMap { event in
            if case .rejected(_, .refusedByPeer(let refusal)) = event { refusal.code } else { nil }
        }
        #expect(rejected == [.identityInUse])
    }

    @Test("If the first process does not respond, the second is admitted after the deadline")
    func secondProcessReplacesSilentProcess() {
        var mesh = Self.mesh()
        // Simulate a power loss, which does not close the connection.
        if let wire = mesh.wire(0, 1) { mesh.wires[wire]?.isSilent = true }
        mesh.handle(.disconnect(mesh.id(1)), at: 0)
        mesh.connect(2, to: 1)
        mesh.advance(by: .seconds(2))
        let wasEarly = Self.isConnected(mesh, 2)
        #expect(!wasEarly)
        mesh.advance(by: .seconds(20))
        let isConnected = Self.isConnected(mesh, 2)
        #expect(isConnected)
        #expect(Set(Self.rejections(mesh).map(\.code)) == [.identityInUse])
    }

    @Test("A successor is admitted immediately after a disconnect, or if it sends no process ID")
    func successorIsAdmittedAfterDisconnect() {
        var mesh = Self.mesh()
        if let wire = mesh.wire(0, 1) { mesh.cut(wire) }
        mesh.handle(.disconnect(mesh.id(1)), at: 0)
        mesh.connect(2, to: 1)
        mesh.run()
        #expect(Self.isConnected(mesh, 2) && Self.rejections(mesh).isEmpty)

        let second = HandshakeTests.identity(1)
        var older = VirtualMesh([HandshakeTests.identity(1), HandshakeTests.identity(2), second])
        older.connect(0, to: 1)
        older.run()
        older.connect(2, to: 1)
        older.run()
        #expect(Self.isConnected(older, 2))
    }
}
