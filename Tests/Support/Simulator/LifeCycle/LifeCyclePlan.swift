import ApusBase

/// A plan in which members are replaced, restarted and moved, and reach each other only at the addresses that
/// they know (D320).
package struct LifeCyclePlan: Hashable, Sendable {
    /// The number of machines that form the cluster at first. The others are replacements.
    package var memberCount: Int
}

extension SimulationSettings {
    /// The time at which the first members of a life-cycle plan have formed their cluster.
    package static let lifeCycleStartMicros: UInt64 = 6_000_000

    /// Returns a life-cycle plan without faults, whose script only bootstraps the cluster.
    package static func lifeCycle(seed: UInt64, members: Int, replacements: Int) -> Self {
        var settings = SimulationSettings(seed: seed)
        settings.lifeCycle = LifeCyclePlan(memberCount: members)
        settings.machineCount = members + replacements
        settings.isBootstrapped = false
        settings.hasOperator = false
        settings.faults = .none
        settings.partitionCount = 2
        settings.clientCount = 1
        settings.script = [ScriptedEvent(.initialize([0]), atMicros: 200_000)]
        return settings
    }

    /// Derives a sequence of replacements, restarts, outages and exchanges of addresses from a seed.
    package static func lifeCycle(seed: UInt64) -> Self {
        var writer = LifeCycleScript(seed: seed)
        let members: Int = writer.pick(3, 3, 4, 5)
        let replacements: Int = writer.pick(1, 1, 2, 3)
        var settings = lifeCycle(seed: seed, members: members, replacements: replacements)
        settings.voterCount = members == 5 ? writer.pick(3, 5) : writer.pick(1, 3, 3, 3)
        settings.extremes.compactionBytes = writer.pick(2_000, 4 << 20, 4 << 20)
        settings.extremes.retainedEntries = writer.pick(0, 1024)
        settings.extremes.refusesConnections = writer.pick(true, false)
        let movesNodes: Bool = writer.pick(false, true, true)
        writer.write(members: members, replacements: replacements, movesNodes: movesNodes)
        settings.script += writer.events
        settings.faultyMicros = writer.now + 100_000
        return settings
    }
}

/// Writes the random script of a life-cycle plan.
private struct LifeCycleScript {
    private(set) var events: [ScriptedEvent] = []
    private(set) var now: UInt64 = SimulationSettings.lifeCycleStartMicros
    private var random: SplitMix64

    init(seed: UInt64) { random = SplitMix64(seed: seed ^ 0x4C49_4645) }

    mutating func pick<Value>(_ values: Value...) -> Value {
        values[Int.random(in: values.indices, using: &random)]
    }

    mutating func write(members count: Int, replacements: Int, movesNodes: Bool) {
        let all = Array(0..<count + replacements)
        var members = Array(0..<count)
        for replacement in all[count...] {
            disturb(members, among: all, movesNodes: movesNodes)
            let replaced: Int = members.remove(at: pick(0, 0, 1))
            // One member may sleep through the replacement, and perhaps through later ones.
            if pick(true, false, false), let sleeper = members.randomElement(using: &random) {
                add(.stop([sleeper]), after: 0...500_000)
            }
            members.append(replacement)
            add(.replace(replaced), after: 0...500_000)
            now += pick(1_000_000, 6_000_000, 8_000_000)
        }
        for _ in 0..<pick(1, 2, 3) { disturb(members, among: all, movesNodes: movesNodes) }
    }

    mutating func restart(_ machines: [Int]) {
        add(.stop(machines), after: 100_000...1_500_000)
        add(.start(machines), after: 1_000...500_000)
    }

    private mutating func disturb(_ members: [Int], among all: [Int], movesNodes: Bool) {
        let some = Array(members.shuffled(using: &random).prefix(pick(2, 3, 5, 5)))
        if movesNodes, pick(true, false, false) {
            add(.exchangeAddresses(some), after: 0...1_000_000)
            add(.start(some), after: 1_000...500_000)
            return
        }
        add(.cut(from: all, to: all), after: 0...1_000_000)
        for _ in 0..<pick(1, 2, 2) { restart(some) }
        add(.healNetwork, after: 100_000...1_000_000)
    }

    private mutating func add(_ kind: ScriptedEvent.Kind, after delay: ClosedRange<UInt64>) {
        now += 1 + UInt64.random(in: delay, using: &random)
        events.append(ScriptedEvent(kind, atMicros: now))
    }
}
