import ApusBase
import ApusClusterCore

/// A seeded run of a Raft group under random faults, followed by a fault-free recovery phase.
///
/// Messages are lost, duplicated and reordered, links are cut in one or both directions, and nodes pause.
/// Crashes lose writes that are not durable. Disks are wiped, but always for fewer than half of any
/// configuration's voters, because Raft cannot survive more.
struct Simulation {
    struct Result {
        var violations: [String]
        var trace: [String]
        var tally: Tally
    }

    /// Event counts, used to check that the runs exercised the protocol.
    struct Tally: CustomStringConvertible {
        var elections = 0, appliedEntries = 0, crashes = 0, wipes = 0, changes = 0, restores = 0

        mutating func add(_ other: Tally) {
            elections += other.elections
            appliedEntries += other.appliedEntries
            crashes += other.crashes
            wipes += other.wipes
            changes += other.changes
            restores += other.restores
        }

        var description: String {
            "\(elections) elections, \(appliedEntries) entries applied, \(crashes) crashes, "
                + "\(wipes) wipes, \(changes) changes of members, \(restores) snapshots installed"
        }
    }

    private enum Action: CaseIterable {
        case tick, skewClock, deliver, write, propose, crash, start, cut, heal, wipe, change, transfer,
            compact
        case pause
    }

    private static let leaderFaults: [Action] = [.crash, .cut, .pause]
    static let stepCount = 1500
    private var random: SplitMix64
    private var cluster: Cluster
    private var tally = Tally()
    /// The actions to sample from, each repeated according to its weight in this run.
    private var weightedActions: [Action] = []
    private let nodeCount: Int
    private var lossPercent: Int
    private var repeatPercent: Int

    static func run(seed: UInt64, mutations: Mutations = [], traced: Bool = false) -> Result {
        var simulation = Simulation(seed: seed, mutations: mutations, traced: traced)
        for _ in 0..<stepCount {
            simulation.step()
            if !simulation.cluster.checker.violations.isEmpty { return simulation.result }
        }
        simulation.recover()
        return simulation.result
    }

    private var result: Result {
        Result(violations: cluster.checker.violations, trace: cluster.trace ?? [], tally: tally)
    }

    private init(seed: UInt64, mutations: Mutations, traced: Bool) {
        random = SplitMix64(seed: seed)
        let voters = [1, 3, 3, 3, 5].randomElement(using: &random) ?? 3
        nodeCount = voters + Int.random(in: 0...2, using: &random)
        cluster = Cluster(
            voters: voters, blank: nodeCount - voters, seed: seed, mutations: mutations, traced: traced)
        lossPercent = [0, 2, 10].randomElement(using: &random) ?? 0
        repeatPercent = [0, 5].randomElement(using: &random) ?? 0
        for number in 1...nodeCount { cluster[number].holdsWrites = true }
        // Vary the fault mix between runs, because some faults mask the effects of others.
        func draw(_ weights: [Int]) -> Int { weights.randomElement(using: &random) ?? 0 }
        let weights: [(Action, Int)] = [
            (.tick, draw([50, 200])), (.skewClock, draw([2, 10, 30])), (.deliver, 500), (.write, 300),
            (.propose, 60),
            (.crash, draw([0, 3, 12])), (.start, 12), (.cut, draw([0, 3, 10])), (.heal, 6),
            (.wipe, draw([0, 0, 2])), (.change, draw([0, 15])), (.transfer, draw([0, 4])),
            (.compact, draw([0, 10])), (.pause, draw([0, 6])),
        ]
        for (action, weight) in weights { weightedActions += Array(repeating: action, count: weight) }
    }

    private mutating func step() {
        var number = Int.random(in: 1...nodeCount, using: &random)
        let action = weightedActions.randomElement(using: &random) ?? .tick
        // Bias faults toward leaders, where they have the most effect.
        if Self.leaderFaults.contains(action), Bool.random(using: &random) {
            number = randomLeader() ?? number
        }
        let isAwake = cluster[number].raft != nil && !cluster[number].isPaused
        switch action {
        case .tick: if isAwake { handle(.tick, number) }
        case .skewClock: if isAwake { skewClock(number) }
        case .deliver: deliver()
        case .write: if isAwake { write(number) }
        case .propose:
            if let leader = randomLeader() { cluster.propose(["c\(cluster.nextToken)"], at: leader) }
        case .crash: if cluster[number].raft != nil { crash(number) }
        case .start:
            if cluster[number].raft == nil {
                cluster.addTrace("start \(number)")
                cluster.start(number)
            }
        case .cut: cut(number)
        case .heal:
            cluster.addTrace("heal")
            cluster.cutLinks = []
        case .wipe: if mayWipe(number) { wipe(number) }
        case .change: if let leader = randomLeader() { changeMembership(leader) }
        case .transfer: if let leader = randomLeader() { transferLeadership(leader) }
        case .compact:
            if isAwake {
                cluster.addTrace("compact \(number)")
                cluster.compact(number)
            }
        case .pause:
            cluster[number].isPaused =
                cluster[number].raft != nil && !cluster[number].isPaused
        }
    }

    private mutating func handle(_ event: Raft.Event, _ number: Int) {
        guard let role = cluster[number].raft?.role,
            let commit = cluster[number].raft?.commitIndex,
            let applied = cluster[number].raft?.appliedIndex
        else { return }
        cluster.handle(event, at: number)
        if cluster[number].raft?.role == .leader, role != .leader { tally.elections += 1 }
        if let after = cluster[number].raft?.appliedIndex { tally.appliedEntries += Int(after - applied) }
        if let after = cluster[number].raft?.snapshotIndex, after > commit { tally.restores += 1 }
    }

    /// Returns a random unpaused node in the leader role, which may be a deposed leader.
    private mutating func randomLeader() -> Int? {
        cluster.nodes.filter { $0.raft?.role == .leader && !$0.isPaused }.randomElement(using: &random)?
            .member.number
    }

    private mutating func write(_ number: Int) {
        guard let write = cluster[number].pendingWrites.first else { return }
        cluster[number].disk.apply(write)
        cluster[number].pendingWrites.removeFirst()
        handle(.persisted(write.number), number)
    }

    private mutating func deliver() {
        if cluster.network.count > 100 { cluster.network.removeFirst(50) }
        guard !cluster.network.isEmpty else { return }
        // Deliver mostly in order, like a real connection.
        let isInOrder = Int.random(in: 0..<4, using: &random) > 0
        let place = isInOrder ? 0 : Int.random(in: 0..<cluster.network.count, using: &random)
        let message = cluster.network[place]
        if Int.random(in: 0..<100, using: &random) >= repeatPercent { cluster.network.remove(at: place) }
        if Int.random(in: 0..<100, using: &random) < lossPercent { return }
        guard !cluster[message.to.number].isPaused, !cluster.isCut(message) else { return }
        cluster.addTrace(message.text)
        handle(.message(message), message.to.number)
    }

    /// Advances one node's clock ahead of the others.
    private mutating func skewClock(_ number: Int) {
        cluster.addTrace("lapse \(number)")
        for _ in 0..<Int.random(in: 1...30, using: &random) { handle(.tick, number) }
    }

    // MARK: Faults

    private mutating func crash(_ number: Int) {
        let pending = cluster[number].pendingWrites.count
        let durable = Int.random(in: 0...pending, using: &random)
        cluster.addTrace("crash \(number), \(durable) of \(pending) writes are durable")
        cluster.crash(number, durableWrites: durable)
        tally.crashes += 1
    }

    private mutating func cut(_ number: Int) {
        let isOneWay = Bool.random(using: &random)
        let isInbound = Bool.random(using: &random)
        cluster.addTrace("cut \(number)")
        for peer in 1...nodeCount where peer != number && Int.random(in: 0..<4, using: &random) > 0 {
            if !isOneWay || isInbound { cluster.cutLinks.insert(Cluster.Link(from: peer, to: number)) }
            if !isOneWay || !isInbound { cluster.cutLinks.insert(Cluster.Link(from: number, to: peer)) }
        }
    }

    private mutating func wipe(_ number: Int) {
        cluster.addTrace("wipe \(number)")
        cluster.wipe(number)
        tally.wipes += 1
    }

    /// Returns whether this node's disk can be wiped safely: every configuration that may still be in use
    /// must keep a majority of voters with intact disks.
    private func mayWipe(_ number: Int) -> Bool {
        var configurations = cluster.nodes.compactMap { $0.raft?.configuration }
        for node in cluster.nodes {
            var disk = node.disk
            for write in node.pendingWrites { disk.apply(write) }
            for state in [node.disk, disk] {
                configurations.append(state.snapshot.configuration)
                for entry in state.entries {
                    if case .configuration(let members) = entry.payload { configurations.append(members) }
                }
            }
        }
        return configurations.allSatisfy { configuration in
            let lost = configuration.voters.count {
                $0.number == number || cluster[$0.number].member != $0
            }
            return lost < configuration.quorum && (lost == 0 || lost <= (configuration.voters.count - 1) / 2)
        }
    }

    // MARK: Operators

    private mutating func changeMembership(_ leader: Int) {
        guard let configuration = cluster[leader].raft?.configuration else { return }
        let lost = configuration.members.filter { cluster[$0.number].member != $0 }
        let learner = configuration.learners.filter { !lost.contains($0) }.randomElement(using: &random)
        let nonMembers = cluster.nodes.map(\.member).filter { member in
            !configuration.members.contains { $0.node == member.node }
        }
        let change: Raft.Change
        switch Int.random(in: 0..<4, using: &random) {
        case 0 where lost.first != nil: change = .remove(lost[0])
        case 1 where learner != nil: change = .promote(learner ?? lost[0])
        case 2 where !nonMembers.isEmpty:
            change = .addLearner(nonMembers.randomElement(using: &random) ?? nonMembers[0])
        case 3 where lost.isEmpty && configuration.members.count > 2:
            // Remove an arbitrary member only if no disk is lost, because the removal could leave the intact
            // voters without a majority.
            change = .remove(configuration.members.randomElement(using: &random) ?? configuration.members[0])
        default: return
        }
        let token = cluster.makeToken(change.text)
        cluster.handle(.change(token: token, change), at: leader)
        tally.changes += 1
    }

    private mutating func transferLeadership(_ leader: Int) {
        guard let voters = cluster[leader].raft?.configuration.voters,
            let target = voters.randomElement(using: &random)
        else { return }
        let token = cluster.makeToken("transfer")
        cluster.handle(.transfer(token: token, to: target), at: leader)
    }

    // MARK: Recovery

    /// Ends all faults, and checks that a leader is elected and that its proposals reach every remaining
    /// member.
    private mutating func recover() {
        cluster.addTrace("recover")
        cluster.cutLinks = []
        for number in 1...nodeCount {
            cluster[number].isPaused = false
            if cluster[number].raft == nil { cluster.start(number) }
        }
        for round in 0..<400 {
            for number in 1...nodeCount { handle(.tick, number) }
            if round % 40 == 20, let leader = cluster.leader { cluster.propose(["last"], at: leader) }
            settle()
            if round > 40, hasConverged { return }
            if !cluster.checker.violations.isEmpty { return }
        }
        cluster.checker.report("progress: no agreement in 400 rounds without faults")
    }

    private mutating func settle() {
        for _ in 0..<200 {
            for number in 1...nodeCount {
                while !cluster[number].pendingWrites.isEmpty { write(number) }
            }
            let batch = cluster.network
            if batch.isEmpty { return }
            cluster.network = []
            for message in batch { handle(.message(message), message.to.number) }
        }
    }

    private var hasConverged: Bool {
        guard let number = cluster.leader, let leader = cluster[number].raft,
            leader.appliedIndex == leader.lastPosition.index,
            leader.term(at: leader.appliedIndex) == leader.term
        else { return false }
        return leader.configuration.members.allSatisfy { member in
            let node = cluster[member.number]
            return node.member != member || node.machine == cluster[number].machine
        }
    }
}
