import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Synchronization
import Testing

@testable import WorkflowTrials

@Suite("Observers of actors")
struct ObservingTests {
    /// A workflow that produces most kinds of history entries.
    @Sendable private static func sampleWorkflow(
        _ workflow: inout Workflow<LabActor>, _ log: EffectLog
    ) async throws {
        try await workflow.step("begin") { log.record("begin") }
        _ = try await workflow.race(
            "first",
            Branch("sleeper") { branch -> Int in
                try await branch.sleep("long", for: .seconds(900))
                return 1
            },
            Branch("worker") { branch in try await branch.step("work") { 2 } })
        _ = try await workflow.loop("rounds", state: 0) { loop, count in
            try await loop.step("work") {}
            count += 1
            return count == 3 ? .done(count) : .again
        }
        try await workflow.sleep("night", for: .seconds(60))
        _ = try await workflow.next("take", from: \.jobs)
        try await workflow.turn("note") { $0.state.count += 1 }
    }

    @Test(
        "A41: an observer matches direct reads from before an actor's creation until after its end")
    func observerAgreesWithActor() async throws {
        let (seen, _) = try await labHarness(Self.sampleWorkflow).run { node in
            let observer = try Observer(node)
            try await observer.waitUntilConsistent("that there is no actor")
            try await node.create()
            _ = try await node.settledStatus()
            try await observer.waitUntilConsistent("while it waits")
            let waiting = observer.actor.entries.count
            try await node.send("lab", "a", "jobs", #""go""#)
            _ = try await node.settledStatus()
            try await observer.waitUntilConsistent("after its end")
            let ended = observer.actor.entries.count
            _ = try await node.call("lab", "a", "add", "1")
            try await observer.waitUntilConsistent("after an action")
            _ = try await node.perform("lab", "a", .destroy)
            try await observer.waitUntilConsistent("that it is gone")
            _ = try await node.call("lab", "a", "add", "1")
            _ = try await node.settledStatus()
            try await observer.waitUntilConsistent("about the next one of that key")
            return [waiting, ended, observer.actor.entries.count]
        }
        #expect(seen[0] > 5 && seen[1] > seen[0] && seen[2] == seen[0])
    }
    @Test("A41: observers receive the changes that management commands make to older history entries")
    func observersReceiveCommandChanges() async throws {
        try await inAllModes(expecting: ["failed", "done", "done", "done"]) { workflow, log in
            try await workflow.join(
                "all", failFast: true,
                Branch("card") { branch in
                    try await branch.step("charge", retry: .upTo(1)) { try log.requireFixed() }
                },
                Branch("parcel") { branch in
                    try await branch.sleep("glue", for: .days(1))
                    try await branch.step("ship") {}
                })
        } _: { node in
            let observer = try Observer(node)
            try await node.create()
            var seen = [try await node.settledStatus()]
            try await observer.waitUntilConsistent("about the failure")
            let done = try await node.recover()
            seen.append(done)
            try await observer.waitUntilConsistent("about the recovery")
            seen.append(try await node.manage("lab", "a", .pause(reason: "")))
            try await observer.waitUntilConsistent("about the pause")
            seen.append(try await node.manage("lab", "a", .park(reason: "")))
            try await observer.waitUntilConsistent("about the parked actor")
            return seen
        }
    }

    @Test("A41: a long history is delivered on demand, in parts of at most 256 KiB")
    func longHistoryArrivesInParts() async throws {
        let sizes = try await labHarness { workflow, _ in
            for number in 0..<30 {
                try await workflow.step("step \(number)") { String(repeating: "x", count: 20_000) }
            }
        }.runWithoutCrashes { node in
            try await node.create()
            _ = try await node.settledStatus()
            let observer = try Observer(node)
            try await node.waitFor("the first part") { !observer.events.isEmpty }
            for _ in 0..<20 { await node.host.waitUntilReady() }
            #expect(observer.events.count == 1)
            try await observer.waitUntilConsistent("in the end")
            #expect(observer.events.map { $0.text.contains(#""more":true"#) } == [true, true, false])
            // Round down to KiB so that all test modes agree. A hibernated actor's description is one byte
            // longer.
            return observer.events.map { $0.bytes.count >> 10 }
        }
        #expect(sizes.count == 3 && sizes.allSatisfy { $0 < 256 }, "\(sizes)")
    }

    @Test(
        "A41: a resumed observer gets only new changes, or everything if its cursor is invalid")
    func resumedObserverGetsOnlyNewChanges() async throws {
        let seen = try await runLive { workflow, _ in
            for number in 0..<5 { try await workflow.step("step \(number)") {} }
            _ = try await workflow.next("take", from: \.jobs)
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            node.clock.advance(by: .seconds(1))
            let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
            func firstDelivery(after position: String?) async throws -> (entries: Int, position: String?) {
                let reported = Mutex<EventDelivery?>(nil)
                let subscription = try node.host.subscribe(
                    to: ClientWire.changesEvent, of: address, after: position
                ) { delivery in reported.withLock { if $0 == nil { $0 = delivery } } }
                defer { node.host.abandon(subscription) }
                try await node.waitFor("an event") { reported.withLock { $0 } != nil }
                let event = try #require(reported.withLock { $0 })
                var actor = ActorMirror()
                try actor.applyChange(event.payload)
                return (actor.entries.count, event.position)
            }
            let (all, position) = try await firstDelivery(after: nil)
            var seen = [all, try await firstDelivery(after: position).entries]
            try await node.send("lab", "a", "jobs", #""go""#)
            _ = try await node.settledStatus()
            seen.append(try await firstDelivery(after: position).entries)
            for unknown in ["", "x", "1.2", "9999.0.1.1"] {
                seen.append(try await firstDelivery(after: unknown).entries)
            }
            return seen
        }
        #expect(seen == [5, 0, 1, 6, 6, 6, 6])
    }

    @Test("A41: observing an actor neither creates nor wakes it")
    func observingDoesNotWakeActor() async throws {
        var settings = HostSettings(shards: 1, idleOverride: .zero)
        settings.observerThrottleInterval = .zero
        let host = ActorHost(
            kinds: try RegistryReader.kinds(
                of: Lab(EffectLog()) { workflow, _ in
                    _ = try await workflow.next("take", from: \.jobs)
                }), store: MemoryStore(), settings: settings, logger: quietLogger()
        ) { _ in }
        let asleep = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
        let absent = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["b"]))
        _ = try await host.perform(ActorRequest(target: asleep, operation: .create(input: nil)))
        func metric(_ name: String) async throws -> UInt64? {
            let status = await host.status()
            return try JSONSlice.members(of: status.bytes.span)[name]?.integer(in: status.bytes.span)
        }
        while try await metric("actorsAwake") != 0 { await Task.yield() }
        let reported = Mutex<[ActorAddress: Payload]>([:])
        for address in [asleep, absent] {
            _ = try host.subscribe(to: ClientWire.changesEvent, of: address) { delivery in
                reported.withLock { $0[address] = delivery.payload }
            }
        }
        while reported.withLock({ $0.count }) < 2 { await Task.yield() }
        #expect(
            reported.withLock { $0[absent]?.text.hasPrefix(#"{"actor":null,"entries":[],"retained":[]"#) }
                == true
        )
        #expect(reported.withLock { $0[asleep]?.text.contains(#""awake":false"#) } == true)
        #expect(try await metric("wakes") == 0)
        #expect(try await metric("creations") == 1)
        try await host.stop()
    }

    @Test("A41: rapid changes are batched into at most ten notifications per second")
    func rapidChangesAreBatched() async throws {
        let host = ActorHost(
            kinds: try RegistryReader.kinds(of: Lab(EffectLog()) { _, _ in }), store: MemoryStore(),
            settings: HostSettings(shards: 1), logger: quietLogger()
        ) { _ in }
        let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
        let events = Mutex<[Payload]>([])
        _ = try host.subscribe(to: ClientWire.changesEvent, of: address) { delivery in
            events.withLock { $0.append(delivery.payload) }
        }
        let start = ContinuousClock.now
        var count = 0
        while ContinuousClock.now - start < .milliseconds(350) {
            count += 1
            _ = try await host.perform(
                ActorRequest(target: address, operation: .action("add", input: Payload("1"))))
        }
        while !(events.withLock { $0.last }?.text.contains(#""count":\#(count),"#) ?? false) {
            await Task.yield()
        }
        let took = ContinuousClock.now - start
        let reported = events.withLock { $0.count }
        #expect(
            reported <= 2 + Int(took / .milliseconds(100)),
            "\(reported) events of \(count) changes in \(took)")
        try await host.stop()
    }

    @Test("A41: both active and starting observers are notified when their actor moves")
    func observersAreNotifiedOfMove() async throws {
        let node = try MovingNode()
        let address = try MovingNode.address("a")
        func observe(_ name: String) throws {
            _ = try node.host.subscribe(to: ClientWire.changesEvent, of: address) {
                [replies = node.replies] event in
                replies.note("\(name): \(event.ending.map { "\($0.group).\($0.code)" } ?? "told")")
            }
        }
        await node.acquirePartition()
        try observe("early")
        #expect(await node.replies(1) == ["early: told"])
        node.store.holdCommits()
        try node.submit("add", .add())
        await node.settle()
        try observe("late")
        await node.settle()
        node.store.standDown(node.partition)
        let reported = await node.replies(4).dropFirst().sorted()
        #expect(reported == ["add", "early", "late"].map { "\($0): node.moved" })
        try await node.host.stop()
    }
}
