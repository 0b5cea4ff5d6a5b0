import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// An operator command that was proposed to the control plane and has no outcome yet.
struct OperatorRequest {
    enum Kind {
        case initialize
        /// Admits the given machine to the cluster.
        case admit(Int)
    }

    var kind: Kind
    var command: Command
}

/// Cluster bootstrap, for scripts that start with empty machines and may create two clusters.
///
/// A cluster is identified by the machine that bootstrapped it. That machine is node 1, and the following
/// machines get consecutive node IDs.
extension Simulation {
    func cluster(of founder: Int) -> ClusterID { ClusterID(high: UInt64(founder + 1), low: settings.seed) }

    func ring(of founder: Int) throws(Violation) -> HashRing {
        guard
            let ring = HashRing(
                partitionCount: settings.partitionCount, seed: (settings.seed, UInt64(founder + 1)))
        else { throw Violation("\(settings.partitionCount) partitions are not a power of two") }
        return ring
    }

    func node(_ machine: Int, of founder: Int) -> NodeID {
        Self.node((machine + machines.count - founder) % machines.count)
    }

    /// Returns a machine's node ID in the cluster of `other`. Clients and unjoined machines use the first
    /// cluster.
    func node(_ machine: Int, seenBy other: Int) -> NodeID { node(machine, of: bootstrapper(other)) }

    func machine(_ node: NodeID, seenBy index: Int) -> Int {
        (Self.machine(node) + bootstrapper(index)) % machines.count
    }

    func peer(_ machine: Int, seenBy other: Int) -> ControlPeer {
        ControlPeer(rawValue: node(machine, seenBy: other).rawValue)
    }

    func machine(_ peer: ControlPeer, seenBy index: Int) -> Int {
        machine(NodeID(rawValue: peer.rawValue), seenBy: index)
    }

    /// Returns the control addresses of all machines. In bootstrap scenarios the order is reversed, so that a
    /// node contacts the other cluster's machines first.
    func peers(of founder: Int) -> [ControlPeer] {
        let all = machines.indices.map { ControlPeer(rawValue: node($0, of: founder).rawValue) }.sorted()
        return settings.isBootstrapped ? all : all.reversed()
    }

    private func bootstrapper(_ index: Int) -> Int {
        index < machines.count ? machines[index].disk.bootstrapper ?? 0 : 0
    }

    // MARK: Operator commands

    func initialization(at founder: Int) throws(Violation) -> Command {
        let constants = ClusterConstants(
            cluster: cluster(of: founder), ring: try ring(of: founder), formats: formats)
        var wanted = ClusterSettings()
        wanted.replicationFactor = settings.replicaCount
        wanted.inSyncMin = min(settings.inSyncMin, settings.replicaCount)
        wanted.voterTarget = settings.voterCount
        return .initialize(constants, wanted, store: machines[founder].disk.store, profile(founder))
    }

    /// Bootstraps a cluster if the machine's disk is empty. A machine that is already a member proposes the
    /// command to its control plane instead.
    func initialize(_ index: Int) throws {
        let order = OperatorRequest(kind: .initialize, command: try initialization(at: index))
        let machine = machines[index]
        guard machine.disk.bootstrapper == nil else { return submitOperatorRequest(order, index) }
        var state = ClusterState()
        let count: Int = settings.bootstrapNodeCount
        let commands: [Command] =
            [order.command] + (count > 1 ? [.awaitNodes(count: count, hasData: false)] : [])
        let applied = state.apply(ClusterEntry(time: time, commands: commands), at: 1)
        guard case .registered(let instance) = applied.outcomes.first,
            let voters = Raft.Configuration(voters: [instance.replica]),
            instance.node == node(index, of: index)
        else { throw Violation("m\(index) cannot found a cluster: \(applied.outcomes)") }
        (machine.disk.bootstrapper, machine.disk.node) = (index, instance.node)
        machine.disk.raft = Raft.PersistentState(founding: voters, state: state.encoded())
        members[index] = [machine.disk.store]
        if index != 0 { otherCheckers[index] = Checker() }
        withChecker(index) { $0.decidedMap = state.map }
        // Distribute the clients evenly over the clusters.
        let founders = members.keys.sorted()
        for client in clients.indices { clients[client].bootstrapper = founders[client % founders.count] }
        try start(index)
    }

    func join(_ index: Int, at member: Int) throws {
        guard machines[index].disk.bootstrapper == nil, let founder = machines[member].disk.bootstrapper
        else {
            throw Violation("m\(index) cannot join at m\(member): it must be empty, and the other a member")
        }
        let registration = Registration(
            cluster: cluster(of: founder), node: nil, store: machines[index].disk.store,
            lastIncarnation: Incarnation(rawValue: 0), profile: profile(index), formats: formats)
        members[founder, default: []].insert(machines[index].disk.store)
        submitOperatorRequest(OperatorRequest(kind: .admit(index), command: .register(registration)), member)
    }

    private func submitOperatorRequest(_ order: OperatorRequest, _ index: Int) {
        guard let process = machines[index].process, process.instance != nil else {
            return retryLater(order, index)
        }
        let token = process.nextToken
        process.nextToken += 1
        process.operatorRequests[token] = order
        performEffects(process.client.handle(.propose(token: token, [order.command])), at: index)
    }

    func retryLater(_ order: OperatorRequest, _ index: Int) {
        let kind: ScriptedEvent.Kind =
            switch order.kind {
            case .initialize: .initialize([index])
            case .admit(let joiner): .join(joiner, at: index)
            }
        events.schedule(.scripted(kind), at: now + 200_000)
    }

    func handleOutcomes(_ order: OperatorRequest, _ outcomes: [Outcome], _ index: Int) {
        switch (order.kind, outcomes.first) {
        case (.initialize, .refused(let refusal)): addTrace("m\(index) does not found a cluster: \(refusal)")
        case (.initialize, let outcome):
            checker.fail("D29: m\(index), which is a member, founds a cluster: \(outcome as Any)")
        case (.admit(let joiner), .registered(let instance)):
            startAdmittedNode(joiner, instance, into: bootstrapper(index))
        case (.admit(let joiner), let outcome):
            checker.fail("m\(index) does not let m\(joiner) in: \(outcome as Any)")
        }
    }

    /// Records an admitted node's identity and starts the node. It has no vote or Raft log until the
    /// controller needs another voter.
    private func startAdmittedNode(_ joiner: Int, _ instance: NodeIncarnation, into founder: Int) {
        guard instance.node == node(joiner, of: founder) else {
            return checker.fail("machines must join in the order of their numbers: m\(joiner) is \(instance)")
        }
        addTrace("m\(joiner) is let into the cluster of m\(founder) as \(instance)")
        (machines[joiner].disk.bootstrapper, machines[joiner].disk.node) = (founder, instance.node)
        events.schedule(.start(machine: joiner), at: now + 1)
    }

    /// Erases a machine. Clients whose cluster no longer exists switch to the first cluster.
    func eraseMachine(_ index: Int) {
        stop(index, "it must start over")
        machines[index].disk = emptyDisk()
        for client in clients.indices where !hasCluster(client) {
            clients[client].bootstrapper = 0
            (clients[client].call, clients[client].increments) = (nil, [:])
            events.schedule(.clientTurn(client), at: now + 100_000)
        }
    }

    // MARK: Clients and checkers of each cluster

    /// Returns whether the client's cluster exists on any machine.
    func hasCluster(_ client: Int) -> Bool {
        machines.contains { $0.disk.bootstrapper == clients[client].bootstrapper }
    }

    func anyMachine(of founder: Int) -> SimulatedMachine {
        let those = settings.isBootstrapped ? machines : machines.filter { $0.disk.bootstrapper == founder }
        return those[Int(draw(0...UInt64(those.count - 1)))]
    }

    func withChecker<Value>(_ founder: Int, _ body: (inout Checker) -> Value) -> Value {
        founder == 0 ? body(&checker) : body(&otherCheckers[founder, default: Checker()])
    }

    func withChecker<Value>(at index: Int, _ body: (inout Checker) -> Value) -> Value {
        withChecker(bootstrapper(index), body)
    }

    var failure: String? {
        if otherCheckers.isEmpty { return checker.failure }
        return checker.failure ?? otherCheckers.values.lazy.compactMap(\.failure).first
    }

    /// D29: a process never uses a map, member or replica of another cluster.
    func inspectCluster(_ index: Int, _ process: SimulatedProcess) {
        let founder = bootstrapper(index)
        let members = members[founder] ?? []
        for map in [process.server.state.map, process.client.map] {
            guard let map else { continue }
            if map.constants.cluster != cluster(of: founder) {
                return checker.fail("D29: m\(index) goes by the map of another cluster")
            }
            for node in map.nodes where !members.contains(node.store) {
                return checker.fail("D29: m\(index) takes \(node.instance) for a member, never admitted")
            }
        }
        let group = process.server.raft.configuration
        for replica in group.voters + group.learners where !members.contains(replica.store) {
            return checker.fail("D29: m\(index) counts the votes of \(replica), never admitted")
        }
        for replica in process.replication?.replicas.all ?? [] {
            for peer in replica.owner?.peers ?? [] where !members.contains(peer.replica.store) {
                return checker.fail("D29: m\(index) counts what \(peer.replica) has, never admitted")
            }
        }
    }

    // MARK: Handshakes

    /// Returns whether two processes accept each other. Runs the real handshake for their first packet.
    func handshakeSucceeds(_ from: Int, _ to: Int) -> Bool {
        guard from < machines.count, to < machines.count, from != to,
            let one = machines[from].process, let other = machines[to].process
        else { return true }
        if let known = other.handshakeResults[one.number] { return known }
        let refusal = performHandshake(from, one, to, other)
        if let refusal { addTrace("m\(from) and m\(to) do not talk to each other: \(refusal.message)") }
        (other.handshakeResults[one.number], one.handshakeResults[other.number]) = (
            refusal == nil, refusal == nil
        )
        return refusal == nil
    }

    private func performHandshake(
        _ from: Int, _ one: SimulatedProcess, _ to: Int, _ other: SimulatedProcess
    ) -> HandshakeRejection? {
        guard let mine = identity(from, one), let theirs = identity(to, other) else { return nil }
        // Dial without an expected identity, as a node does when it contacts a seed.
        var dialler = Handshake(mine, as: .dialler(.control, expected: nil), certificate: nil)
        var acceptor = Handshake(theirs, as: .acceptor, certificate: nil)
        let compares = !(settings.disabledRule?.mixesClusters ?? false)
        (dialler.comparesClusters, acceptor.comparesClusters) = (compares, compares)
        (dialler.comparesConstants, acceptor.comparesConstants) = (compares, compares)
        var frames = dialler.initialFrames
        var isForAcceptor = true
        while !frames.isEmpty {
            var answers: [Frame] = []
            for frame in frames {
                let outcome =
                    isForAcceptor
                    ? acceptor.receive(frame, directory: directory(other), isDuplicate: { _ in false })
                    : dialler.receive(frame, directory: directory(one), isDuplicate: { _ in false })
                switch outcome {
                case .send(let more), .established(let more, _): answers += more
                case .refuse(let refusal), .refused(let refusal): return refusal
                }
            }
            (frames, isForAcceptor) = (answers, !isForAcceptor)
        }
        return nil
    }

    private func identity(_ index: Int, _ process: SimulatedProcess) -> NodeIdentity? {
        let disk = machines[index].disk
        guard let founder = disk.bootstrapper, let ring = try? ring(of: founder) else { return nil }
        return NodeIdentity(
            cluster: cluster(of: founder), node: node(index, of: founder), incarnation: disk.incarnation,
            store: disk.store, constants: MapConstants(ring), process: UInt64(process.number))
    }

    /// Returns the store and incarnation that the handshake expects of each peer. The directory is empty
    /// unless a script bootstraps the cluster. Other simulations rely on `isRejectedAsStale` to detect
    /// rolled-back disks.
    private func directory(_ process: SimulatedProcess) -> PeerDirectory {
        var directory = PeerDirectory()
        guard !settings.isBootstrapped else { return directory }
        for node in process.client.map?.nodes ?? [] {
            directory.update(
                node.id,
                PeerDirectory.Record(
                    store: node.store, incarnation: node.disk.persistedIncarnation, issued: node.incarnation))
        }
        return directory
    }
}
