import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("A handshake that arrives after a newer incarnation is known") struct LateHandshakeTests {
    private static let next: Incarnation = .init(rawValue: 9)

    /// Returns a mesh in which the hello of index 1 is in transit, and index 0 knows a later incarnation.
    private static func mesh(dialler: Int) -> VirtualMesh {
        var mesh: VirtualMesh = .init(count: 2)
        mesh.connect(dialler, to: 1 - dialler)
        mesh.performDial()
        if dialler == 0 { mesh.deliver(1, side: 1) }
        let record: PeerDirectory.Record = .init(store: mesh.cores[1].identity.store, incarnation: next)
        mesh.handle(.learn(mesh.id(1), record), at: 0)
        return mesh
    }

    private static func reasons(_ mesh: VirtualMesh, at node: Int) -> [LinkCloseReason] {
        mesh.events[node].compactMap { event in
            switch event {
            case .rejected(_, let reason), .dialFailed(_, _, _, let reason, _), .disconnected(_, let reason):
                reason
            default: nil
            }
        }
    }

    private static func rejection(_ mesh: VirtualMesh) -> HandshakeRejection {
        .oldIncarnation(mesh.id(1), known: next, peer: mesh.cores[1].identity.incarnation)
    }

    @Test("A process that has registered since its hello reconnects without a warning", arguments: [0, 1])
    func registeredProcessReconnects(dialler: Int) {
        var mesh: VirtualMesh = Self.mesh(dialler: dialler)
        mesh.handle(.become(Self.next), at: 1)
        mesh.run()
        mesh.advance(by: .seconds(60))
        #expect(Self.reasons(mesh, at: 0) == [.refusedByPeer(.nextIncarnation)])
        #expect(Self.reasons(mesh, at: 1) == [.requested])
        #expect(mesh.wire(0, 1) != nil)
    }

    @Test("A replaced process is rejected, and both sides report it", arguments: [0, 1])
    func replacedProcessIsRejected(dialler: Int) {
        var mesh: VirtualMesh = Self.mesh(dialler: dialler)
        mesh.run()
        #expect(Self.reasons(mesh, at: 0) == [.refused(Self.rejection(mesh))])
        #expect(Self.reasons(mesh, at: 1) == [.refusedByPeer(Self.rejection(mesh))])
        #expect(mesh.cores[0].linkCount == 0)
    }

    @Test("A replaced process that never closes the link is reported at the handshake deadline")
    func silentReplacedProcessIsReported() {
        var mesh: VirtualMesh = Self.mesh(dialler: 1)
        mesh.deliver(1, side: 1)
        mesh.wires[1]?.isSilent = true
        mesh.unreachableNodes = [0]
        mesh.advance(by: .seconds(60))
        #expect(Self.reasons(mesh, at: 0) == [.refused(Self.rejection(mesh))])
        #expect(mesh.cores[0].linkCount == 0)
    }
}
