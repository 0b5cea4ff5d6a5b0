#if SYSTEM_TIER
import ApusBase
import ApusClusterCore
import TestTiers
import Testing

@Suite("Random commands", .systemTier)
struct RandomCommandTests {
    /// Generates commands, most of which are valid or nearly valid.
    private struct CommandGenerator {
        var random: SplitMix64
        /// Every incarnation issued so far, since messages from any of them may still be in flight.
        var instances: [NodeIncarnation] = []

        mutating func randomBool(_ oneIn: Int) -> Bool { Int.random(in: 0..<oneIn, using: &random) == 0 }
        mutating func randomInt(_ range: Range<Int>) -> Int { Int.random(in: range, using: &random) }

        mutating func instance(_ map: ClusterMap) -> NodeIncarnation {
            if randomBool(4), let old = instances.randomElement(using: &random) { return old }
            var instance = map.nodes.randomElement(using: &random)!.instance
            if randomBool(12) { instance.store = ControlPlane.store(randomInt(1..<12)) }
            if randomBool(12) { instance.incarnation.rawValue &+= 1 }
            return instance
        }

        mutating func commands(for state: ClusterState) -> [Command] {
            guard let map = state.map else {
                return [
                    ControlPlane.initialization(
                        settings: ClusterSettings(replicationFactor: randomInt(1..<4), inSyncMin: 1))
                ]
            }
            return (0..<(randomBool(5) ? randomInt(2..<5) : 1)).map { _ in command(map) }
        }

        mutating func command(_ map: ClusterMap) -> Command {
            let instance = instance(map)
            let id = PartitionID(randomInt(0..<(randomBool(30) ? 5 : 4)))
            let partition = map[id] ?? map.partitions[0]
            var revision = partition.revision
            if randomBool(10) { revision.rawValue &-= 1 }
            switch randomInt(0..<26) {
            case 0...3: return register(map)
            case 4...7: return .confirm(map.nodes.randomElement(using: &random)!.instance)
            case 8, 9: return .nodeDown(instance.node, instance.incarnation, .silent)
            case 10: return .drain(instance.node, instance.incarnation, randomBool(2))
            case 11: return .leave(instance.node, instance.incarnation)
            case 12...14:
                let learner = partition.learners.randomElement(using: &random)
                let known = learner.flatMap { map[$0.node]?.instance }
                return .changeInSync(
                    id, partition.epoch, revision, .add(randomBool(3) ? instance : known ?? instance))
            case 15:
                let member = partition.inSync.randomElement(using: &random)!
                return .changeInSync(
                    id, partition.epoch, revision, .drop(randomBool(3) ? instance.replica : member))
            case 16...19:
                let member = partition.inSync.randomElement(using: &random)!
                let to = randomBool(3) ? instance : map[member.node]?.instance ?? instance
                return .promote(id, revision, to: to)
            case 20: return .forcePromote(id, revision, to: instance, acceptsDataLoss: !randomBool(3))
            case 21, 22: return .addLearner(id, revision, instance.replica)
            case 23:
                let held = (partition.inSync + partition.learners).randomElement(using: &random)!
                return .removeReplica(id, revision, randomBool(3) ? instance.replica : held)
            case 24:
                let nodes = map.nodes.map(\.id).shuffled(using: &random).prefix(randomInt(0..<4))
                return .setTargets([.init(partition: id, nodes: Array(nodes))], map.version)
            default:
                let change: [VoterChange] = [
                    .addLearner(instance.replica), .promote(instance.replica), .remove(instance.replica),
                ]
                return .changeVoters(change.randomElement(using: &random)!, map.voters.revision)
            }
        }

        private mutating func register(_ map: ClusterMap) -> Command {
            let store = randomInt(1..<12)
            let known = map.nodes.first { $0.record(of: ControlPlane.store(store)) != nil }
            let last =
                randomBool(6)
                ? randomInt(0..<9)
                : Int(known?.record(of: ControlPlane.store(store))?.persistedIncarnation.rawValue ?? 0)
            let node = randomBool(2) ? nil : known?.id.rawValue ?? UInt64(randomInt(1..<8))
            return .register(ControlPlane.registration(node: node, store: store, last: UInt32(last)))
        }
    }

    @Test(
        "I4, I9, I10, I19, R4, R5: random commands preserve invariants, deltas and snapshots",
        arguments: 0..<TestTier.choose(quick: 2, system: 12))
    func randomCommandsKeepInvariants(seed: Int) throws {
        var source = CommandGenerator(random: SplitMix64(seed: UInt64(seed)))
        var plane = ControlPlane()
        var stale = MapFollower()
        var accepted: Set<Int> = []
        for step in 0..<1500 {
            let commands = source.commands(for: plane.state)
            // Every entry must survive the log's encoding.
            let entry = ClusterEntry(time: Timestamp(rawValue: 0), commands: commands)
            #expect(try ClusterEntry.decode(entry.encoded()) == entry)
            for (command, outcome) in zip(commands, plane.run(commands)) {
                if case .registered(let instance) = outcome {
                    #expect(
                        !source.instances.contains {
                            $0.node == instance.node && $0.incarnation == instance.incarnation
                        })
                    source.instances.append(instance)
                }
                if case .refused = outcome { continue }
                accepted.insert(Self.kind(of: command))
            }
            if step % 40 == 0 {
                plane.state.assertInvariants()
                #expect(try ClusterState.decode(plane.state.encoded()) == plane.state)
                for update in plane.log.updates(after: stale.version, of: plane.map) {
                    #expect(stale.applyUpdate(try MapUpdate.decode(update.encoded())) == .followed)
                }
                #expect(stale.map == plane.map)
            }
        }
        // Check that the sequence exercised most kinds of command.
        #expect(accepted.count >= 10, "only \(accepted.sorted()) were ever accepted")
    }

    @Test("The same entries always produce the same state")
    func sameEntriesProduceSameState() {
        var source = CommandGenerator(random: SplitMix64(seed: 99))
        var (one, two) = (ClusterState(), ClusterState())
        for index in 1...800 {
            let entry = ClusterEntry(time: Timestamp(rawValue: 1), commands: source.commands(for: one))
            #expect(one.apply(entry, at: UInt64(index)) == two.apply(entry, at: UInt64(index)))
        }
        #expect(one == two && one.encoded() == two.encoded())
    }

    private static func kind(of command: Command) -> Int {
        switch command {
        case .initialize: 0
        case .register: 1
        case .confirm: 2
        case .nodeDown: 3
        case .drain: 4
        case .leave: 5
        case .changeInSync(_, _, _, .drop): 6
        case .changeInSync: 7
        case .promote: 8
        case .forcePromote: 9
        case .addLearner: 10
        case .removeReplica: 11
        case .setTargets: 12
        case .changeVoters: 13
        case .changeSettings: 14
        case .grantAccess: 15
        case .revokeAccess: 16
        case .raiseFormatVersion: 17
        case .awaitNodes: 18
        case .placePartitions: 19
        case .markSlow: 20
        case .awaitShares: 21
        case .holdShare: 22
        case .raiseFirstEra: 23
        }
    }
}
#endif
