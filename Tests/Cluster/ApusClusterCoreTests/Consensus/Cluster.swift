import ApusBase

@testable import ApusClusterCore

/// A simulated node. A crash discards its in-memory Raft replica but keeps its disk.
///
/// This is a class because copying the replica's many arrays would dominate the run time.
final class Node {
    var member: Raft.Member
    /// The number of times that the node has started. Wiping its disk does not reset the count.
    var incarnation = 0
    var disk: Raft.PersistentState
    /// Writes that are not yet durable. Only a prefix of them can survive a crash.
    var pendingWrites: [Raft.Write] = []
    /// The running replica, or nil while the node is down.
    var raft: Raft?
    var machine = Machine(index: 0)
    /// Whether the node is suspended. It processes no events but keeps its in-memory state.
    var isPaused = false
    /// Whether writes remain pending until the test completes them.
    var holdsWrites = false

    init(member: Raft.Member, disk: Raft.PersistentState) {
        self.member = member
        self.disk = disk
    }
}

/// A simulated Raft group: replicas, disks, a network and an invariant checker.
struct Cluster {
    struct Link: Hashable {
        var from: Int
        var to: Int
    }

    var nodes: [Node] = []
    var network: [Raft.Message] = []
    var cutLinks: Set<Link> = []
    var checker = Checker()
    var settings = Cluster.smallSettings
    var mutations: Mutations = []
    var seed: UInt64
    /// The event trace, or nil if tracing is disabled.
    var trace: [String]?
    var nextToken: UInt64 = 1
    private var tokenNames: [UInt64: String] = [:]

    /// Very small limits that exercise every batching and chunking path.
    static var smallSettings: Raft.Settings {
        var settings = Raft.Settings()
        settings.appendBytesMax = 60
        settings.appendsInFlightMax = 3
        settings.snapshotChunkBytes = 16
        settings.retainedEntries = 2
        settings.uncommittedBytesMax = 1000
        settings.commandBytesMax = 100
        return settings
    }

    /// Creates and starts the initial voters, numbered from 1. `blank` is the number of additional nodes,
    /// which start with empty disks.
    init(voters: Int, blank: Int = 0, seed: UInt64 = 1, mutations: Mutations = [], traced: Bool = false) {
        self.seed = seed
        self.mutations = mutations
        trace = traced ? [] : nil
        let members = (1...voters).map { Raft.Member(number: $0, generation: 0) }
        let configuration = Raft.Configuration(voters: members) ?? .empty
        let founding = Raft.PersistentState(founding: configuration, state: Machine.initial.encoded())
        for number in 1...voters + blank {
            nodes.append(
                Node(
                    member: Raft.Member(number: number, generation: 0),
                    disk: number <= voters ? founding : Raft.PersistentState()))
            start(number)
        }
    }

    subscript(number: Int) -> Node { nodes[number - 1] }

    mutating func addTrace(_ line: @autoclosure () -> String) { trace?.append(line()) }

    // MARK: Processes and disks

    mutating func start(_ number: Int) {
        self[number].incarnation += 1
        let node = self[number]
        do {
            var raft = try Raft(
                id: node.member, state: node.disk, settings: settings,
                seed: seed &* 1000 &+ UInt64(number * 100 + node.incarnation))
            raft.mutations = mutations
            self[number].raft = raft
            self[number].machine = try Machine(node.disk.snapshot)
        } catch {
            checker.report("restart: \(node.member.name) does not start: \(error)")
        }
    }

    /// Crashes a node after the first `durableWrites` pending writes reach its disk.
    mutating func crash(_ number: Int, durableWrites: Int = 0) {
        for write in self[number].pendingWrites.prefix(durableWrites) { self[number].disk.apply(write) }
        self[number].pendingWrites = []
        self[number].raft = nil
        self[number].isPaused = false
    }

    /// Replaces a node's disk with an empty disk and restarts the node with a new store ID.
    mutating func wipe(_ number: Int) {
        crash(number)
        self[number].member = Raft.Member(
            number: number, generation: self[number].member.generation + 1)
        self[number].disk = Raft.PersistentState()
        start(number)
    }

    mutating func completeWrite(_ number: Int) {
        guard !self[number].pendingWrites.isEmpty else { return }
        let write = self[number].pendingWrites.removeFirst()
        self[number].disk.apply(write)
        handle(.persisted(write.number), at: number)
    }

    // MARK: Events

    mutating func handle(_ event: Raft.Event, at number: Int) {
        guard let role = self[number].raft?.role, let term = self[number].raft?.term,
            let commit = self[number].raft?.commitIndex,
            let output = self[number].raft?.handle(event)
        else { return }
        // Scanning the log after every event would slow down the simulations.
        if self[number].raft?.term != term || self[number].raft?.role != role {
            self[number].raft?.assertInvariants()
        }
        perform(output, at: number, role: role, term: term, commit: commit)
        while !self[number].holdsWrites, !self[number].pendingWrites.isEmpty { completeWrite(number) }
    }

    /// Executes and checks the writes and messages that a replica produced for an event. `role`, `term` and
    /// `commit` are the replica's values before that event.
    private mutating func perform(
        _ output: Raft.Output, at number: Int, role: Raft.Role, term: Raft.Term, commit: Raft.Index
    ) {
        guard let raft = self[number].raft else { return }
        let name = self[number].member.name
        if let fault = output.fault {
            checker.report("fault: \(name): \(fault)")
            addTrace("\(name) stops: \(fault)")
            return crash(number)
        }
        if raft.role != role || raft.term != term { addTrace("\(name) \(raft.roleText)") }
        if let write = output.write {
            checker.checkWrite(write, of: raft)
            self[number].pendingWrites.append(write)
            if write.removeFrom != nil || write.snapshot != nil {
                var state = self[number].disk
                for write in self[number].pendingWrites { state.apply(write) }
                checker.compareMembers(of: raft, with: state)
                checker.compareMembers(in: state.snapshot, at: self[number])
            }
        }
        checker.checkDurability(raft, with: self[number].disk)
        if raft.role == .leader { checker.checkLeader(self[number]) }
        if commit < raft.commitIndex {
            let leaders = nodes.filter { $0.raft?.role == .leader }.compactMap(\.raft)
            checker.checkCommit(raft, from: commit, leaders: leaders)
        }
        for message in output.messages {
            checker.checkOutgoing(message, disk: self[number].disk)
            network.append(message)
        }
        apply(output, at: number)
        for acceptance in output.acceptances {
            let asked = takeName(acceptance.token)
            addTrace("\(name) accepts \(asked) as \(acceptance.position.name)")
        }
        for refused in output.rejections {
            let asked = takeName(refused.token)
            addTrace("\(name) refuses \(asked): \(refused.reason.text)")
        }
    }

    private mutating func apply(_ output: Raft.Output, at number: Int) {
        let name = self[number].member.name
        if let snapshot = output.snapshotToRestore {
            if let machine = try? Machine(snapshot) { self[number].machine = machine }
            checker.checkStateAgreement(self[number].machine, self[number])
            addTrace("\(name) restores \(snapshot.position.name)")
        }
        for entry in output.committedEntries {
            let before = self[number].machine.index
            self[number].machine.apply(entry)
            checker.checkApply(
                entry, giving: self[number].machine, at: self[number], after: before)
            addTrace("\(name) applies \(entry.text)")
        }
    }

    /// Returns a new request token, and records its name if tracing is enabled.
    mutating func makeToken(_ name: String) -> UInt64 {
        defer { nextToken += 1 }
        if trace != nil { tokenNames[nextToken] = name }
        return nextToken
    }

    private mutating func takeName(_ token: UInt64) -> String {
        tokenNames.removeValue(forKey: token) ?? "\(token)"
    }

    mutating func propose(_ commands: [String], at number: Int) {
        let proposals = commands.map { Raft.Proposal(token: makeToken($0), command: Array($0.utf8)) }
        handle(.propose(proposals), at: number)
    }

    mutating func compact(_ number: Int) {
        let machine = self[number].machine
        handle(.compact(through: machine.index, state: machine.encoded()), at: number)
    }

    // MARK: Network

    func isCut(_ message: Raft.Message) -> Bool {
        cutLinks.contains(Link(from: message.from.number, to: message.to.number))
    }

    /// Delivers a message unless the link is cut, even if the receiver's store ID has changed.
    mutating func deliver(_ message: Raft.Message) {
        guard !isCut(message), self[message.to.number].raft != nil else { return }
        handle(.message(message), at: message.to.number)
    }

    var leader: Int? {
        nodes.filter { $0.raft?.role == .leader }.max { ($0.raft?.term ?? 0) < ($1.raft?.term ?? 0) }?
            .member.number
    }
}
