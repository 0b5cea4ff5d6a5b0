import Testing

@testable import ApusClusterCore

/// Checks D48 for Raft alone. A write takes two syncs, so 40 ticks correspond to syncs of one second.
@Suite("Raft with slow disks") struct SlowDiskTests {
    /// A group in which each running voter stores its queued writes together, in a fixed number of ticks.
    private struct TimedGroup {
        var cluster: Cluster
        /// The duration of a transaction on each running voter. The remaining voters are down.
        var writeTicks: [Int]
        private var transactions: [Int: (writeCount: Int, endsAt: Int)] = [:]
        private var now = 0

        init(voters: Int, writeTicks: [Int], seed: UInt64) {
            self.writeTicks = writeTicks
            cluster = Cluster(voters: voters, seed: seed)
            cluster.settings = Raft.Settings()
            cluster.settings.heartbeatTicks = 3
            for number in 1...voters {
                cluster.crash(number)
                cluster[number].holdsWrites = true
                if number <= writeTicks.count { cluster.start(number) }
            }
        }

        var leader: Raft? { cluster.leader.flatMap { cluster[$0].raft } }

        mutating func tick() {
            now += 1
            for number in 1...writeTicks.count { cluster.handle(.tick, at: number) }
            repeat {
                for message in exchange(&cluster.network, with: []) { cluster.deliver(message) }
                for number in 1...writeTicks.count { advanceDisk(number) }
            } while !cluster.network.isEmpty
        }

        /// Ticks until the condition holds, and returns whether it does.
        mutating func run(ticksMax: Int, until isDone: (TimedGroup) -> Bool) -> Bool {
            for _ in 0..<ticksMax where !isDone(self) { tick() }
            return isDone(self)
        }

        private mutating func advanceDisk(_ number: Int) {
            while !cluster[number].pendingWrites.isEmpty {
                let next = (cluster[number].pendingWrites.count, now + writeTicks[number - 1])
                let (writeCount, endsAt) = transactions[number] ?? next
                transactions[number] = (writeCount, endsAt)
                guard endsAt <= now else { return }
                transactions[number] = nil
                for _ in 0..<writeCount { cluster.completeWrite(number) }
            }
        }
    }

    private static let speeds = [0, 7, 16, 40]
    /// Every combination of disks for the smallest majorities of three and five voters.
    static let majorities: [[Int]] = speeds.flatMap { first in
        speeds.filter { $0 >= first }.flatMap { second in
            [[first, second]] + speeds.filter { $0 >= second }.map { [first, second, $0] }
        }
    }

    /// Elects a leader, and then checks that it keeps its term and commits a steady stream of proposals.
    private func expectProgress(voters: Int, writeTicks: [Int], seed: UInt64) throws {
        var group = TimedGroup(voters: voters, writeTicks: writeTicks, seed: seed)
        let isElected = group.run(ticksMax: 300) { $0.leader?.hasCommittedInTerm == true }
        try #require(isElected, "seed \(seed)")
        let elected = try #require(group.leader)
        for tick in 0..<160 {
            if tick < 70, tick.isMultiple(of: 10) { group.cluster.propose(["c"], at: elected.id.number) }
            group.tick()
        }
        #expect(group.leader?.term == elected.term, "seed \(seed)")
        #expect(group.leader?.appliedIndex == elected.lastPosition.index + 7, "seed \(seed)")
        #expect(group.cluster.checker.violations.isEmpty)
    }

    @Test("D48: the smallest majority elects a leader and commits", arguments: majorities)
    func smallestMajorityMakesProgress(writeTicks: [Int]) throws {
        for seed in 1...5 as ClosedRange<UInt64> {
            try expectProgress(voters: 2 * writeTicks.count - 1, writeTicks: writeTicks, seed: seed)
        }
    }

    @Test(
        "D48: slow voters that all compete elect a leader",
        arguments: [
            [16, 16, 16], [40, 40, 40], [16, 16, 40], [7, 7, 40], [7, 16, 40, 40, 40], [40, 40, 40, 40, 40],
        ])
    func competingVotersMakeProgress(writeTicks: [Int]) throws {
        for seed in 1...5 as ClosedRange<UInt64> {
            try expectProgress(
                voters: writeTicks.count, writeTicks: writeTicks, seed: seed)
        }
    }

    @Test("D48: leadership is transferred to a slow voter and back")
    func leadershipIsTransferred() throws {
        var group = TimedGroup(voters: 3, writeTicks: [0, 40], seed: 1)
        for _ in 0..<3 {
            let isIdle = group.run(ticksMax: 300) { $0.leader?.hasCommittedInTerm == true }
            try #require(isIdle)
            let leader = try #require(group.cluster.leader)
            let target = 3 - leader
            group.cluster.handle(.transfer(token: 0, to: group.cluster[target].member), at: leader)
            let isTransferred = group.run(ticksMax: 50) { $0.cluster.leader == target }
            #expect(isTransferred)
        }
    }

    @Test("A leader steps down if its majority depends on a disk that has stopped")
    func stoppedDiskDoesNotSustainLeader() throws {
        var group = TimedGroup(voters: 3, writeTicks: [0, 0], seed: 1)
        let isElected = group.run(ticksMax: 100) { $0.leader != nil }
        try #require(isElected)
        let leader = try #require(group.cluster.leader)
        group.writeTicks[2 - leader] = 1_000_000
        group.cluster.propose(["c"], at: leader)
        let hasSteppedDown = group.run(ticksMax: 150) { $0.leader == nil }
        #expect(hasSteppedDown)
    }
}
