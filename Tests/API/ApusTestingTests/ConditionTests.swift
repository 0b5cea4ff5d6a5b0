import Apus
import ApusBase
import ApusClient
import ApusTesting
import TestTiers
import Testing

private struct Tank: DurableActor {
    typealias Body = @Sendable (inout Workflow<Tank>) async throws -> [Int]

    struct State: DurableState {
        var level: Int = 0
        var sleepCount: Int = 0
    }

    struct Actions: Declarations {
        let fill = Action<Int, NoOutput> { turn, level in turn.state.level = level }
    }

    var body: Body = { _ in [] }

    func onSleep(_ turn: inout Turn<Self>) { turn.state.sleepCount += 1 }
    func run(_ workflow: inout Workflow<Self>) async throws -> [Int] { try await body(&workflow) }
}

private struct Plant: Registry { var tank: Tank = Tank() }

extension TestNode where R == Plant {
    fileprivate var tank: ActorReference<Tank> { client.tank("a") }

    /// Deploys a workflow, and wakes its actor.
    fileprivate func change(to body: @escaping Tank.Body) async throws {
        try deploy(Plant(tank: Tank(body: body)))
        try await tank.create()
        try await settle()
    }
}

@Suite("Reading and awaiting the state")
struct ConditionTests {
    private static let timed: Tank.Body = { workflow in
        let isFull = try await workflow.wait("full", within: .hours(1)) { $0.level > 0 }
        try await workflow.sleep("rest", for: .days(1))
        return [isFull ? 1 : 0]
    }

    private static let untimed: Tank.Body = { workflow in
        try await workflow.wait("full") { $0.level > 0 }
        try await workflow.sleep("rest", for: .days(1))
        return [1]
    }

    private func start(_ body: @escaping Tank.Body) async throws -> TestNode<Plant> {
        let node = try await TestNode(Plant(tank: Tank(body: body)))
        try await node.tank.create()
        try await node.settle()
        return node
    }

    @Test(
        "A wait succeeds exactly if its condition becomes true in time, across hibernation and crashes",
        arguments: 1...TestTier.choose(quick: 6, system: 60))
    func waitsMatchTheModel(seed: Int) async throws {
        var random = SplitMix64(seed: UInt64(seed))
        let timeouts: [Int] = (0..<5).map { _ in Int.random(in: 1...200, using: &random) }
        let node = try await start { workflow in
            try await workflow.forEach("marks", over: Array(timeouts.indices)) { branch, mark in
                let isMet = try await branch.wait("above", within: .seconds(timeouts[mark])) {
                    $0.level > mark
                }
                return isMet ? try await branch.read("level", \.level) : 0
            }
        }
        var expected = [Int](repeating: 0, count: timeouts.count)
        var elapsed = 0
        while elapsed < 200 {
            let level = Int.random(in: 0...(1 + elapsed / 30), using: &random)
            try await node.tank.fill(level)
            for mark in timeouts.indices where expected[mark] == 0 && elapsed < timeouts[mark] {
                if level > mark { expected[mark] = level }
            }
            if Bool.random(using: &random) { node.crash() }
            let seconds = Int.random(in: 0...60, using: &random)
            try await node.advance(by: .seconds(seconds))
            elapsed += seconds
        }
        #expect(try await node.tank.awaitRun() == expected)
    }

    @Test("No crash loses a change that meets a condition", .crashingAfterEachRecord, arguments: [0, 60])
    func crashLosesNoChange(idleSeconds: Int) async throws {
        let node = try await start { workflow in
            try await workflow.turn("fill") { $0.state.level = 1 }
            try await workflow.wait("full") { $0.level > 2 }
            return []
        }
        try await node.advance(by: .seconds(idleSeconds))
        try await node.tank.fill(2)
        try await node.settle()
        try await node.tank.fill(3)
        try await node.settle()
        #expect(try await node.tank.snapshot().run?.status == "completed")
    }

    @Test("A waiting actor hibernates once, even if onSleep changes its state")
    func waitingActorHibernates() async throws {
        let node = try await start(Self.untimed)
        try await node.advance(by: .hours(1))
        let snapshot = try await node.tank.snapshot()
        #expect(snapshot.state.sleepCount == 1)
        #expect(snapshot.run?.explanation?.contains(#"the condition "full""#) == true)
    }

    @Test("A hook and another branch can meet a condition", .replayingAfterEachOperation)
    func everyTurnCanMeetACondition() async throws {
        let node = try await start { workflow in
            let before = try await workflow.read("before", \.level)
            try await workflow.join(
                "both",
                Branch("watch") { try await $0.wait("full") { $0.level > 0 } },
                Branch("pump") { branch in
                    try await branch.wait("slept") { $0.sleepCount > 0 }
                    try await branch.step("pump") {
                        7
                    } commit: { turn, level in
                        turn.state.level = level
                    }
                    return
                })
            return [before, try await workflow.read("after", \.level)]
        }
        try await node.advance(by: .seconds(40))
        #expect(try await node.tank.awaitRun() == [0, 7])
    }

    /// Lets five branches compete for two slots, and returns the number of taken slots that each one saw.
    private func compete(
        take: @escaping @Sendable (inout Workflow<Tank>) async throws -> Void
    ) async throws -> [Int] {
        let node = try await start { workflow in
            try await workflow.forEach("all", over: [1, 2, 3, 4, 5]) { branch, _ in
                try await take(&branch)
                let level = try await branch.read("level", \.level)
                try await branch.sleep("work", for: .minutes(1))
                try await branch.turn("release") { $0.state.level -= 1 }
                return level
            }
        }
        try await node.advance(by: .minutes(10))
        return try await node.tank.awaitRun()
    }

    private func checkSlots() async throws {
        let levels = try await compete { branch in
            try await branch.wait("slot", until: { $0.level < 2 }, commit: { $0.state.level += 1 })
        }
        #expect(levels.count == 5 && levels.allSatisfy { (1...2).contains($0) })
    }

    @Test("A wait commits only while its condition is true", .replayingAfterEachOperation)
    func commitIsAtomic() async throws { try await checkSlots() }

    #if SYSTEM_TIER
    @Test("No crash separates a commit from its condition", .systemTier, .crashingAfterEachRecord)
    func commitSurvivesCrashes() async throws { try await checkSlots() }
    #endif

    @Test("Branches that use a wait and a separate turn as a lock fail the test")
    func separateTurnIsReported() async throws {
        let test = try #require(Test.current)
        try await withKnownIssue {
            try await ReplayingTrait.replayingAfterEachOperation.provideScope(for: test, testCase: nil) {
                _ = try await compete { branch in
                    try await branch.wait("slot") { $0.level < 2 }
                    try await branch.turn("take") { $0.state.level += 1 }
                }
            }
        } matching: {
            $0.comments.first?.rawValue.contains("wait(_:until:commit:)") == true
        }
    }

    @Test("Correct turns after a shared wait are not reported", .replayingAfterEachOperation)
    func correctTurnsAreNotReported() async throws {
        _ = try await compete { branch in
            try await branch.wait("empty") { $0.level <= 0 }
            try await branch.turn("idempotent") { $0.state.level = 1 }
        }
        _ = try await compete { branch in
            try await branch.wait("open") { $0.level >= 0 }
            try await branch.turn("count") { $0.state.level += 1 }
        }
        _ = try await compete { branch in
            try await branch.wait("slot") { $0.level < 2 }
            _ = try await branch.turn("ticket") { turn -> Bool in
                turn.state.level += 1
                return turn.state.level <= 2
            }
        }
    }

    @Test("A wait that loses a race records no outcome")
    func cancelledWaitEnds() async throws {
        let node = try await start { workflow in
            _ = try await workflow.race(
                "first", Branch("watch") { try await $0.wait("full") { $0.level > 0 } },
                Branch("timer") { try await $0.sleep("pause", for: .seconds(1)) })
            return try await Self.untimed(&workflow)
        }
        try await node.advance(by: .seconds(1))
        try await node.tank.fill(1)
        try await node.advance(by: .days(1))
        #expect(try await node.tank.awaitRun() == [1])
        #expect(try await node.history(of: node.tank).contains("first/watch/full: wait cancelled"))
    }

    @Test("A paused run checks its condition when it resumes, and a rewound run waits again")
    func commandsApplyToWaits() async throws {
        let node = try await start(Self.timed)
        try await node.tank.steer(.pause(reason: "test"))
        try await node.tank.fill(1)
        try await node.advance(by: .hours(2))
        try await node.tank.steer(.resume)
        try await node.settle()
        #expect(try await node.history(of: node.tank).hasPrefix("full: wait completed"))
        try await node.tank.fill(0)
        try await node.tank.steer(.rewind(to: "full"))
        try await node.settle()
        #expect(try await node.history(of: node.tank) == "full: wait waiting")
        try await node.tank.steer(.cancel(rollback: true))
        await #expect(throws: RunFailure.self) { try await node.tank.awaitRun() }
    }

    @Test(
        "A deploy can remove a pending timeout or wait, but cannot add a timeout", arguments: [true, false])
    func deployChangesTimeout(beginsWithTimeout: Bool) async throws {
        let node = try await start(beginsWithTimeout ? Self.timed : Self.untimed)
        try await node.change(to: beginsWithTimeout ? Self.untimed : Self.timed)
        try await node.advance(by: .hours(2))
        #expect(try await node.history(of: node.tank) == "full: wait waiting")
        try await node.change { workflow in
            try await workflow.removed("full", was: .wait)
            return [2]
        }
        #expect(try await node.tank.awaitRun() == [2])
    }

    @Test("RemovedOperation keeps its released cases, so that exhaustive switches compile")
    func removedOperationHasNoNewCase() { #expect(RemovedOperation.allCases.count == 12) }

    @Test("Code without a timeout stalls at a wait that has timed out")
    func recordedTimeoutIsNeverASuccess() async throws {
        let node = try await start(Self.timed)
        try await node.advance(by: .hours(2))
        try await node.change(to: Self.untimed)
        #expect(try await node.tank.snapshot().run?.status == "stalled")
    }
}
