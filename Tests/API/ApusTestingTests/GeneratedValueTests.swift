import Apus
import ApusClient
import ApusTesting
import Testing

private typealias Body = @Sendable (inout Workflow<Lottery>) async throws -> Void

private struct Lottery: DurableActor {
    struct State: DurableState { var tickets: [String] = [] }
    struct Queues: Declarations { let go = Queue<Bool>() }

    var body: Body = { _ in }

    func run(_ workflow: inout Workflow<Self>) async throws { try await body(&workflow) }
}

private struct Lotteries: Registry {
    var edition: Edition? = .v1
    var lottery = Lottery()
}

extension Workflow where Definition == Lottery {
    fileprivate mutating func issue(_ name: String, _ ticket: String) async throws {
        try await turn(name) { $0.state.tickets.append(ticket) }
    }

    fileprivate mutating func pause() async throws { _ = try await next("go", from: \.go) }

    fileprivate mutating func draw(_ count: Int) -> String { (0..<count).map { _ in uuid() }.last ?? "" }
}

extension DeployFinding {
    fileprivate var isUndecided: Bool {
        guard case .undecided = severity else { return false }
        return true
    }
}

@Suite("Generated values after a deploy", .timeLimit(.minutes(2)))
struct GeneratedValueTests {
    enum Change: CaseIterable {
        case added, deleted, reordered, beforeOpenJoin, atEndOfAttempt
        case partlyRemoved, movedBeforeRemoved, movedLater, movedIntoScope, movedOutOfScope
    }

    private static func workflow(_ change: Change, isChanged: Bool) -> Body {
        { workflow in
            switch change {
            case .added: try await workflow.issue("a", workflow.draw(isChanged ? 2 : 1))
            case .deleted: try await workflow.issue("a", workflow.draw(isChanged ? 1 : 2))
            case .movedLater:
                let early: String = workflow.draw(isChanged ? 0 : 1)
                try await workflow.issue("first", "fixed")
                try await workflow.issue("a", early + workflow.draw(isChanged ? 1 : 0))
            case .movedIntoScope, .movedOutOfScope:
                let isInside: Bool = isChanged == (change == .movedIntoScope)
                let outer: String = workflow.draw(isInside ? 0 : 1)
                try await workflow.attempt("scope") { scope in
                    try await scope.issue("a", outer + scope.draw(isInside ? 1 : 0))
                }.get()
            case .reordered:
                if isChanged { _ = workflow.random() }
                let ticket: String = workflow.uuid()
                if !isChanged { _ = workflow.random() }
                try await workflow.issue("a", ticket)
            case .beforeOpenJoin:
                let ticket: String = workflow.draw(isChanged ? 2 : 1)
                try await workflow.forEach("all", over: [1]) { branch, _ in
                    try await branch.issue("a", ticket)
                    try await branch.pause()
                }
                return
            case .atEndOfAttempt:
                let ticket: String = try await workflow.attempt("scope") { $0.draw(isChanged ? 2 : 1) }.get()
                try await workflow.issue("a", ticket)
            case .partlyRemoved where isChanged:
                _ = workflow.uuid()
                try await workflow.removed("a", was: .turn)
            case .partlyRemoved: try await workflow.issue("a", workflow.draw(2))
            case .movedBeforeRemoved where isChanged:
                try await workflow.issue("first", workflow.draw(1))
                try await workflow.removed("a", was: .turn)
            case .movedBeforeRemoved:
                try await workflow.issue("first", "fixed")
                try await workflow.issue("a", workflow.draw(1))
            }
            try await workflow.pause()
        }
    }

    private func start(_ body: @escaping Body, edition: Edition? = .v1) async throws -> TestNode<Lotteries> {
        let node = try await TestNode(Lotteries(edition: edition, lottery: Lottery(body: body)))
        try await node.client.lottery("a").create()
        try await node.settle()
        return node
    }

    private func deploy(
        _ body: @escaping Body, on node: TestNode<Lotteries>
    ) async throws -> ActorSnapshot<Lottery.State> {
        try node.deploy(Lotteries(lottery: Lottery(body: body)))
        try await node.client.lottery("a").send(true, to: \.go)
        try await node.settle()
        return try await node.client.lottery("a").snapshot()
    }

    @Test("W8: a run stalls if a deploy would move a value that it has seen", arguments: Change.allCases)
    func movedValueStalls(change: Change) async throws {
        let node = try await start(Self.workflow(change, isChanged: false))
        let stalled = try await deploy(Self.workflow(change, isChanged: true), on: node).run
        #expect(stalled?.status == "stalled")
        #expect(stalled?.reason?.contains("generate") == true)
        try node.deploy(Lotteries(lottery: Lottery(body: Self.workflow(change, isChanged: false))))
        try await node.settle()
        #expect(try await node.client.lottery("a").snapshot().run?.status == "completed")
    }

    @Test(
        "W8: without an edition, a run continues, and a deploy check is undecided",
        arguments: Change.allCases, [false, true])
    func movedValueIsUndecidedWithoutEdition(change: Change, isPaused: Bool) async throws {
        let node = try await start(Self.workflow(change, isChanged: false), edition: nil)
        let changed: Body = Self.workflow(change, isChanged: true)
        if isPaused { try await node.client.lottery("a").steer(.pause(reason: "deploy")) }
        let findings = try await node.check("lottery/a", with: Lotteries(lottery: Lottery(body: changed)))
        #expect(!findings.contains { $0.severity == .problem })
        #expect(findings.contains { $0.isUndecided && $0.reason.contains("generate") })
        if isPaused { try await node.client.lottery("a").steer(.resume) }
        #expect(try await deploy(changed, on: node).run?.status == "completed")
    }

    private typealias Draw = @Sendable (inout Workflow<Lottery>) -> String

    private static let uuid: Draw = { $0.uuid() }
    private static let number: Draw = { "\($0.random(in: 0...1 << 60))" }

    /// Draws `counts[n]` values before step `n`, and ends by storing all of them.
    private static func drawing(
        _ counts: [Int], waitingBefore waitingStep: Int, by draw: @escaping Draw
    ) -> Body {
        { workflow in
            var drawn: [String] = []
            for (step, count) in counts.enumerated() {
                if step == waitingStep { try await workflow.sleep("wait", for: .hours(1)) }
                for _ in 0..<count { drawn.append(draw(&workflow)) }
                try await workflow.turn("step \(step)") { [drawn] in $0.state.tickets = drawn }
            }
            try await workflow.pause()
            try await workflow.turn("end") { [drawn] in $0.state.tickets = drawn }
        }
    }

    /// Returns the values of a run without an edition before a deploy, and at its end.
    private func values(
        _ old: [Int], then new: [Int], waitingBefore step: Int = .max, by draw: @escaping Draw = Self.uuid
    ) async throws -> (before: [String], after: [String]) {
        let node = try await start(Self.drawing(old, waitingBefore: step, by: draw), edition: nil)
        let before: [String] = try await node.client.lottery("a").snapshot().state.tickets
        let changed: Body = Self.drawing(new, waitingBefore: step, by: draw)
        try node.deploy(Lotteries(edition: nil, lottery: Lottery(body: changed)))
        try await node.advance(by: .hours(2))
        let continued: [String] = try await node.client.lottery("a").snapshot().state.tickets
        let snapshot = try await deploy(changed, on: node)
        #expect(snapshot.run?.status == "completed")
        if step < new.count {
            #expect(snapshot.state.tickets == continued, "a replay has changed a value of \(old), \(new)")
        }
        return (before, snapshot.state.tickets)
    }

    @Test("W8: without an edition, calls that only move between operations keep their values")
    func movedCallsKeepTheirValues() async throws {
        let placements: [[Int]] = [[2, 0, 0], [1, 1, 0], [1, 0, 1], [0, 2, 0], [0, 1, 1], [0, 0, 2]]
        for old in placements {
            for new in placements {
                let (before, after) = try await values(old, then: new)
                #expect(before == after, "\(old), then \(new)")
            }
        }
    }

    /// Makes each call before the turn in `steps` with the same index, and ends by storing the UUIDs.
    private static func placing(_ areUUIDs: [Bool], before steps: [Int], waitingAt waitingStep: Int) -> Body {
        { workflow in
            var drawn: [String] = []
            for step in 0...areUUIDs.count {
                for (isUUID, place) in zip(areUUIDs, steps) where place == step {
                    if isUUID { drawn.append(workflow.uuid()) } else { _ = workflow.random() }
                }
                try await workflow.turn("step \(step)") { [drawn] in $0.state.tickets = drawn }
                if step == waitingStep { try await workflow.sleep("wait", for: .hours(1)) }
            }
            try await workflow.pause()
            try await workflow.turn("end") { [drawn] in $0.state.tickets = drawn }
        }
    }

    /// Returns the UUIDs of a run that receives the new code while it waits.
    private func finalUUIDs(_ old: @escaping Body, then new: @escaping Body) async throws -> [String] {
        let node = try await start(old, edition: nil)
        try node.deploy(Lotteries(edition: nil, lottery: Lottery(body: new)))
        try await node.advance(by: .hours(2))
        let used: [String] = try await node.client.lottery("a").snapshot().state.tickets
        let replayed: [String] = try await deploy(new, on: node).state.tickets
        #expect(replayed == used, "a replay has changed a UUID")
        return replayed
    }

    @Test(
        "W8: without an edition, overlapping moves of calls to earlier operations change no recorded UUID",
        arguments: [[false, false, true], [true, false, true]], 2...3)
    func overlappingMovesKeepUUIDs(areUUIDs: [Bool], waitingStep: Int) async throws {
        let old: Body = Self.placing(areUUIDs, before: [1, 2, 3], waitingAt: waitingStep)
        let expected: [String] = try await finalUUIDs(old, then: old)
        let recordedCount: Int = areUUIDs.prefix(waitingStep).count { $0 }
        for first in 0...1 {
            for second in first...2 {
                for third in second...3 {
                    let steps: [Int] = [first, second, third]
                    let new: Body = Self.placing(areUUIDs, before: steps, waitingAt: waitingStep)
                    let uuids: [String] = try await finalUUIDs(old, then: new)
                    #expect(uuids.starts(with: expected.prefix(recordedCount)), "\(steps)")
                    #expect(Set(uuids).count == expected.count, "\(steps)")
                }
            }
        }
    }

    @Test("W8: without an edition, a call that moves below a sleep keeps the input of its step")
    func movedCallKeepsStepInput() async throws {
        func reminder(isMoved: Bool) -> Body {
            { workflow in
                let early: String = workflow.draw(isMoved ? 0 : 1)
                try await workflow.sleep("delay", for: .zero)
                let ticket: String = early + workflow.draw(isMoved ? 1 : 0)
                try await workflow.step("send", input: ticket) { (_: String) -> Void in }
                try await workflow.pause()
            }
        }
        let node = try await start(reminder(isMoved: false), edition: nil)
        let changed = Lotteries(edition: nil, lottery: Lottery(body: reminder(isMoved: true)))
        #expect(try await node.check("lottery/a", with: changed).map(\.isUndecided) == [true])
        #expect(try await deploy(reminder(isMoved: true), on: node).run?.status == "completed")
    }

    @Test("W8: without an edition, later values continue from their recorded positions", arguments: [1, 3])
    func laterValuesKeepTheirPositions(count: Int) async throws {
        let (before, after) = try await values([2, 0, 1], then: [count, 0, 1], by: Self.number)
        #expect(after.first == before.first && after.last == before.last)
    }

    @Test("W8: without an edition, added or deleted jitter moves no UUID", arguments: [false, true])
    func jitterMovesNoUUID(isAdded: Bool) async throws {
        func reminder(hasJitter: Bool) -> Body {
            { workflow in
                let first: String = workflow.uuid()
                if hasJitter { _ = workflow.random() }
                try await workflow.step("first", input: first) { (_: String) -> Void in }
                try await workflow.step("second", input: workflow.uuid()) { (_: String) -> Void in }
                try await workflow.pause()
            }
        }
        let node = try await start(reminder(hasJitter: !isAdded), edition: nil)
        #expect(try await deploy(reminder(hasJitter: isAdded), on: node).run?.status == "completed")
    }

    @Test("W8: without an edition, no change gives two calls one UUID", arguments: 0...2, 0...2)
    func noUUIDRepeats(first: Int, second: Int) async throws {
        for newFirst in 0...3 {
            for newSecond in 0...2 {
                let new: [Int] = [newFirst, newSecond, 1, 1]
                let (_, after) = try await values([first, second, 1, 1], then: new, waitingBefore: 2)
                #expect(Set(after).count == newFirst + newSecond + 2, "\(new)")
            }
        }
    }

    @Test("W8: without an edition, calls that move up past a wait count in order", arguments: [false, true])
    func callsMovedPastWaitCountInOrder(drawsNumbers: Bool) async throws {
        let draw: Draw = drawsNumbers ? Self.number : Self.uuid
        let (before, after) = try await values([1, 1, 1, 1], then: [3, 0, 0, 1], waitingBefore: 2, by: draw)
        #expect(after.starts(with: before) && Set(after).count == 4)
    }

    @Test("W8: without an edition, a new value repeats no added or deleted one", arguments: [1, 3])
    func newValuesAreUnique(count: Int) async throws {
        let (before, after) = try await values([2, 0, 1], then: [count, 0, 1], waitingBefore: 2)
        let newValue: String = try #require(after.last)
        #expect(Set(after).count == count + 1 && !before.contains(newValue))
    }

    @Test("W8: a run stalls if `removed` is below the call of the next operation", arguments: 1...2)
    func misplacedRemovalStalls(removedCount: Int) async throws {
        let names: [String] = (0..<removedCount).map { "old \($0)" }
        let node = try await start { workflow in
            for name in names { try await workflow.issue(name, workflow.draw(1)) }
            try await workflow.issue("kept", workflow.draw(1))
            try await workflow.pause()
        }
        let changed: Body = { workflow in
            let ticket: String = workflow.draw(1)
            for name in names { try await workflow.removed(name, was: .turn) }
            try await workflow.issue("kept", ticket)
            try await workflow.pause()
        }
        let findings = try await node.check("lottery/a", with: Lotteries(lottery: Lottery(body: changed)))
        #expect(findings.contains { $0.severity == .problem })
        let run = try await deploy(changed, on: node).run
        #expect(run?.status == "stalled" && run?.reason?.contains("put `removed` above") == true)
    }

    enum RemovedCall: CaseIterable { case kept, movedBelow, deletedBesideOwnCall }

    @Test(
        "W8: a deploy check is undecided if the call of a removed operation may have moved below it",
        arguments: RemovedCall.allCases, [false, true])
    func callBelowRemovalIsUndecided(call: RemovedCall, hasEdition: Bool) async throws {
        let ownCount: Int = call == .deletedBesideOwnCall ? 1 : 0
        @Sendable func charge(_ workflow: inout Workflow<Lottery>) async throws {
            try await workflow.step("charge") { () -> Void in throw RetryAfter(.hours(1)) }
        }
        let original: Body = { workflow in
            try await workflow.issue("log", workflow.draw(1))
            _ = workflow.draw(ownCount)
            try await charge(&workflow)
        }
        let changed: Body = { workflow in
            _ = workflow.draw(call == .kept ? 1 : 0)
            try await workflow.removed("log", was: .turn)
            _ = workflow.draw(call == .kept ? 0 : 1)
            try await charge(&workflow)
        }
        let node = try await start(original, edition: hasEdition ? .v1 : nil)
        let findings = try await node.check("lottery/a", with: Lotteries(lottery: Lottery(body: changed)))
        #expect(!findings.contains { $0.severity == .problem })
        #expect(findings.contains { $0.isUndecided && $0.reason.contains("moved") } == (call == .movedBelow))
    }

    @Test("W8: the values after a removed operation stay the same", arguments: [false, true], [false, true])
    func removedOperationKeepsLaterValues(keepsCall: Bool, hasEdition: Bool) async throws {
        let edition: Edition? = hasEdition ? .v1 : nil
        let finish: Body = { workflow in
            try await workflow.pause()
            try await workflow.issue("second", workflow.draw(1))
        }
        let original: Body = { workflow in
            try await workflow.issue("first", workflow.draw(1))
            try await finish(&workflow)
        }
        let changed: Body = { workflow in
            _ = workflow.draw(keepsCall ? 1 : 0)
            try await workflow.removed("first", was: .turn)
            try await finish(&workflow)
        }
        let expected: [String] = try await deploy(original, on: start(original, edition: edition)).state
            .tickets
        #expect(Set(expected).count == 2)
        #expect(try await deploy(changed, on: start(original, edition: edition)).state.tickets == expected)
    }

    /// A use of generated values that depends on the latest state, and therefore differs in a replay.
    enum StateUse: CaseIterable { case omittedCall, addedCall, range }

    @Test(
        "W8: calls that depend on the state neither stall a run nor move values",
        arguments: StateUse.allCases, [false, true])
    func stateDependentCallsReplay(use: StateUse, hasEdition: Bool) async throws {
        let body: Body = { workflow in
            try await workflow.issue("first", workflow.draw(1))
            let tickets: [String] = workflow.latestState.tickets
            let ticket: String =
                switch use {
                case .omittedCall: tickets.dropFirst().first ?? workflow.uuid()
                case .addedCall: tickets.count == 1 ? "fixed" : workflow.uuid()
                case .range: "\(workflow.random(in: 0...tickets.count * 1_000))"
                }
            try await workflow.issue("second", ticket)
            try await workflow.pause()
            if use != .addedCall { try await workflow.issue("third", workflow.draw(1)) }
        }
        var outcomes: [[String]] = []
        for replays in [false, true] {
            let node = try await start(body, edition: hasEdition ? .v1 : nil)
            if replays { node.crash() }
            try await node.client.lottery("a").send(true, to: \.go)
            try await node.settle()
            let snapshot: ActorSnapshot<Lottery.State> = try await node.client.lottery("a").snapshot()
            #expect(snapshot.run?.status == "completed")
            outcomes.append(snapshot.state.tickets)
        }
        #expect(outcomes[0] == outcomes[1])
    }

    @Test("A version marker lets a deploy add a value")
    func guardedValueIsCompatible() async throws {
        let node = try await start(Self.workflow(.added, isChanged: false))
        let guarded: Body = { workflow in
            if try await workflow.version("jitter", latest: 2) > 1 { _ = workflow.random() }
            try await Self.workflow(.added, isChanged: false)(&workflow)
        }
        #expect(try await deploy(guarded, on: node).run?.status == "completed")
    }

    @Test("W8: a value is recorded before the first step that can use it starts")
    func valueIsRecordedBeforeItsEffect() async throws {
        let attempts = AsyncStream<String>.makeStream()
        func charge(after count: Int) -> Body {
            { workflow in
                let key: String = workflow.draw(count)
                try await workflow.step("charge", timeout: nil) {
                    attempts.continuation.yield(key)
                    if count == 1 { try await Task.sleep(for: .hours(1)) }
                }
            }
        }
        let node = try await TestNode(Lotteries(lottery: Lottery(body: charge(after: 1))))
        try await node.client.lottery("a").create()
        _ = await attempts.stream.first { _ in true }
        #expect(try await deploy(charge(after: 2), on: node).run?.status == "stalled")
    }
}
