import Apus
import ApusClient
import ApusTesting
import TestSupport
import Testing

private struct Tab: DurableActor {
    static let lines: DurableStream<String> = DurableStream("lines")
    static let log: DurableStream<String> = DurableStream("log", bytesMax: 1_000)

    struct State: DurableState { var total: Int = 0 }
    struct Queues: Declarations { let payment: Queue<Int> = Queue() }
    struct Actions: Declarations {
        let add: Action<Int, NoOutput> = Action { turn, amount in turn.state.total += amount }
        let note: Action<String, NoOutput> = Action { turn, text in turn.append(text, to: log) }
    }
    typealias ConnectionPresence = String

    func onConnect(
        _ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: String
    ) throws {
        guard !parameters.isEmpty else { throw ActorError("no_name", "a name is required") }
        connection.presence = parameters
    }

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        try await workflow.step("print") { (attempt: StepAttempt) async throws -> Void in
            try await attempt.emit("attempt \(attempt.number)", to: Self.lines)
            if attempt.number == 1 { throw PaperJam() }
        }
        return try await workflow.next("payment", from: \.payment).body
    }
}

private struct PaperJam: Error {}
private struct Bar: Registry { let tab: Tab = Tab() }

/// The view of an app that knows only totals of up to 127.
private struct OutdatedBar: Registry {
    struct Tab: DurableActor {
        struct Totals: Codable, Hashable { var total: Int8 }
        typealias State = RemoteState<Totals>
    }
    let tab: Tab = Tab()
}

@Suite("Observable models", .timeLimit(.minutes(5))) @MainActor struct LiveModelTests {
    @Test("The state follows creation, hibernation, failover, suspension and deletion")
    func stateStaysCurrent() async throws {
        let cluster = try await TestCluster(Bar())
        let other = try await cluster.user("ada")
        let tab = cluster.client.tab("a")
        let model = LiveState<Tab>()
        let task = Task { await model.follow(tab) }
        try await waitUntil("a missing actor") { model.exists == false }
        try await tab.add(1)
        try await waitUntil("the first total") { model.state?.total == 1 }
        try await cluster.advance(by: .minutes(5))
        cluster.kill(cluster.owner(of: tab))
        try await tab.add(1)
        try await waitUntil("the total after a failover") { model.state?.total == 2 }
        cluster.client.connection.suspend()
        try await other.client.tab("a").add(1)
        try await waitUntil("the suspension") { model.connectionStatus == .disconnected }
        #expect(model.state?.total == 2 && !model.isCurrent)
        cluster.client.connection.resume()
        try await waitUntil("the missed total") {
            model.state?.total == 3 && model.connectionStatus == .connected
        }
        try await tab.destroy()
        try await waitUntil("the deletion") { model.exists == false && model.state == nil }
        try await tab.add(9)
        try await waitUntil("the new actor") { model.state?.total == 9 }
        task.cancel()
        await task.value
        #expect(model.connectionStatus == .idle && model.error == nil)
        await cluster.stop()
    }

    @Test("A model follows only its latest actor, and recovers from a state that it cannot decode")
    func latestActorWins() async throws {
        let node = try await TestNode(Bar())
        let app = try Client(OutdatedBar.self, node: node.url)
        try await node.client.tab("a").add(1)
        try await node.client.tab("b").add(200)
        let model = LiveState<OutdatedBar.Tab>()
        let first = Task { await model.follow(app.tab("a")) }
        try await waitUntil("the first actor") { model.state?.total == 1 }
        let second = Task { await model.follow(app.tab("b")) }
        await first.value
        try await waitUntil("a decoding error") { model.error is DecodingError }
        #expect(model.state == nil && !model.isCurrent)
        try await node.client.tab("b").add(-100)
        try await waitUntil("the second actor") { model.state?.total == 100 && model.error == nil }
        await app.close()
        await second.value
        #expect(model.connectionStatus == .closed && model.state == nil)
        await node.stop()
    }

    @Test("A run reports its result, and its stream omits abandoned attempts")
    func runAndStreamComplete() async throws {
        let node = try await TestNode(Bar())
        let tab = node.client.tab("a")
        let run = LiveRun<Tab>()
        let lines = LiveStream<String>()
        let runTask = Task { await run.follow(tab) }
        let linesTask = Task { await lines.follow(Tab.lines, of: tab) }
        try await waitUntil("a missing actor") { lines.error != nil }
        try await tab.create()
        try await node.advance(by: .minutes(1))
        try await waitUntil("the wait") { run.status == .waiting && lines.values == ["attempt 2"] }
        node.crash()
        try await tab.send(7, to: \.payment)
        await linesTask.value
        #expect(lines.values == ["attempt 2"] && lines.end == .finished && lines.error == nil)
        try await waitUntil("the result") { run.status == .completed && run.output == 7 }
        runTask.cancel()
        await node.stop()
    }

    @Test(
        "A stream keeps its latest values within the limits of the node and the model", arguments: [1, 100])
    func streamIsBounded(valuesMax: Int) async throws {
        let node = try await TestNode(Bar())
        let tab = node.client.tab("a")
        let notes = (1...20).map { String(repeating: "x", count: 20_000) + "\($0)" }
        for note in notes { try await tab.note(note) }
        try await tab.note("last")
        let log = LiveStream<String>(valuesMax: valuesMax)
        let task = Task { await log.follow(Tab.log, of: tab) }
        try await waitUntil("the retained notes") { log.values.last == "last" }
        try await tab.note("new")
        try await waitUntil("the new note") { log.values.last == "new" }
        #expect(log.isTruncated && log.values.count <= min(valuesMax, notes.count))
        task.cancel()
        await node.stop()
    }

    @Test("A user is present while the task runs, and a rejected user gets the reason")
    func presenceEndsWithTask() async throws {
        let node = try await TestNode(Bar())
        let guest = try await node.user("grace")
        let own = LivePresence<Tab>()
        let other = LivePresence<Tab>()
        await own.follow(node.client.tab("a"), parameters: "")
        #expect((own.error as? ActorError)?.code == "no_name")
        let ownTask = Task { await own.follow(node.client.tab("a"), parameters: "Ada") }
        let otherTask = Task { await other.follow(guest.client.tab("a"), parameters: "Grace") }
        try await waitUntil("both users") { own.users.count == 2 && other.users == own.users }
        otherTask.cancel()
        try await waitUntil("one user") { Array(own.users.values) == ["Ada"] && other.users.isEmpty }
        ownTask.cancel()
        await node.stop()
    }

    @Test("A model that outlasts the end of its stream follows a recreated actor")
    func streamOutlastsEnd() async throws {
        let node = try await TestNode(Bar())
        let tab = node.client.tab("a")
        try await tab.note("old")
        let log = LiveStream<String>()
        let task = Task { await log.follow(Tab.log, of: tab, untilEnd: false) }
        try await waitUntil("the old note") { log.values == ["old"] && log.isCurrent }
        try await tab.destroy()
        try await waitUntil("the end") { log.end != nil }
        try await tab.note("new")
        try await waitUntil("the new note") { log.values == ["new"] && log.end == nil && log.isCurrent }
        task.cancel()
        await node.stop()
    }
}
