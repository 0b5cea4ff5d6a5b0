import ApusClusterCore

/// Observes every replica and disk, and reports violations of Raft's safety properties (I8).
struct Checker {
    private struct Key: Hashable {
        var number: UInt64
        var member: Raft.Member
    }

    private(set) var violations: [String] = []
    /// The leader of each term, and its incarnation.
    private var leaders: [Raft.Term: (member: Raft.Member, incarnation: Int)] = [:]
    /// The payload of every entry ever written, and the term of the preceding entry.
    private var writtenEntries: [Raft.Position: (previous: Raft.Term, payload: Raft.Entry.Payload)] = [:]
    private var votes: [Key: Raft.Member] = [:]
    /// The term of each entry that any replica has considered committed.
    private(set) var committedTerms: [Raft.Index: Raft.Term] = [:]
    /// The digest of the state after each applied entry, by index.
    private var stateDigests: [Raft.Index: UInt64] = [:]
    /// The configuration established by each applied membership change, by index.
    private var configurations: [Raft.Index: Raft.Configuration] = [:]
    private(set) var lastApplied: Raft.Index = 0

    mutating func clearViolations() { violations = [] }

    mutating func report(_ violation: String) { violations.append(violation) }

    // MARK: Election safety and leader completeness

    mutating func checkLeader(_ node: Node) {
        guard let raft = node.raft else { return }
        if let other = leaders[raft.term] {
            if other.member != node.member || other.incarnation != node.incarnation {
                report("election safety: \(other.member.name) and \(node.member.name) lead term \(raft.term)")
            }
            return
        }
        leaders[raft.term] = (node.member, node.incarnation)
        for (index, term) in committedTerms.sorted(by: { $0.key < $1.key }) {
            requireEntry(raft, index, term)
        }
    }

    private mutating func requireEntry(_ leader: Raft, _ index: Raft.Index, _ term: Raft.Term) {
        guard index > leader.snapshotIndex, leader.term(at: index) != term else { return }
        report(
            "leader completeness: \(leader.id.name), leader of term \(leader.term), lacks \(term)/\(index)")
    }

    // MARK: Log matching

    mutating func checkWrite(_ write: Raft.Write, of raft: Raft) {
        for entry in write.entries {
            guard let previous = raft.term(at: entry.index - 1) else { continue }
            if let known = writtenEntries[entry.position] {
                if known.previous != previous || known.payload != entry.payload {
                    report("log matching: \(raft.id.name) has another entry at \(entry.position.name)")
                }
            } else {
                writtenEntries[entry.position] = (previous, entry.payload)
            }
        }
    }

    // MARK: State-machine safety

    mutating func checkCommit(_ raft: Raft, from before: Raft.Index, leaders: [Raft]) {
        guard before < raft.commitIndex else { return }
        for index in before + 1...raft.commitIndex {
            guard let term = raft.term(at: index) else { continue }
            if let known = committedTerms[index] {
                if known != term {
                    report("state-machine safety: \(raft.id.name) commits \(term)/\(index), not \(known)")
                }
            } else {
                committedTerms[index] = term
                for leader in leaders where leader.term > raft.term { requireEntry(leader, index, term) }
            }
        }
    }

    mutating func checkApply(
        _ entry: Raft.Entry, giving machine: Machine, at node: Node, after before: Raft.Index
    ) {
        if case .configuration(let members) = entry.payload { configurations[entry.index] = members }
        if machine.index != before + 1 {
            report("apply: \(node.member.name) applies \(machine.index) after \(before)")
        }
        checkStateAgreement(machine, node)
    }

    mutating func checkStateAgreement(_ machine: Machine, _ node: Node) {
        lastApplied = max(lastApplied, machine.index)
        if let known = stateDigests[machine.index], known != machine.digest {
            report("state-machine safety: \(node.member.name) has another state at \(machine.index)")
        }
        stateDigests[machine.index] = machine.digest
    }

    // MARK: Disks

    /// Checks that the last entry that a replica considers durable is on its disk.
    mutating func checkDurability(_ raft: Raft, with disk: Raft.PersistentState) {
        let end = raft.durableIndex
        guard end > disk.snapshot.position.index else { return }
        if disk.term(at: end) != raft.term(at: end) {
            report("durability: \(raft.id.name) counts on \(raft.term(at: end) ?? 0)/\(end), not on its disk")
        }
    }

    /// Checks that the active configuration is the last one in the log, including after truncation.
    mutating func compareMembers(of raft: Raft, with state: Raft.PersistentState) {
        if raft.configuration != state.configuration {
            report("members: \(raft.id.name) has \(raft.configuration.name), its log another")
        }
    }

    /// Checks that a snapshot contains the configuration as of its last entry.
    mutating func compareMembers(in snapshot: Raft.Snapshot, at node: Node) {
        guard snapshot.position.index > 1 else { return }
        let last = configurations.keys.filter { $0 <= snapshot.position.index }.max() ?? 0
        if let known = configurations[last], known != snapshot.configuration {
            report("members: the snapshot of \(node.member.name) has \(snapshot.configuration.name)")
        }
    }

    // MARK: Outgoing messages

    /// Checks that the term, vote or log entries that a message reports are already on the sender's disk.
    mutating func checkOutgoing(_ message: Raft.Message, disk: Raft.PersistentState) {
        let name = message.from.name
        switch message.body {
        case .preVote, .preVoteResponse(granted: true): return
        default: break
        }
        if message.term > disk.hardState.term {
            report("durability: \(name) speaks in term \(message.term), on disk is \(disk.hardState.term)")
        }
        switch message.body {
        case .voteResponse(granted: true):
            let key = Key(number: message.term, member: message.from)
            if let known = votes[key], known != message.to {
                report(
                    "votes: \(name) voted for \(known.name) and \(message.to.name) in term \(message.term)")
            }
            votes[key] = message.to
            if disk.hardState.term == message.term, disk.hardState.vote != message.to {
                report("durability: the vote of \(name) for \(message.to.name) is not on its disk")
            }
        case .appendResponse(let response):
            guard case .accepted(let match) = response.result, disk.hardState.term == message.term else {
                return
            }
            let end = disk.entries.last?.index ?? disk.snapshot.position.index
            if end < match { report("durability: \(name) accepts \(match), on disk is \(end)") }
        default: return
        }
    }
}
