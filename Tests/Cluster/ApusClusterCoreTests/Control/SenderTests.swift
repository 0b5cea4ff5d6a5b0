import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Authorization of control plane requests")
struct SenderTests {
    @Test("A70: the leader accepts a node's own commands only from that node")
    func nodeCommandsAreAcceptedOnlyFromThatNode() throws {
        var voterGroup = try InMemoryVoterGroup()
        let leader = voterGroup.elect()
        let victim = (leader + 1) % 3
        let other = (leader + 2) % 3
        func ask(_ body: ControlRequest.Body, from index: Int) -> ControlReply.Body? {
            voterGroup.handle(
                .request(ControlRequest(id: 1, body: body), from: InMemoryVoterGroup.peer(index)), at: leader)
            for _ in 0..<5 { voterGroup.tick() }
            return voterGroup.takeReplies().last?.reply.body
        }
        func expectAcceptedOnlyFromSubject(_ command: Command) {
            #expect(ask(.commands([command]), from: other) == .unavailable(nil), "\(command)")
            #expect(ask(.commands([command]), from: victim) != .unavailable(nil), "\(command)")
        }
        expectAcceptedOnlyFromSubject(
            .register(InMemoryVoterGroup.registration(node: victim, store: victim + 1)))
        expectAcceptedOnlyFromSubject(
            .register(InMemoryVoterGroup.registration(node: nil, store: victim + 1, last: 1)))
        let instance = try #require(
            voterGroup.servers[leader].state.map?[InMemoryVoterGroup.node(victim)]?.instance)
        expectAcceptedOnlyFromSubject(.confirm(instance))
        let id = PartitionID(0)
        var entry = try #require(voterGroup.servers[leader].state.map?[id])
        if let first = voterGroup.servers[leader].state.map?[InMemoryVoterGroup.node(0)], victim != 0 {
            _ = ask(.commands([.nodeDown(first.id, first.incarnation, .operator)]), from: other)
        }
        let grants: [Command] = [
            .promote(id, entry.revision, to: instance),
            .forcePromote(id, entry.revision, to: instance, acceptsDataLoss: true),
        ]
        _ = ask(.commands(grants), from: leader)
        entry = try #require(voterGroup.servers[leader].state.map?[id])
        try #require(entry.owner == instance)
        expectAcceptedOnlyFromSubject(.changeInSync(id, entry.epoch, entry.revision, .drop(instance.replica)))
        #expect(ask(.voters(.remove(instance.replica)), from: other) == .unavailable(nil))
        #expect(
            ask(.commands([.nodeDown(instance.node, instance.incarnation, .silent)]), from: other)
                == .unavailable(nil))
        expectAcceptedOnlyFromSubject(.nodeDown(instance.node, instance.incarnation, .reported))
    }
}
