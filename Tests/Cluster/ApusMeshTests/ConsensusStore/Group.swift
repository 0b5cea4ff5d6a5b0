#if SYSTEM_TIER
import ApusBase

@testable import ApusClusterCore
@testable import ApusMesh

/// Generates realistic Raft writes from three voters and a fourth node that joins and leaves, under random
/// message loss, isolation and compaction.
struct Group {
    /// The kinds of write that the random runs must cover.
    struct WriteKinds: OptionSet {
        let rawValue: Int
        static let hardState = WriteKinds(rawValue: 1)
        static let snapshot = WriteKinds(rawValue: 2)
        static let removeFrom = WriteKinds(rawValue: 4)
        static let removeThrough = WriteKinds(rawValue: 8)
        static let entries = WriteKinds(rawValue: 16)
        static let configuration = WriteKinds(rawValue: 32)
        static let installedSnapshot = WriteKinds(rawValue: 64)
        static let all = WriteKinds(rawValue: 127)
    }

    let members = (1...4).map { ReplicaID($0) }
    var random: SplitMix64
    /// The expected state of each disk, computed by `Raft.PersistentState.apply`.
    var disks: [Raft.PersistentState]
    var coveredKinds: WriteKinds = []
    private var rafts: [Raft] = []
    private var network: [Raft.Message] = []
    private var isolatedNode: Int?
    private var token: UInt64 = 0

    init(seed: UInt64) throws {
        random = SplitMix64(seed: seed)
        let voters = Raft.Configuration(voters: Array(members.prefix(3)))!
        disks = [Raft.PersistentState](
            repeating: Raft.PersistentState(founding: voters, state: [9]), count: 3)
        disks.append(Raft.PersistentState())
        for number in members.indices { rafts.append(try raft(number)) }
    }

    private mutating func raft(_ number: Int) throws -> Raft {
        var settings = Raft.Settings()
        settings.retainedEntries = 3
        settings.snapshotChunkBytes = 64
        settings.appendBytesMax = 400
        return try Raft(id: members[number], state: disks[number], settings: settings, seed: random.next())
    }

    /// Restarts a node from its disk.
    mutating func restart(_ number: Int) throws { rafts[number] = try raft(number) }

    /// Performs one random action.
    ///
    /// - Returns: The resulting writes, which are already applied to `disks`.
    mutating func step() -> [(number: Int, write: Raft.Write)] {
        var writes: [(number: Int, write: Raft.Write)] = []
        let number = Int.random(in: members.indices, using: &random)
        let roll = Int.random(in: 0..<100, using: &random)
        token += 1
        if roll == 0 { isolatedNode = isolatedNode == nil ? number : nil }
        switch roll {
        case 0..<20: handle(.tick, at: number, &writes)
        case 20..<40:
            let length = Int.random(in: 0..<300, using: &random)
            let command = [UInt8](repeating: UInt8(truncatingIfNeeded: token), count: length)
            handle(.propose([Raft.Proposal(token: token, command: command)]), at: number, &writes)
        case 40 where token % 3 == 0:
            let state = [UInt8](repeating: UInt8(truncatingIfNeeded: token), count: 500)
            handle(.compact(through: rafts[number].appliedIndex, state: state), at: number, &writes)
        case 41:
            let change = [Raft.Change.addLearner(members[3]), .promote(members[3]), .remove(members[3])]
                .randomElement(using: &random)!
            handle(.change(token: token, change), at: number, &writes)
        default: deliver(&writes)
        }
        return writes
    }

    private mutating func deliver(_ writes: inout [(number: Int, write: Raft.Write)]) {
        guard !network.isEmpty else { return }
        let message = network.remove(at: Int.random(in: 0..<min(4, network.count), using: &random))
        guard let to = members.firstIndex(of: message.to), to != isolatedNode,
            members.firstIndex(of: message.from) != isolatedNode, Int.random(in: 0..<20, using: &random) > 0
        else { return }
        handle(.message(message), at: to, &writes)
    }

    private mutating func handle(
        _ event: Raft.Event, at number: Int, _ writes: inout [(number: Int, write: Raft.Write)]
    ) {
        let output = rafts[number].handle(event)
        network += output.messages
        guard let write = output.write else { return }
        recordCoverage(write)
        disks[number].apply(write)
        writes.append((number, write))
        handle(.persisted(write.number), at: number, &writes)
    }

    private mutating func recordCoverage(_ write: Raft.Write) {
        if write.hardState != nil { coveredKinds.insert(.hardState) }
        if write.snapshot != nil {
            coveredKinds.insert(write.removeFrom == 1 ? .installedSnapshot : .snapshot)
        }
        if write.removeFrom ?? 1 > 1 { coveredKinds.insert(.removeFrom) }
        if write.removeThrough != nil { coveredKinds.insert(.removeThrough) }
        for entry in write.entries {
            if case .configuration = entry.payload {
                coveredKinds.insert(.configuration)
            } else {
                coveredKinds.insert(.entries)
            }
        }
    }
}
#endif
