import Apus
import ApusClient
import ApusProtocol
import ApusTesting
import Testing

private struct LedgerKey: ActorKeyConvertible {
    var number: Int
    var keyParts: [String] { ["acme", "\(number)"] }
}

private struct Ledger: DurableActor {
    typealias Input = String
    struct Queues: Declarations { let payments = Queue<Int>() }
    struct State: DurableState { var lines: [String] = [] }
    struct Actions: Declarations {
        let lines = Query<[String]> { $0.state.lines }
        let add = Action<String, NoOutput>(formerly: "append", access: .internal) { turn, line in
            turn.state.lines.append(line)
        }
        let addKey = AsyncAction<NoInput, NoOutput>(access: .internal) { context in
            try await context.turn { $0.state.lines.append(context.idempotencyKey) }
        }
        let plan = Action<NoInput, NoOutput> { turn in turn.schedule(after: .hours(1)) { $0.addKey() } }
    }

    let options: ActorOptions = ActorOptions(creation: .explicit)
    var webhooks: [Webhook<Self>] = [
        Webhook("paid", to: \.payments, signature: .github(secrets: ["s"])) { _ in
            WebhookMessage(1, key: LedgerKey(number: 1), eventID: "1")
        }
    ]

    func onCreate(_ turn: inout Turn<Self>, input: String?) { turn.state.lines = [input ?? "new"] }
    func onDestroy(_ turn: inout Turn<Self>) {
        let lines = turn.state.lines
        turn.call(\Firm.clerk, "c") { $0.archive(lines) }
    }
}

private struct Clerk: DurableActor {
    struct State: DurableState { var archived: [String] = [] }
    struct Actions: Declarations {
        let perform = Action<[String], NoOutput> { turn, commands in
            let key = LedgerKey(number: 1)
            for command in commands {
                switch command {
                case "create": turn.create(\Firm.ledger, key, input: "opened")
                case "destroy": turn.destroy(\Firm.ledger, key)
                case "key": turn.call(\Firm.ledger, key) { $0.addKey() }
                case "throw": throw ActorError("stop", "on purpose")
                default: turn.call(\Firm.ledger, ["acme"], "1") { $0.add(command) }
                }
            }
        }
        let archive = Action<[String], NoOutput> { turn, lines in turn.state.archived += lines }
        let archived = Query<[String]> { $0.state.archived }
        let relay = AsyncAction<Int, NoOutput> { context, number in
            _ = try await context.call(\Firm.ledger, "acme", String(number)) { $0.add("relayed") }
        }
    }
}

private struct Audit: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws -> [String] {
        let ledgers = workflow.index(of: \Firm.ledger, under: workflow.key)
        let first = try await workflow.step("first") { try await ledgers.keys(limit: 2) }
        let rest = try await workflow.step("rest") { try await ledgers.keys(after: first.next) }
        var lines: [String] = []
        for key in first.keys + rest.keys {
            lines += try await workflow.call("read \(key.parts[1])", \Firm.ledger, key) { $0.lines() }
        }
        return lines
    }
}

private struct Firm: Registry {
    var ledger: Ledger = Ledger()
    let clerk: Clerk = Clerk()
    let audit: Audit = Audit()
}

@Suite("Actors that work together", .timeLimit(.minutes(5)))
struct CooperationTests {
    @Test("A committed turn creates, calls and destroys another actor once and in order")
    func turnCreatesCallsAndDestroysInOrder() async throws {
        let node = try await TestNode(Firm())
        let clerk = node.client.clerk("c")
        let ledger = node.client.ledger(LedgerKey(number: 1))
        try await clerk.perform(["destroy", "create", "a", "create", "b", "destroy", "create"])
        // A crash would interrupt the asynchronous action, so its calls follow the crash.
        node.crash()
        try await clerk.perform(["key", "key"])
        await #expect(throws: ActorError.self) { try await clerk.perform(["destroy", "throw"]) }
        try await node.advance(by: .seconds(10))
        #expect(try await clerk.archived() == ["opened", "a", "b"])
        let lines = try await ledger.lines()
        #expect(lines.count == 3 && Set(lines).count == 3)
        #expect(try await !description(node).contains("undelivered"))
    }

    @Test("An absent actor is not created by use, and a failed call is stored with its sender")
    func absentActorIsNotCreatedByUse() async throws {
        let node = try await TestNode(Firm())
        try await node.client.clerk("c").perform(["a", "key"])
        try await node.settle()
        let error = await #expect(throws: ActorError.self) {
            try await node.client.ledger("acme", "1").lines()
        }
        #expect(error?.code == "not_found")
        let text = try await description(node)
        #expect(text.contains(#""undelivered":{"count":2"#) && text.contains(#""action":"addKey""#))
    }

    @Test("An explicit kind with an input is never created without one")
    func explicitCreationRequiresTheInput() async throws {
        let node = try await TestNode(Firm())
        let ledger = node.client.ledger("acme", "1")
        let early = await #expect(throws: ActorError.self) {
            try await node.sendWebhook("paid", of: \.ledger, body: "")
        }
        let empty = await #expect(throws: ActorError.self) { try await ledger.create() }
        #expect(early?.httpStatus == 404 && empty?.httpStatus == 400)
        #expect(try await ledger.create("opened"))
        try await node.sendWebhook("paid", of: \.ledger, body: "")
    }

    @Test("A deploy replaces the test node's webhooks")
    func deployReplacesWebhooks() async throws {
        var earlier = Firm()
        earlier.ledger.webhooks = []
        let node = try await TestNode(earlier)
        try await node.client.ledger("acme", "1").create("opened")
        await #expect(throws: ActorError.self) { try await node.sendWebhook("paid", of: \.ledger, body: "") }
        try node.deploy(Firm())
        try await node.sendWebhook("paid", of: \.ledger, body: "")
    }

    private func description(_ node: TestNode<Firm>) async throws -> String {
        try await node.client.connection.describe(#require(ActorAddress(path: "clerk/c"))).text
    }

    @Test("A parked actor is destroyed only after its release, so that onDestroy runs")
    func destructionWaitsForAParkedActor() async throws {
        let node = try await TestNode(Firm())
        let clerk = node.client.clerk("c")
        let ledger = node.client.ledger("acme", "1")
        try await ledger.create("new")
        _ = try await ledger.steer(.park(reason: "audit"))
        try await clerk.perform(["destroy"])
        try await node.settle()
        node.crash()
        _ = try await ledger.steer(.release)
        try await node.advance(by: .seconds(10))
        #expect(try await clerk.archived() == ["new"])
    }

    @Test("Only schedules and actors call an internal action, under any of its names")
    func onlySchedulesAndActorsCallInternalActions() async throws {
        let node = try await TestNode(Firm())
        let ledger = node.client.ledger("acme", "1")
        let address = try #require(ActorAddress(path: "ledger/acme/1"))
        try await ledger.create("new")
        for name in ["add", "append", "addKey"] {
            let error = await #expect(throws: ClientError.self) {
                try await node.client.connection.call(address, name, Payload(#""x""#))
            }
            #expect("\(error as Any)".contains("is internal"))
        }
        try await ledger.plan()
        try await node.client.clerk("c").relay(1)
        try await node.advance(by: .hours(1))
        #expect(try await ledger.lines().count == 3)
    }

    @Test("A run pages through one tenant's actors in a cluster")
    func runPagesThroughOneTenant() async throws {
        let cluster = try await TestCluster(Firm())
        for key in [["acme", "1"], ["acme", "2"], ["acme", "3"], ["acme2", "4"]] {
            try await cluster.client.ledger(key).create(key[1])
        }
        try await cluster.client.audit("acme").create()
        #expect(try await cluster.client.audit("acme").awaitRun() == ["1", "2", "3"])
        await cluster.stop()
    }

    @Test("A watch returns a page only after a change")
    func watchReturnsOnlyChangedPages() async throws {
        let node = try await TestNode(Firm())
        var pages = node.client.ledger.watch(every: .milliseconds(1)).makeAsyncIterator()
        #expect(try await pages.next()?.actors.count == 0)
        let creation = Task {
            try await Task.sleep(for: .milliseconds(300))
            try await node.client.ledger("a").create("new")
        }
        #expect(try await pages.next()?.actors.first?.state?.lines == ["new"])
        try await creation.value
    }
}
