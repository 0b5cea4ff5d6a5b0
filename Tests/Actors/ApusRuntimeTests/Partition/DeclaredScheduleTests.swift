import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

/// A kind whose generic argument stands for its release.
private struct Books<Schedules: Declarations>: DurableActor {
    struct State: DurableState {
        /// The due time of each firing, in hours since 1970.
        var hours: [Int] = []
        var keys: [String] = []
        var prices: [Int] = []
        var isBankDown: Bool = false
        var wakeCount: Int = 0
    }
    struct Queues: Declarations { let mail = Queue<Int>() }
    struct Actions: Declarations {
        let close = Action<NoInput, NoOutput> { turn in
            turn.state.hours.append(Int((turn.scheduledAt?.rawValue ?? 0) / 3_600_000_000))
        }
        let bill = AsyncAction<NoInput, NoOutput>(idempotent: true) { context, _ in
            let key: String = context.idempotencyKey
            try await context.turn { if !$0.state.keys.contains(key) { $0.state.keys.append(key) } }
            return NoOutput()
        }
        let charge = AsyncAction<Int, NoOutput> { context, price in
            let key: String = context.idempotencyKey
            try await context.turn { turn in
                turn.state.keys.append(key)
                turn.state.prices.append(price)
            }
            return NoOutput()
        }
        let collect = AsyncAction<NoInput, NoOutput> { context, _ in
            try await context.turn { turn in
                if turn.state.isBankDown { throw Oops("the bank is down") }
                turn.state.hours.append(Int((turn.scheduledAt?.rawValue ?? 0) / 3_600_000_000))
            }
            return NoOutput()
        }
        let toggleBank = Action<NoInput, NoOutput> { $0.state.isBankDown.toggle() }
        let stop = Action<NoInput, NoOutput> { $0.cancelSchedule("close") }
    }

    var retention: RetentionPolicy = .forever
    /// The name of an hourly schedule that `onWake` sets.
    var setsOnWake: String?

    func onWake(_ turn: inout Turn<Self>) {
        turn.state.wakeCount += 1
        if let setsOnWake { turn.schedule(cron: "0 * * * *", named: setsOnWake, missed: .all) { $0.close() } }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        if workflow.key.parts == ["waiting"] { _ = try await workflow.next("mail", from: \.mail) }
    }
}

private struct Hourly: Declarations { let close = Books<Self>.Cron("0 * * * *", missed: .all) { $0.close() } }
private struct Latest: Declarations { let close = Books<Self>.Cron("0 * * * *") { $0.close() } }
private struct Slower: Declarations { let close = Books<Self>.Cron("0 */2 * * *") { $0.close() } }
private struct Billing: Declarations { let close = Books<Self>.Cron("0 * * * *") { $0.bill() } }
private struct Cheap: Declarations {
    let close = Books<Self>.Cron("0 * * * *", missed: .all) { $0.charge(100) }
}
private struct Costly: Declarations {
    let close = Books<Self>.Cron("0 * * * *", missed: .all) { $0.charge(150) }
}
private struct Collecting: Declarations {
    let close = Books<Self>.Cron("0 * * * *") { $0.collect() }
    let yearly = Books<Self>.Every(.days(365)) { $0.close() }
}
private struct Frequent: Declarations { let close = Books<Self>.Every(.seconds(10)) { $0.close() } }
private struct Invalid: Declarations { let close = Books<Self>.Cron("0 0 31 2 *") { $0.close() } }

private struct Release<Schedules: Declarations>: Registry { var books = Books<Schedules>() }

@Suite("Declared schedules")
struct DeclaredScheduleTests {
    private static let paths: [String] = ["books/ended", "books/waiting"]

    /// Returns a node with two hibernated actors, ten minutes after an even hour.
    private func node(_ registry: some Registry) throws -> (node: SteppedNode, hour: Int) {
        let node = try SteppedNode(registry)
        let hour = Int(node.clock.reading().wall.rawValue / 7_200_000_000 + 1) * 2
        node.clock.advance(to: Self.time(hour).rawValue + 1_000_000)
        try node.run()
        for path in Self.paths { try node.perform(.getOrCreate(input: nil), on: path) }
        try node.run(for: .minutes(10))
        return (node, hour)
    }

    private static func time(_ hour: Int) -> Timestamp { Timestamp(rawValue: UInt64(hour) * 3_600_000_000) }

    private func hours(_ node: SteppedNode, since hour: Int) throws -> [[Int]] {
        try Self.paths.map { path in
            let hours: [Payload] = try node.describe(path)["state"]?["hours"]?.elements ?? []
            return hours.map { Int($0.integer ?? 0) - hour }
        }
    }

    private func restart(_ node: SteppedNode, after outage: Duration) throws {
        node.store.crash()
        node.clock.advance(by: outage)
        node.restart()
        try node.run(for: .minutes(1))
    }

    private func run(_ node: SteppedNode, for time: Timestamp) throws -> Bool {
        let command = Steering(.init(.runMissedTime("close", time)))
        guard case .output(let json) = try node.perform(.steer(command), on: "books/ended") else {
            return false
        }
        return SteeringOutcome(json)?.changed == true
    }

    /// Returns a node on which the first firing of `books/ended` has failed, and the cause is fixed.
    private func nodeWithFailure() throws -> (node: SteppedNode, hour: Int) {
        let (node, hour) = try node(Release<Collecting>())
        try node.perform(.action("toggleBank", input: .null), on: "books/ended")
        try node.run(for: .hours(1))
        try node.perform(.action("toggleBank", input: .null), on: "books/ended")
        return (node, hour)
    }

    private func sendToAll(_ command: Steering, _ filter: ActorFilter, on node: SteppedNode) throws {
        var filtered: Steering = command
        filtered.condition.filter = filter
        for path in Self.paths { try node.perform(.steer(filtered), on: path) }
        try node.run(for: .minutes(1))
    }

    @Test(
        "A new declaration reaches hibernated actors without waking them, also after a crash",
        arguments: 0...2)
    func backfillWakesNothing(records: Int) throws {
        let (node, hour) = try node(Release<NoDeclarations>())
        let wakeCounts: [String?] = try Self.paths.map { try node.json("state", "wakeCount", of: $0) }
        try node.deploy(Release<Hourly>())
        node.restart(crashingAfter: records)
        try node.run(for: .minutes(1))
        #expect(try Self.paths.map { try node.json("state", "wakeCount", of: $0) } == wakeCounts)
        try restart(node, after: .hours(2))
        #expect(try hours(node, since: hour) == [[1, 2], [1, 2]])
    }

    @Test("A changed declaration fires the overdue times of the old rule, and then follows the new one")
    func changedRuleKeepsOverdueTimes() throws {
        let (node, hour) = try node(Release<Hourly>())
        node.store.crash()
        node.clock.advance(by: .hours(2))
        try node.deploy(Release<Slower>())
        try node.run(for: .hours(4))
        #expect(try hours(node, since: hour) == [[1, 2, 4, 6], [1, 2, 4, 6]])
    }

    @Test("A declaration and onWake hand a schedule to each other", arguments: [nil, "close"])
    func takeoverFiresEachTimeOnce(stillSets: String?) throws {
        let old = Release<NoDeclarations>(books: Books(setsOnWake: "close"))
        let (node, hour) = try node(old)
        node.store.crash()
        node.clock.advance(by: .hours(1))
        try node.deploy(Release<Hourly>(books: Books(setsOnWake: stillSets)))
        try node.run(for: .hours(1))
        try node.deploy(old)
        try node.run(for: .hours(1))
        #expect(try hours(node, since: hour) == [[1, 2, 3], [1, 2, 3]])
    }

    @Test("A removed declaration waits until it returns or is cancelled")
    func removedDeclarationWaits() throws {
        let (node, hour) = try node(Release<Hourly>())
        try node.deploy(Release<NoDeclarations>())
        try node.run(for: .hours(2))
        #expect(try node.status(of: "books/waiting") == "stalled")
        try node.command(.unschedule(name: "close"), on: "books/waiting")
        try node.run(for: .minutes(1))
        #expect(try node.status(of: "books/waiting") == "waiting")
        try node.deploy(Release<Hourly>())
        try node.run(for: .hours(1))
        #expect(try hours(node, since: hour) == [[1, 2, 3], [3]])
    }

    @Test("Neither a turn nor an operator cancels a schedule that the code declares")
    func declarationCannotBeCancelled() throws {
        let (node, _) = try node(Release<Hourly>())
        #expect(throws: ActorError.self) {
            try node.perform(.action("stop", input: .null), on: "books/ended")
        }
        #expect(throws: ActorError.self) { try node.command(.unschedule(name: "close"), on: "books/ended") }
    }

    @Test("A parked actor receives a new declaration when it is released")
    func releaseAppliesDeclarations() throws {
        let (node, hour) = try node(Release<NoDeclarations>())
        try node.command(.park(reason: "repair"), on: "books/ended")
        try node.deploy(Release<Hourly>())
        try node.run(for: .hours(1))
        try node.command(.release, on: "books/ended")
        try node.run(for: .hours(1))
        #expect(try hours(node, since: hour) == [[1, 2], [1, 2]])
    }

    @Test("A new owner keeps the start of a declaration, unless its rule is new", arguments: [false, true])
    func startSurvivesRestart(changesRule: Bool) throws {
        let (node, hour) = try node(Release<NoDeclarations>())
        try node.command(.park(reason: "repair"), on: "books/ended")
        if changesRule { try node.deploy(Release<Slower>()) } else { try node.deploy(Release<Hourly>()) }
        try node.run(for: .hours(1))
        try node.deploy(Release<Hourly>())
        try node.run(for: .minutes(1))
        try node.command(.release, on: "books/ended")
        try node.run(for: .hours(1))
        let expected: [Int] = changesRule ? [2] : [1, 2]
        #expect(try hours(node, since: hour) == [expected, expected])
    }

    @Test("Declared schedules and their firings do not prevent expiry")
    func declarationsDoNotPreventExpiry() throws {
        func check<Schedules: Declarations>(_: Schedules.Type, idle: Duration, then wait: Duration) throws {
            let (node, _) = try node(Release<Schedules>(books: Books(retention: RetentionPolicy(idle: idle))))
            for path in Self.paths { _ = try node.describe(path) }
            try node.run(for: wait)
            for path in Self.paths {
                #expect(throws: ActorError.self, "\(Schedules.self) \(path)") { try node.describe(path) }
            }
        }
        try check(Hourly.self, idle: .minutes(150), then: .hours(4))
        try check(Billing.self, idle: .minutes(150), then: .hours(4))
        try check(Frequent.self, idle: .minutes(12), then: .minutes(6))
    }

    @Test("An operator fires a missed time once, with its own date")
    func missedTimeFiresOnce() throws {
        let (node, hour) = try node(Release<Latest>())
        try restart(node, after: .hours(3))
        #expect(try run(node, for: Self.time(hour + 1)))
        for fired in [1, 3] { #expect(try !run(node, for: Self.time(hour + fired))) }
        for invalid in [Self.time(hour + 4), Self.time(hour + 2) + .minutes(1)] {
            #expect(throws: ActorError.self) { try run(node, for: invalid) }
        }
        #expect(try hours(node, since: hour) == [[3, 1], [3]])
    }

    @Test("A missed time gets the idempotency key that it would have had")
    func missedTimeKeepsItsKey() throws {
        let (node, hour) = try node(Release<Billing>())
        let restore: () -> Void = node.snapshot()
        try node.run(for: .hours(2))
        let keys: [Payload] = try node.describe("books/ended")["state"]?["keys"]?.elements ?? []
        restore()
        try restart(node, after: .hours(2))
        #expect(try run(node, for: Self.time(hour + 1)))
        #expect(try node.describe("books/ended")["state"]?["keys"]?.elements == keys.reversed())
        #expect(keys.count == 2)
    }

    @Test("Due times keep their input after a deploy, and all times keep their keys after a restore")
    func changedInputChargesOnce() throws {
        let (node, _) = try node(Release<Cheap>())
        let restore: () -> Void = node.snapshot()
        node.store.crash()
        node.clock.advance(by: .hours(2))
        try node.deploy(Release<Costly>())
        try node.run(for: .hours(1))
        #expect(try node.json("state", "prices", of: "books/ended") == "[100,100,150]")
        let keys: String? = try node.json("state", "keys", of: "books/ended")
        restore()
        try restart(node, after: .hours(3))
        #expect(try node.json("state", "keys", of: "books/ended") == keys)
    }

    @Test("Running the failed schedules books only the failed time, and a catch-up then adds nothing")
    func runBooksFailedTime() throws {
        let (node, hour) = try nodeWithFailure()
        try node.run(for: .minutes(1))
        var failing = ActorFilter()
        failing.attention = "failedSchedule"
        for name in ["yearly", "close"] { try sendToAll(.runSchedule(name: name), failing, on: node) }
        #expect(try !run(node, for: Self.time(hour + 1)))
        #expect(try hours(node, since: hour) == [[1], [1]])
    }

    @Test("A catch-up with a filter books a time only where it has failed", arguments: [false, true])
    func bulkCatchUpBooksOnce(repeats: Bool) throws {
        let (node, hour) = try nodeWithFailure()
        try restart(node, after: .hours(1))
        let command = Steering(.init(.runMissedTime("close", Self.time(hour + 1))))
        try sendToAll(command.with(options: repeats ? .repeatChanges : []), ActorFilter(), on: node)
        #expect(try hours(node, since: hour) == [[2, 1], [1, 2]])
    }

    @Test("A declaration starts when the format version rises")
    func declarationsAwaitTheUpgrade() throws {
        let node = try SteppedNode(Release<Hourly>())
        node.store.formatVersion = .v10
        node.restart()
        try node.perform(.getOrCreate(input: nil), on: "books/ended")
        try node.run(for: .minutes(1))
        #expect(try node.describe("books/ended")["schedules"] == nil)
        node.store.formatVersion = .current
        try node.run(for: .minutes(1))
        #expect(try node.describe("books/ended")["schedules"]?.elements?.count == 1)
    }

    @Test("An invalid declaration prevents the start")
    func invalidDeclarationIsRejected() {
        #expect(throws: SetupError.self) { try RegistryReader.kinds(of: Release<Invalid>()) }
    }

    @Test("The deploy check reports a schedule that onWake adds, a removed declaration and a duplicate")
    func deployCheckReportsSchedules() async throws {
        func finding(_ old: some Registry, _ new: some Registry) async throws -> String {
            let (node, _) = try node(old)
            let reply: ActorReply = try node.perform(.read(ReadSavedRun()), on: "books/waiting")
            let json: Payload =
                switch reply {
                case .document(let json), .output(let json): json
                default: .null
                }
            let kinds = try RegistryReader.kinds(of: new)
            return try await ReplayChecker.mismatch(of: ActorCopy(savedRun: json.text), for: kinds) ?? ""
        }
        let plain = Release<NoDeclarations>()
        let onWake = Release<NoDeclarations>(books: Books(setsOnWake: "close"))
        let otherName = Release<NoDeclarations>(books: Books(setsOnWake: "hourly"))
        #expect(try await finding(plain, onWake).contains("`onWake` adds schedule"))
        #expect(try await finding(Release<Hourly>(), plain).contains("no longer declares"))
        #expect(try await finding(otherName, Release<Hourly>()).contains("would both call"))
        #expect(try await finding(onWake, onWake) == "")
        #expect(try await finding(plain, Release<Hourly>()) == "")
        #expect(try await finding(onWake, Release<Hourly>()) == "")
    }
}
