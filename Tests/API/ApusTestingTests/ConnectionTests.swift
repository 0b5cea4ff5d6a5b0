import Apus
import ApusBase
import ApusClient
import ApusProtocol
import ApusTesting
import Testing

@Suite(.timeLimit(.minutes(2))) struct ConnectionTests {
    private func makeNode(
        _ options: ConnectionOptions = ConnectionOptions()
    ) async throws -> TestNode<Lounges> {
        try await TestNode(Lounges(lounge: Lounge(connectionOptions: options)), timeout: .seconds(60))
    }

    private func hookLog(_ node: TestNode<Lounges>) async throws -> [String] {
        try await node.settle()
        return try await node.client.lounge("a").snapshot().state.log
    }

    private func thrownError(_ body: () async throws -> Void) async -> ActorError? {
        await #expect(throws: ActorError.self) { try await body() }
    }

    @Test("Each audience reaches exactly its connections")
    func eachAudienceReachesExactlyItsConnections() async throws {
        let node = try await makeNode()
        let ada = try await UserTab(node.user("ada"))
        let tab = try await UserTab(node.user("ada"), tag: "red")
        let bob = try await UserTab(node.user("bob"), tag: "red")
        for (audience, name) in [
            ("all", ""), ("others", ""), ("sender", ""), ("user", "ada"), ("tag", "red"),
            ("connection", "\(bob.connection.id)"), ("user", "nobody"),
        ] {
            try await ada.lounge.say(.init(text: audience, audience: audience, name: name))
        }
        _ = await thrownError { try await ada.lounge.say(.init(text: "fail")) }
        #expect(try await ada.lounge.say(.init(text: "end")) == 8, "the failed turn left the state unchanged")
        #expect(try await ada.events(before: "end") == ["all", "sender", "user"])
        #expect(try await tab.events(before: "end") == ["all", "others", "user", "tag"])
        #expect(try await bob.events(before: "end") == ["all", "others", "tag", "connection"])
        #expect(try await node.client.lounge("a").say(.init(text: "x", audience: "sender")) == -1)
    }

    @Test("A connection survives lost sockets, hibernation, crashes and deploys")
    func aConnectionSurvivesLostSocketsHibernationCrashesAndDeploys() async throws {
        let node = try await makeNode()
        let ada = try await UserTab(node.user("ada"))
        let bob = try await UserTab(node.user("bob"))
        try await ada.lounge.announce("1")
        bob.user.goOffline()
        try await ada.lounge.say(.init(text: "2", audience: "user", name: "bob"))
        try await node.advance(by: .seconds(100))
        node.crash()
        try await ada.lounge.announce("3")
        bob.user.goOnline()
        try await node.advance(by: .hours(1))
        try node.deploy(Lounges())
        try await node.advance(by: .hours(1))
        #expect(try await ada.lounge.say(.init(text: "end")) == 2)
        #expect(try await bob.events(before: "end") == ["1", "2", "3"])
        #expect(try await ada.events(before: "end") == ["1", "3"])
        #expect(try await hookLog(node) == ["+ada", "+bob"])
    }

    @Test("Resuming, signals and idle connections do not wake the actor")
    func resumingSignalsAndIdleConnectionsDoNotWakeTheActor() async throws {
        let node = try await makeNode()
        let ada = try await UserTab(node.user("ada"))
        let bob = try await UserTab(node.user("bob"))
        try await node.advance(by: .hours(1))
        node.crash()
        bob.user.goOffline()
        try await node.advance(by: .seconds(60))
        bob.user.goOnline()
        try await node.advance(by: .hours(1))
        try await ada.connection.signal(\.typing, "hel")
        var signals = bob.connection.signals(\.typing).makeAsyncIterator()
        let signal = try await signals.next()
        #expect(signal?.value == "hel" && signal?.user == "ada" && signal?.connection == ada.connection.id)
        let snapshot = try await node.client.lounge("a").snapshot()
        #expect(snapshot.state.wakes == 1 && !snapshot.awake)

        try await ada.lounge.nudge("from the actor")
        var own = ada.connection.signals(\.typing).makeAsyncIterator()
        let first = try await own.next()
        #expect(first?.value == "from the actor" && first?.user == nil, "a sender does not get its signal")
    }

    @Test("An unreachable client times out once and rejoins", arguments: [false, true])
    func anUnreachableClientTimesOutOnceAndRejoins(crashes: Bool) async throws {
        let node = try await makeNode()
        let ada = try await UserTab(node.user("ada"))
        let bob = try await UserTab(node.user("bob"))
        try await node.advance(by: .hours(1))
        bob.user.goOffline()
        if crashes { node.crash() }
        try await node.advance(by: .seconds(119))
        #expect(try await hookLog(node) == ["+ada", "+bob"])
        try await node.advance(by: .seconds(2))
        try await ada.waitForPresence(["ada": "new"])
        node.crash()
        try await node.advance(by: .hours(1))
        #expect(try await hookLog(node) == ["+ada", "+bob", "-bob timed_out 0"])

        bob.user.goOnline()
        var gaps = bob.connection.gaps.makeAsyncIterator()
        #expect(try await gaps.next() != nil)
        try await ada.waitForPresence(["ada": "new", "bob": "new"])
    }

    @Test("Tabs count as one user and the latest presence wins")
    func tabsCountAsOneUserAndTheLatestPresenceWins() async throws {
        let node = try await makeNode()
        let first = try await UserTab(node.user("ada"))
        let second = try await UserTab(node.user("ada"))
        let bob = try await UserTab(node.user("bob"))
        #expect(bob.connection.presence.mapValues(\.mood) == ["ada": "new", "bob": "new"])
        try await second.lounge.feel("calm")
        try await first.lounge.feel("busy")
        try await bob.waitForPresence(["ada": "busy", "bob": "new"])
        #expect(try await bob.lounge.moods() == ["ada": "busy", "bob": "new"])
        await first.connection.close()
        try await bob.waitForPresence(["ada": "calm", "bob": "new"])
        await second.connection.close()
        try await bob.waitForPresence(["bob": "new"])
        #expect(try await hookLog(node).suffix(2) == ["-ada left 0", "-ada left 0"])
    }

    @Test("A closed client gets its last events and the reason even if it was offline")
    func aClosedClientGetsItsLastEventsAndTheReasonEvenIfItWasOffline() async throws {
        let node = try await makeNode()
        let online = try await UserTab(node.user("eve"))
        let offline = try await UserTab(node.user("eve"))
        offline.user.goOffline()
        try await node.client.lounge("a").kick("eve")
        #expect(try await online.events(before: "goodbye") == [])
        let closed = await thrownError { _ = try await online.events(before: "after") }
        #expect(closed?.message == "banned" && closed?.metadata["reason"] == "closed_by_actor")
        try await node.advance(by: .hours(1))
        node.crash()
        offline.user.goOnline()
        #expect(await thrownError { _ = try await offline.events(before: "after") } == closed)
        #expect(
            try await hookLog(node).suffix(3) == ["+eve", "-eve closed_by_actor 0", "-eve closed_by_actor 0"])
    }

    @Test("Replacement and destruction each run the hook once")
    func replacementAndDestructionEachRunTheHookOnce() async throws {
        let node = try await makeNode()
        let old = try await UserTab(node.user("ada"))
        let new = try await UserTab(old.user)
        let bob = try await UserTab(node.user("bob"))
        #expect(await thrownError { _ = try await old.events(before: "") }?.metadata["reason"] == "replaced")
        await old.connection.close()
        #expect(try await new.lounge.users() == ["ada", "bob"])
        try await node.client.lounge("a").destroy()
        #expect(
            await thrownError { _ = try await bob.events(before: "") }?.metadata["reason"]
                == "actor_destroyed")
        node.crash()
        try await node.advance(by: .hours(1))
        let departures = try await node.client.porter("porter").snapshot().state.departures
        #expect(departures == ["ada replaced", "ada actor_destroyed", "bob actor_destroyed"])
    }

    @Test("A parked actor runs the hook after its release")
    func aParkedActorRunsTheHookAfterItsRelease() async throws {
        let node = try await makeNode()
        let ada = try await UserTab(node.user("ada"))
        let bob = try await UserTab(node.user("bob"))
        try await node.client.lounge("a").steer(.park(reason: "test"))
        await bob.connection.close()
        try await ada.waitForPresence(["ada": "new"])
        try await node.advance(by: .hours(1))
        #expect(try await hookLog(node) == ["+ada", "+bob"])
        try await node.client.lounge("a").steer(.release)
        try await node.advance(by: .seconds(1))
        #expect(try await hookLog(node) == ["+ada", "+bob", "-bob left 0"])
    }

    @Test("An actor expires only after its last connection")
    func anActorExpiresOnlyAfterItsLastConnection() async throws {
        let lounge = Lounge(retention: RetentionPolicy(idle: .hours(1)))
        let node = try await TestNode(Lounges(lounge: lounge), timeout: .seconds(60))
        let ada = try await UserTab(node.user("ada"))
        try await node.advance(by: .hours(5))
        #expect(try await hookLog(node) == ["+ada"])
        await ada.connection.close()
        try await node.advance(by: .hours(2))
        #expect(await thrownError { _ = try await hookLog(node) }?.is(.actorNotFound) == true)
    }

    @Test("Failing hooks change nothing")
    func failingHooksChangeNothing() async throws {
        let node = try await makeNode()
        let eve = try await node.user("eve")
        #expect(await thrownError { _ = try await UserTab(eve, tag: "banned") }?.code == "banned")
        await (try await UserTab(eve, tag: "throws")).connection.close()
        try await node.advance(by: .hours(1))
        #expect(try await hookLog(node) == ["+eve"])
        #expect(try await node.client.lounge("a").users() == [])
    }

    @Test("Only a client that missed events sees a gap")
    func onlyAClientThatMissedEventsSeesAGap() async throws {
        let node = try await makeNode(ConnectionOptions(replayEventsMax: 8))
        let ada = try await UserTab(node.user("ada"))
        let bob = try await UserTab(node.user("bob"))
        bob.user.goOffline()
        try await ada.lounge.say(.init(text: "b", audience: "user", name: "bob", count: 20))
        node.crash()
        bob.user.goOnline()
        try await node.settle()
        try await ada.lounge.say(.init(text: "a", audience: "sender", count: 20))
        try await ada.lounge.announce("end")
        #expect(try await ada.events(before: "end") == (0..<20).map { "a\($0)" })
        #expect(try await bob.events(before: "end") == (12..<20).map { "b\($0)" })
        for (guest, expected) in [(ada, false), (bob, true)] {
            await guest.connection.close()
            var gaps = guest.connection.gaps.makeAsyncIterator()
            #expect(try await (gaps.next() != nil) == expected)
        }
    }

    @Test("Errors name the exceeded limit")
    func errorsNameExceededLimit() async throws {
        let node = try await makeNode(ConnectionOptions(connectionsMax: 1, signalsPerSecond: 2))
        let bob = try await node.user("bob")
        let large = await thrownError {
            _ = try await bob.client.lounge("a").openConnection(.init(padding: 9_000))
        }
        #expect(large?.message == "the state of a connection exceeds the limit of 8192 bytes")
        let ada = try await UserTab(node.user("ada"))
        #expect(await thrownError { _ = try await UserTab(bob) }?.is(.tooManyConnections) == true)
        let long = String(repeating: "x", count: 5_000)
        #expect(
            await thrownError { try await ada.connection.signal(\.typing, long) }?.metadata["limit"] == "4096"
        )
        #expect(await thrownError { try await ada.lounge.feel(long) }?.metadata["limit"] == "1024")
        for _ in 0..<2 { try await ada.connection.signal(\.typing, "") }
        #expect(
            await thrownError { try await ada.connection.signal(\.typing, "") }?.is(.tooManySignals) == true)
        try await node.advance(by: .seconds(1))
        try await ada.connection.signal(\.typing, "")
        let porter = bob.client.porter("porter")
        #expect(
            await thrownError { _ = try await porter.openConnection() }?.is(.connectionsUnsupported) == true)
    }

    @Test("Invalid parameters create no actor")
    func invalidParametersCreateNoActor() async throws {
        let node = try await makeNode()
        let lounge = node.client.lounge("a")
        let input = Payload(#"{"number":1,"parameters":{"tag":7}}"#)
        let values = node.client.connection.stream(lounge.address, "apus:connect", input)
        #expect(await thrownError { for try await _ in values {} }?.metadata["field"] == "tag")
        #expect(await thrownError { _ = try await lounge.snapshot() }?.is(.actorNotFound) == true)
    }

    @Test("No event is lost or duplicated during failovers", arguments: 1...3 as ClosedRange<UInt64>)
    func failoversLoseAndRepeatNoEvent(
        seed: UInt64
    ) async throws {
        let cluster = try await TestCluster(Lounges(), seed: seed, timeout: .seconds(60))
        let ada = try await UserTab(cluster.user("ada"))
        let bob = try await UserTab(cluster.user("bob"))
        for round in 0..<6 {
            let lounge = ada.lounge
            async let said = lounge.say(.init(text: "\(round)", audience: "others"))
            let owner = cluster.owner(of: ada.lounge)
            cluster.kill(owner)
            #expect(try await said == round + 1)
            cluster.start(owner)
            try await cluster.advance(by: .minutes(5))
        }
        try await ada.lounge.announce("end")
        #expect(try await bob.events(before: "end") == (0..<6).map(String.init))
        #expect(try await ada.lounge.snapshot().state.log == ["+ada", "+bob"])
    }

    @Test("Memory lasts for one activation and ignores failed turns")
    func memoryLastsForOneActivationAndIgnoresFailedTurns() async throws {
        let node = try await TestNode(Lounges(lounge: Lounge(greeting: "hi")), timeout: .seconds(60))
        let lounge = node.client.lounge("a")
        #expect(try await lounge.hit(false) == "hi 1")
        _ = await thrownError { try await lounge.hit(true) }
        #expect(try await [lounge.hit(false), lounge.hits()] == ["hi 2", "hi 2"])
        try await node.advance(by: .hours(1))
        #expect(try await lounge.hits() == "hi 0")
    }
}
