import Testing

@testable import ProtocolModel

@Suite("The model's states and invariants")
struct WorldTests {
    private let model = Model(scope: Scope())

    @Test("An acknowledged entry that a member lacks is reported as lost")
    func anEntryThatAMemberLacksIsLost() {
        var world = model.initial
        world.acknowledgedLog.append(Entry(epoch: 1, value: 1))
        #expect(model.violation(in: world) == .lost(index: 1, member: 0))
        for node: NodeIndex in [0, 1] { world[node].disk.log.append(Entry(epoch: 1, value: 1)) }
        // Node 2 still lacks the entry, which is allowed because it is not in the ISR.
        #expect(model.violation(in: world) == nil)
        world[1].disk.log.truncate(to: 0)
        world[1].disk.log.append(Entry(epoch: 2, value: 2))
        #expect(model.violation(in: world) == .lost(index: 1, member: 1))
        // The check ignores a member whose disk is not the registered one.
        world[1].disk.store = 2
        #expect(model.violation(in: world) == nil)
    }

    @Test("Two values at one index are detected")
    func twoValuesAtOneIndexAreDetected() {
        var world = model.initial
        world.acknowledgedLog.append(Entry(epoch: 1, value: 1))
        world[0].log.append(Entry(epoch: 1, value: 2))
        world[0].flush()
        world[0].isr = NodeSet(bits: 0b001)
        let committed = model.apply(.commit(0), to: world)
        #expect(model.violation(in: committed) == .twoValues(index: 1))
    }

    @Test("Two owners of an epoch are detected")
    func twoOwnersOfEpochAreDetected() {
        var world = model.initial
        world[2].role = .owner
        #expect(model.violation(in: world) == .twoOwners(epoch: 1))
        world[2].epoch = 2
        #expect(model.violation(in: world) == nil)
    }

    @Test("Logs are truncated and continued")
    func logsAreTruncatedAndContinued() {
        var log = Log()
        for value in 1...Log.capacity { log.append(Entry(epoch: 1, value: value)) }
        #expect(log.count == 4)
        #expect(log[4] == Entry(epoch: 1, value: 4))
        log.truncate(to: 2)
        log.append(Entry(epoch: 15, value: 9))
        #expect("\(log)" == "[v1@1 v2@1 v9@15]")
        #expect(!log[0].exists && !log[4].exists && !log[5].exists)
    }

    @Test("A state does not depend on the send order")
    func stateDoesNotDependOnSendOrder() {
        let messages = (1...3).map { Message(.append, from: 0, to: 1, epoch: $0, index: 1) }
        var one = model.initial
        var other = model.initial
        for message in messages { one.messages.insert(message, limit: 4) }
        for message in messages.reversed() + messages { other.messages.insert(message, limit: 4) }
        #expect(one.fingerprint == other.fingerprint)
        #expect(other.messages.count == 3)
        other.messages.remove(1)
        #expect(one.fingerprint != other.fingerprint)
        other.messages.insert(messages[0], limit: 2)
        #expect(other.messages.count == 2)
    }

    /// Padding bytes would give equal states different fingerprints.
    @Test("A state has no undefined bytes")
    func aStateHasNoUndefinedBytes() {
        #expect(MemoryLayout<Replica>.size == 24)
        #expect(MemoryLayout<ControlPlane>.size == 16)
        #expect(MemoryLayout<World.ScopeUsage>.size == 7)
        let rest = 4 + 1 + 1 + 1 + 1 + 1 + MemoryLayout<Disk>.size
        #expect(MemoryLayout<World>.size == 3 * 24 + 16 + 7 + rest + MemoryLayout<MessageBag>.size)
        #expect(MemoryLayout<World>.size % 8 == 0)
        #expect(MemoryLayout<MessageBag>.size == 8 + 4 * 8)
    }
}
