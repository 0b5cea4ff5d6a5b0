import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Owners that an operator has chosen")
struct OwnerHoldTests {
    /// Runs the controller, and applies only its changes of targets.
    private func run(_ controller: inout Controller, on fleet: inout Fleet, ticks: Int) {
        for _ in 0..<ticks {
            let group = Controller.Group(voters: fleet.map.voters.voters, learners: [])
            for case .propose(let commands) in controller.tick(fleet.map, group: group, isLeader: true) {
                fleet.run(commands.filter { if case .setTargets = $0 { true } else { false } })
            }
        }
    }

    @Test(
        "Rebalancing keeps a chosen owner until the hold ends or the node becomes slow",
        arguments: [false, true])
    func chosenOwnerIsKept(becomesSlow: Bool) throws {
        var fleet = Fleet(nodes: 3, partitions: 8, replicationFactor: 3)
        fleet.run([.raiseFormatVersion(.current, members: fleet.map.nodes.map(\.replica))])
        var settings = Controller.Settings()
        settings.holdTicks = 300
        var controller = Controller(me: fleet.map.nodes[0].replica, settings: settings)
        run(&controller, on: &fleet, ticks: 20)
        let chosen: NodeState = fleet.map.nodes[1]
        let moved: [PartitionID] = (0..<8).map { PartitionID($0) }.filter {
            fleet.map[$0]?.owner?.node != chosen.id
        }
        for id in moved {
            fleet.run([try #require(fleet.map.promotion(of: id, to: chosen.instance))])
            let nodes: [NodeID] = [chosen.id] + fleet.map.nodes.map(\.id).filter { $0 != chosen.id }
            fleet.run([.setTargets([TargetAssignment(partition: id, nodes: nodes)], fleet.map.version)])
        }
        run(&controller, on: &fleet, ticks: 100)
        #expect(moved.allSatisfy { fleet.map[$0]?.targets.first == chosen.id })

        if becomesSlow { fleet.run([.markSlow(chosen.id, true)]) }
        run(&controller, on: &fleet, ticks: becomesSlow ? 50 : 300)
        #expect(moved.contains { fleet.map[$0]?.targets.first != chosen.id })
    }
}
