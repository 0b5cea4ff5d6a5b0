import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Logging
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("The output gate and actors that are being unloaded")
struct GateTests {
    @Test("A12 A40 W3: replies and events wait for the commit, and then arrive in order")
    func outputWaitsForCommit() async throws {
        let node = try HeldHost()
        _ = try node.host.subscribe(to: "changed", of: node.address) { [arrivals = node.arrivals] in
            arrivals.note("event \($0.payload.text)")
        }
        try node.submit("created", .getOrCreate(input: nil))
        #expect(await node.arrivals(1) == ["created: 0"])
        node.store.holdDurable()
        try node.submit("one", .action("add", input: Payload("1")))
        try node.submit("read", .action("count", input: .null))
        try node.submit("refused", .action("refuse", input: Payload("5")))
        await node.settle()
        try node.submit("two", .action("add", input: Payload("1")))
        try node.submit("sent", .send(queue: "jobs", body: Payload(#""x""#)))
        await node.settle()
        #expect(node.arrivals.all.count == 1)
        let waiting = node.store.heldCommitCount
        #expect(waiting >= 2)
        node.store.releaseDurable(1)
        await node.settle()
        #expect(node.arrivals.all.dropFirst() == ["event 1", "one: 1", "read: 1", "refused: user.too_late"])
        node.store.releaseDurable()
        await node.settle()
        #expect(node.arrivals.all.dropFirst(5).prefix(2) == ["event 2", "two: 2"])
        #expect(node.arrivals.all.count == 8)
        try await node.host.stop()
    }

    @Test("A41 R17: an observer receives no change before its commit")
    func observerWaitsForCommit() async throws {
        let node = try HeldHost()
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        _ = try node.host.subscribe(to: ClientWire.changesEvent, of: node.address) {
            [arrivals = node.arrivals] in
            let count = $0.payload.text.split(separator: #""count":"#).last?.prefix(1) ?? ""
            arrivals.note("told \(count)")
        }
        #expect(await node.arrivals(2).last == "told 0")
        node.store.holdDurable()
        for name in ["one", "two"] {
            try node.submit(name, .action("add", input: Payload("1")))
            await node.settle()
        }
        #expect(node.arrivals.all.count == 2)
        // Commit only the first change. The observer must not be notified yet, because it would see the
        // uncommitted second change.
        node.store.releaseDurable(1)
        await node.settle()
        #expect(node.arrivals.all.dropFirst(2) == ["one: 1"])
        node.store.releaseDurable()
        #expect(await node.arrivals(5).dropFirst(3).sorted() == ["told 2", "two: 2"])
        try await node.host.stop()
    }

    @Test("A12: a description contains only committed state")
    func descriptionShowsCommittedState() async throws {
        let node = try HeldHost()
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        node.store.holdDurable()
        try node.submit("one", .action("add", input: Payload("1")))
        try node.submit("seen", .describe)
        try node.submit("got", .getOrCreate(input: nil))
        await node.settle()
        try node.submit("two", .action("add", input: Payload("1")))
        await node.settle()
        node.store.releaseDurable(1)
        await node.settle()
        #expect(node.arrivals.all.dropFirst() == ["one: 1", "seen: 1", "got: 1"])
        node.store.releaseDurable()
        try await node.host.stop()
    }

    @Test("A12: a duplicate key error waits until the first creation is durable")
    func duplicateKeyErrorWaitsForCommit() async throws {
        let node = try HeldHost()
        node.store.holdDurable()
        try node.submit("first", .create(input: nil))
        try node.submit("second", .create(input: nil))
        await node.settle()
        #expect(node.arrivals.all == [])
        node.store.releaseDurable()
        #expect(await node.arrivals(2) == ["first: 0", "second: actor.duplicate_key"])
        try await node.host.stop()
    }

    @Test("A12 A31: a request with a zero timeout returns only after its message is durable")
    func zeroTimeoutWaitsForDurability() async throws {
        let node = try HeldHost { workflow, _ in _ = try await workflow.next("never", from: \.jobs) }
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        node.store.holdDurable()
        try node.submit("ask", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: 0))
        await node.settle()
        #expect(node.arrivals.all.count == 1)
        node.store.releaseDurable()
        #expect(await node.arrivals(2).last == "ask: timedOut")
        try await node.host.stop()
    }

    @Test("A12: a request learns that the run has ended only after the end is durable")
    func runEndWaitsForCommit() async throws {
        let node = try HeldHost { workflow, _ in _ = try await workflow.next("take", from: \.jobs) }
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        await node.settle()
        node.store.holdDurable()
        try node.submit("sent", .send(queue: "jobs", body: Payload(#""x""#)))
        await node.settle()
        node.store.releaseDurable(1)
        await node.settle()
        try node.submit("ask", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: nil))
        await node.settle()
        #expect(!node.arrivals.all.contains("ask: actor.run_ended"))
        node.store.releaseDurable()
        #expect(await node.arrivals(3).last == "ask: actor.run_ended")
        try await node.host.stop()
    }

    @Test("A7: a graceful stop fails the requests that wait for an actor to unload")
    func stopFailsQueuedRequests() async throws {
        let node = try HeldHost(idle: .zero)
        node.store.holdApplied()
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        await node.settle()
        try node.submit("parked", .action("add", input: Payload("1")))
        await node.settle()
        #expect(node.arrivals.all.count == 1)
        try await node.host.stop()
        #expect(node.arrivals.all.last == "parked: node.stopping")
    }

    @Test("A7 A5: requests that arrive during unloading are served in order by the next activation")
    func nextActivationServesQueuedRequests() async throws {
        let node = try HeldHost(idle: .zero)
        node.store.holdApplied()
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        await node.settle()
        for number in 1...3 { try node.submit("\(number)", .action("add", input: Payload("1"))) }
        await node.settle()
        #expect(node.arrivals.all.count == 1)
        node.store.releaseApplied()
        #expect(await node.arrivals(4).dropFirst() == ["1: 1", "2: 2", "3: 3"])
        try await node.host.stop()
    }

    @Test("A63: a request that has not started by its deadline fails without running")
    func expiredRequestDoesNotRun() async throws {
        let node = try HeldHost(idle: .zero)
        let add = ActorRequest.Operation.action("add", input: Payload("1"))
        try node.submit("none", add, timeLeftMillis: 0)
        #expect(await node.arrivals(1) == ["none: request.deadline_exceeded"])
        node.store.holdApplied()
        try node.submit("created", .getOrCreate(input: nil), timeLeftMillis: .max)
        _ = await node.arrivals(2)
        await node.settle()
        try node.submit("short", add, timeLeftMillis: 999)
        try node.submit("long", add, timeLeftMillis: 1_001)
        try node.submit("patient", add)
        await node.settle()
        node.clock.advance(by: .seconds(1))
        await node.settle()
        node.store.releaseApplied()
        let told = await node.arrivals(5).dropFirst(2)
        #expect(told == ["short: request.deadline_exceeded", "long: 1", "patient: 2"])
        try await node.host.stop()
    }

    @Test("A5: a request abandoned during unloading does not keep the actor awake")
    func abandonedRequestAllowsHibernation() async throws {
        let node = try HeldHost(idle: .zero) { workflow, _ in
            _ = try await workflow.next("never", from: \.jobs)
        }
        node.store.holdApplied()
        try node.submit("created", .getOrCreate(input: nil))
        _ = await node.arrivals(1)
        await node.settle()
        let token = try node.submit(
            "ask", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: nil))
        await node.settle()
        node.host.abandon(token)
        await node.settle()
        node.store.releaseApplied()
        await node.settle()
        #expect(await node.host.status().text.contains(#""actorsAwake":0"#))
        try await node.host.stop()
    }

    @Test("A5: evicted actors keep their state and serve requests")
    func evictedActorsKeepState() async throws {
        let node = try HeldHost(liveActorsMax: 1)
        for key in ["a", "b", "c", "d"] { try node.submit("created", .getOrCreate(input: nil), key: key) }
        _ = await node.arrivals(4)
        await node.settle()
        for round in 1...3 {
            for key in ["a", "b", "c", "d"] {
                let before = node.arrivals.all.count
                try node.submit("add", .action("add", input: Payload("1")), key: key)
                let seen = await node.arrivals(before + 1)
                #expect(seen.last == "add: \(round)")
            }
        }
        try await node.host.stop()
    }

    #if SYSTEM_TIER
    @Test("A2: destroying an actor fails waiting requests, deletes its state and frees its key", .systemTier)
    func destroyFailsWaitingRequests() async throws {
        let node = try HeldHost { workflow, _ in
            try await workflow.step("long", timeout: nil) { try await Task.sleep(for: .seconds(3_600)) }
        }
        try node.submit("created", .getOrCreate(input: Payload(#"{"start":5}"#)))
        try node.submit("ask", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: nil))
        try node.submit("add", .action("add", input: Payload("1")))
        _ = await node.arrivals(2)
        try node.submit("destroyed", .destroy)
        try node.submit("add", .action("add", input: Payload("1")))
        let seen = await node.arrivals(5)
        #expect(seen.contains("add: 6"))
        #expect(seen.dropFirst(2).sorted() == ["add: 1", "ask: actor.destroyed", "destroyed: destroyed"])
        try await node.host.stop()
    }
    #endif
}
