import Apus
import ApusClient
import ApusProtocol
import ApusTesting
import Testing

private struct Job: DurableActor {
    enum Input: String, Codable {
        case complete, fail, wait, waitWithTimeout, awaitSleeper, sleep, outliveChild
    }
    struct State: DurableState { var refusesDestruction = false }
    struct Queues: Declarations {
        let signals = Queue<Int>()
        let perishable = Queue<Int>(retention: .days(5))
        let rerouted = Queue<Int>()
    }
    struct Actions: Declarations {
        let read = Query<Bool> { $0.state.refusesDestruction }
        let refuse = Action<Bool, NoOutput> { turn, refuses in turn.state.refusesDestruction = refuses }
        let keep = Action<Bool, NoOutput> { (turn, keeps) -> Void in
            if keeps { turn.keep() } else { turn.unkeep() }
        }
        let plan = Action<NoInput, NoOutput> { turn in turn.schedule(after: .days(100)) { $0.refuse(false) } }
    }

    var retention: RetentionPolicy
    var webhooks: [Webhook<Self>] {
        [hook("signals", \.signals), hook("perishable", \.perishable), hook("rerouted", \.rerouted)]
    }

    private func hook(_ name: String, _ queue: any KeyPath<Queues, Queue<Int>> & Sendable) -> Webhook<Self> {
        Webhook(name, to: queue, signature: .github(secrets: ["s"])) { _ in
            WebhookMessage(1, key: [name], eventID: "1")
        }
    }

    func onUnreadMessages(_ turn: inout Turn<Self>, _ messages: inout UnreadMessages<Self>) throws {
        for _ in try messages.take(from: \.rerouted) {
            turn.send("event", to: \.names, of: \Office.archive, "all")
        }
    }

    func onDestroy(_ turn: inout Turn<Self>) throws {
        if turn.state.refusesDestruction { throw ActorError("busy", "not now") }
        turn.send(turn.key.parts[0], to: \.names, of: \Office.archive, "all")
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        switch try workflow.input ?? .complete {
        case .complete: _ = try await workflow.step("work") { 1 }
        case .fail: throw ActorError("broken", "on purpose")
        case .wait: _ = try await workflow.next("wait", from: \.signals)
        case .waitWithTimeout: _ = try await workflow.next("wait", from: \.signals, within: .days(100))
        case .awaitSleeper: try await workflow.awaitRun("await", \Office.job, "sleep")
        case .sleep: try await workflow.sleep("sleep", for: .days(100))
        case .outliveChild:
            try await workflow.start("child", \Office.job, "child", input: .fail, endOfParent: .cancels)
            do { try await workflow.awaitRun("ended", \Office.job, "child") } catch is ActorError {}
            _ = try await workflow.next("wait", from: \.signals)
        }
    }
}

/// Collects the keys of destroyed jobs.
private struct Archive: DurableActor {
    struct State: DurableState { var names: [String] = [] }
    struct Queues: Declarations { let names = Queue<String>() }
    struct Actions: Declarations { let list = Query<[String]> { $0.state.names.sorted() } }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("collect") { (loop: inout Workflow<Self>) async throws -> Void in
            let name = try await loop.next("take", from: \.names).body
            try await loop.turn("add") { $0.state.names.append(name) }
        }
    }
}

private struct Booth: DurableActor {
    let retention = RetentionPolicy(idle: .minutes(10))

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
    }

    func onDestroy(_ turn: inout Turn<Self>) {
        turn.send("booth", to: \.names, of: \Office.archive, "all")
    }
}

private struct Office: Registry {
    let booth = Booth()
    let job: Job
    let archive = Archive()

    init() { self.init(.forever) }
    init(_ retention: RetentionPolicy) { job = Job(retention: retention) }
}

extension TestNode<Office> {
    fileprivate func start(_ inputs: Job.Input...) async throws {
        for input in inputs { _ = try await client.job(input.rawValue).create(input) }
        try await settle()
    }

    /// Advances the clock by `time`, and returns the keys of all jobs destroyed so far.
    fileprivate func expiredKeys(after time: Duration) async throws -> [String] {
        try await advance(by: time)
        try await settle()
        return try await client.archive("all").list()
    }
}

struct RetentionTests {
    @Test("Requests do not extend a period that counts from the end of the run", arguments: [10, 50])
    func periodFromTheEndOfTheRunIgnoresRequests(secondsBetweenRequests: Int) async throws {
        let node = try await TestNode(Office(RetentionPolicy(completed: .seconds(95), from: .endOfRun)))
        try await node.start(.complete)
        try await node.client.job("refusing").refuse(true)
        for elapsed in stride(from: secondsBetweenRequests, through: 100, by: secondsBetweenRequests) {
            for key in ["complete", "refusing"] { _ = try await node.client.job(key).read() }
            let expired = try await node.expiredKeys(after: .seconds(secondsBetweenRequests))
            #expect(expired == (elapsed < 95 ? [] : ["complete"]))
        }
        try await node.client.job("refusing").refuse(false)
        #expect(try await node.expiredKeys(after: .seconds(100)) == ["complete", "refusing"])
    }

    @Test("An unread webhook event keeps its actor until it is taken or outlives its queue's retention")
    func unreadWebhookEventKeepsItsActor() async throws {
        let node = try await TestNode(Office(RetentionPolicy(completed: .days(1))))
        for name in ["signals", "perishable", "rerouted"] {
            try await node.client.job(name).create()
            try await node.settle()
            for _ in 0..<2 { try await node.sendWebhook(name, of: \.job, body: "") }
        }
        #expect(try await node.expiredKeys(after: .days(2)) == ["event", "rerouted"])
        node.crash()
        #expect(try await node.expiredKeys(after: .days(9)) == ["event", "perishable", "rerouted"])
    }

    @Test("Each outcome is deleted after its own period")
    func eachOutcomeIsDeletedAfterItsOwnPeriod() async throws {
        let policy = RetentionPolicy(completed: .days(1), failed: .days(3), cancelled: .days(2))
        let node = try await TestNode(Office(policy))
        try await node.start(.complete, .fail, .sleep, .wait)
        _ = try await node.client.job("sleep").steer(.cancel(rollback: false))
        #expect(try await node.expiredKeys(after: .days(1) - .seconds(1)) == [])
        #expect(try await node.expiredKeys(after: .seconds(1)) == ["complete"])
        node.crash()
        #expect(try await node.expiredKeys(after: .days(1) + .hours(1)) == ["complete", "sleep"])
        #expect(try await node.expiredKeys(after: .days(1)) == ["complete", "fail", "sleep"])
        #expect(try await node.expiredKeys(after: .days(400)) == ["complete", "fail", "sleep"])
        let error = await #expect(throws: (any Error).self) {
            try await node.history(of: node.client.job("fail"))
        }
        #expect("\(String(describing: error))".contains("not_found"))
    }

    @Test("A period shorter than the idle timeout applies")
    func aPeriodShorterThanTheIdleTimeoutApplies() async throws {
        let node = try await TestNode(Office(RetentionPolicy(completed: .seconds(2))))
        try await node.start(.complete)
        #expect(try await node.expiredKeys(after: .seconds(2)) == ["complete"])
    }

    @Test("Idle actors expire unless they have pending work")
    func idleActorsExpireUnlessTheyHavePendingWork() async throws {
        let node = try await TestNode(Office(RetentionPolicy(idle: .days(1))))
        try await node.start(.sleep, .awaitSleeper, .wait, .waitWithTimeout, .complete, .fail)
        try await node.client.job("complete").plan()
        _ = try await node.client.job("fail").steer(.park(reason: "evidence"))
        #expect(try await node.expiredKeys(after: .days(99)) == ["wait"])
        #expect(
            try await node.expiredKeys(after: .days(3))
                == ["awaitSleeper", "complete", "sleep", "wait", "waitWithTimeout"])
    }

    @Test("A parent that has awaited the failure of its child is idle")
    func parentOfFailedChildExpires() async throws {
        let node = try await TestNode(Office(RetentionPolicy(failed: .days(9), idle: .days(1))))
        try await node.start(.outliveChild)
        #expect(try await node.expiredKeys(after: .days(2)) == ["outliveChild"])
    }

    @Test(
        "The end of an idle parent closes the child whose failure it has awaited", arguments: [false, true])
    func idleParentClosesFailedChild(crashes: Bool) async throws {
        let node = try await TestNode(Office(RetentionPolicy(idle: .days(1))))
        try await node.start(.outliveChild)
        if crashes { node.crash() }
        try await node.client.job("outliveChild").send(1, to: \.signals)
        try await node.settle()
        let error = await #expect(throws: ActorError.self) {
            try await node.client.job("child").steer(.restart())
        }
        #expect(error?.message.contains("only the parent") == true)
        #expect(try await node.client.job("child").steer(.recover, repeating: ["*"]).changed)
    }

    @Test("A query restarts the period", arguments: [false, true])
    func aQueryRestartsThePeriod(crashes: Bool) async throws {
        let node = try await TestNode(Office(RetentionPolicy(completed: .days(1))))
        try await node.start(.complete)
        try await node.advance(by: .hours(20))
        for _ in 0..<3 {
            try await node.advance(by: .seconds(10))
            _ = try await node.client.job("complete").read()
        }
        if crashes { node.crash() }
        #expect(try await node.expiredKeys(after: .days(1) - .seconds(1)) == [])
        #expect(try await node.expiredKeys(after: crashes ? .hours(1) : .seconds(1)) == ["complete"])
    }

    @Test("A kept actor stays until its exemption ends")
    func aKeptActorStaysUntilItsExemptionEnds() async throws {
        let node = try await TestNode(Office())
        try await node.start(.complete, .fail, .wait)
        try await node.client.job("complete").keep(true)
        #expect(try await node.client.job("fail").steer(.keep).changed)
        try node.deploy(Office(RetentionPolicy(idle: .days(1))))
        #expect(try await node.expiredKeys(after: .days(10)) == ["wait"])
        #expect(try await !node.client.job("complete").steer(.keep).changed)
        #expect(try await node.client.job("complete").steer(.unkeep).changed)
        try await node.client.job("fail").keep(false)
        #expect(try await node.expiredKeys(after: .hours(23)) == ["wait"])
        #expect(try await node.expiredKeys(after: .hours(2)) == ["complete", "fail", "wait"])
    }

    @Test("An open connection keeps a hibernated actor")
    func anOpenConnectionKeepsAHibernatedActor() async throws {
        let node = try await TestNode(Office())
        let connection = try await node.client.booth("a").openConnection(NoInput())
        #expect(try await node.expiredKeys(after: .hours(1)) == [])
        await connection.close()
        try await node.settle()
        #expect(try await node.expiredKeys(after: .minutes(9)) == [])
        #expect(try await node.expiredKeys(after: .minutes(10)) == ["booth"])
    }

    @Test("Time without a policy does not count as idle")
    func timeWithoutAPolicyDoesNotCountAsIdle() async throws {
        let policy = RetentionPolicy(idle: .days(2))
        let node = try await TestNode(Office(policy))
        try await node.start(.complete)
        try node.deploy(Office())
        #expect(try await node.expiredKeys(after: .days(30)) == [])
        try node.deploy(Office(policy))
        try await node.settle()
        #expect(try await node.expiredKeys(after: .days(2) - .seconds(1)) == [])
        #expect(try await node.expiredKeys(after: .seconds(1)) == ["complete"])
    }

    @Test("A shortened period applies to existing actors")
    func aShortenedPeriodAppliesToExistingActors() async throws {
        let node = try await TestNode(Office(RetentionPolicy(completed: .days(30))))
        let keys = (100..<250).map(String.init)
        for key in keys { _ = try await node.client.job(key).create(.complete) }
        #expect(try await node.expiredKeys(after: .days(10)) == [])
        try node.deploy(Office(RetentionPolicy(completed: .days(7))))
        try await node.settle()
        #expect(try await node.expiredKeys(after: .minutes(1)) == keys)
    }

    @Test("A failed destroy hook is retried after another period")
    func aFailedDestroyHookIsRetriedAfterAnotherPeriod() async throws {
        let node = try await TestNode(Office(RetentionPolicy(completed: .days(1))))
        try await node.start(.complete)
        try await node.client.job("complete").refuse(true)
        #expect(try await node.expiredKeys(after: .days(5)) == [])
        #expect(try await node.client.job("complete").read())
        try await node.client.job("complete").refuse(false)
        #expect(try await node.expiredKeys(after: .days(1)) == ["complete"])
    }

    @Test("A period below one second is rejected")
    func aPeriodBelowOneSecondIsRejected() async throws {
        let error = await #expect(throws: (any Error).self) {
            try await TestNode(Office(RetentionPolicy(failed: .zero)))
        }
        #expect(
            "\(String(describing: error))".contains("job: a retention period must be at least one second"))
    }
}
