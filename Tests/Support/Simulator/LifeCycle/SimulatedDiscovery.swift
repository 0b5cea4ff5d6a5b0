import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// The discovery state of a process in a life-cycle plan.
struct DiscoveryState {
    var knowledge: ClusterKnowledge
    /// Whether the process ignores its saved map and its control log, saves the peers of every map that it
    /// follows, and neither uses found addresses nor searches for voters. Release 0.8 behaves like this.
    let usesReleasedRule: Bool
    var targets: [NodeID: [MeshAddress]] = [:]
    /// The machines to which the process is connected.
    var links: Set<Int> = []
    /// The knowledge that reaches the disk at the next tick.
    var unsavedRecord: ClusterKnowledge.Record?
}

/// Drives each process's `ClusterKnowledge` as `ControlDriver` does. Two processes exchange packets only
/// after one has dialed the other at an address that it knows. Other plans connect all machines.
struct SimulatedDiscovery {
    let simulation: Simulation

    static func address(_ number: Int) -> MeshAddress { MeshAddress(host: "m\(number)", port: 1) }

    func didStart(_ machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard simulation.settings.lifeCycle != nil else { return }
        let isReleased: Bool = simulation.settings.disabledRule?.forgetsPeers == true
        let stored = StoredKnowledge(
            peers: machine.disk.peers, savedMap: isReleased ? nil : savedMap(of: machine),
            log: isReleased ? nil : machine.disk.raft)
        let knowledge = ClusterKnowledge(
            of: Simulation.node(machine.index), at: Self.address(machine.address), stored: stored)
        process.discovery = DiscoveryState(knowledge: knowledge, usesReleasedRule: isReleased)
        update(machine, process)
    }

    func followMap(_ machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard process.discovery != nil, let map = process.client.map else { return }
        let isRegistered: Bool = process.client.instance != nil
        if let record = process.discovery?.knowledge.follow(map, isRegistered: isRegistered) {
            process.discovery?.unsavedRecord = record
        }
        update(machine, process)
    }

    func tick(_ machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard let state = process.discovery else { return }
        if let record = process.discovery?.unsavedRecord.take() {
            save(record, on: machine, usingReleasedRule: state.usesReleasedRule)
        }
        for (node, addresses) in state.targets.sorted(by: { $0.key < $1.key }) {
            for address in addresses where !isConnected(machine.index, Simulation.machine(node)) {
                dial(node, at: address, from: machine, process)
            }
        }
    }

    /// Returns whether packets can pass between two machines or clients.
    func isConnected(_ one: Int, _ other: Int) -> Bool {
        guard simulation.settings.lifeCycle != nil, one != other, max(one, other) < simulation.machines.count
        else { return true }
        return simulation.machines[one].process?.discovery?.links.contains(other) == true
    }

    func disconnect(_ process: SimulatedProcess, from other: Int) {
        process.discovery?.links.remove(other)
        process.client.connectedPeers.remove(ControlPeer(rawValue: Simulation.node(other).rawValue))
    }

    private func savedMap(of machine: SimulatedMachine) -> SavedMap? {
        machine.disk.savedMap.flatMap { SavedMap(decoding: $0) }
    }

    private func update(_ machine: SimulatedMachine, _ process: SimulatedProcess) {
        guard var state = process.discovery else { return }
        process.client.setVoters(state.knowledge.voters(group: process.server.raft.configuration))
        for change in state.knowledge.takeDialChanges() {
            switch change {
            case .connect(let node, let addresses): state.targets[node] = addresses
            case .disconnect(let node): state.targets[node] = nil
            }
        }
        process.discovery = state
        if !state.usesReleasedRule, let reported = state.knowledge.reportedMap?.version,
            reported < machine.newestSavedVersion
        {
            simulation.checker.fail(
                "D320: m\(machine.index) reports map \(reported) after saving \(machine.newestSavedVersion)")
        }
    }

    private func save(
        _ record: ClusterKnowledge.Record, on machine: SimulatedMachine, usingReleasedRule: Bool
    ) {
        guard usingReleasedRule else {
            machine.disk.savedMap = SavedMap.encode(record.map)
            machine.disk.peers = record.peers ?? machine.disk.peers
            machine.newestSavedVersion = record.map.version
            return
        }
        machine.disk.peers = record.map.peers
        if !record.map.voters.includes(Simulation.node(machine.index)) {
            machine.disk.savedMap = SavedMap.encode(record.map)
        }
    }

    private func dial(
        _ node: NodeID, at address: MeshAddress, from machine: SimulatedMachine, _ process: SimulatedProcess
    ) {
        guard let other = simulation.machines.first(where: { Self.address($0.address) == address }),
            other !== machine, let listener = other.process,
            !simulation.network.isCut(machine.index, other.index),
            !simulation.network.isCut(other.index, machine.index)
        else { return }
        let reached: NodeID = Simulation.node(other.index)
        if reached == node {
            connect(process, to: other.index)
            connect(listener, to: machine.index)
            simulation.gossip(.linkChanged(reached), machine.index, process)
            simulation.gossip(.linkChanged(Simulation.node(machine.index)), other.index, listener)
        } else if process.discovery?.usesReleasedRule == false {
            process.discovery?.knowledge.recordFound(Peer(node: reached, address: address))
            update(machine, process)
        }
    }

    private func connect(_ process: SimulatedProcess, to other: Int) {
        let node: NodeID = Simulation.node(other)
        process.discovery?.links.insert(other)
        if process.discovery?.usesReleasedRule == false {
            process.client.connectedPeers.insert(ControlPeer(rawValue: node.rawValue))
        }
        process.replication?.handleAll(.linkChanged(node), now: simulation.now)
    }
}
