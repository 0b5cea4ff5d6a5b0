#if SYSTEM_TIER
import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

/// A gate at which user code waits until the test opens it. It ignores cancellation.
private final class ManualGate: Sendable {
    private let isOpen = Atomic<Bool>(false)
    func open() { isOpen.store(true, ordering: .relaxed) }
    func wait() async { while !isOpen.load(ordering: .relaxed) { await Task.yield() } }
}

@Suite("Losing ownership of a partition", .systemTier)
struct EpochEndTests {
    @Test("R5: a step result that arrives after its epoch is dropped, and the next owner retries")
    func lateStepResultIsDropped() async throws {
        let stop = ManualGate()
        let node = try MovingNode { workflow, log in
            defer { log.record("left") }
            let value = try await workflow.step("long") {
                log.record("long")
                await stop.wait()
                log.record("done")
                return 7
            }
            try await workflow.turn("keep") { $0.state.count = value }
        }
        await node.acquirePartition()
        #expect(try await node.perform(.getOrCreate(input: nil)) == "created")
        await node.waitUntil { node.effectCount("long") == 1 }
        node.store.standDown(node.partition)
        // Losing ownership must make the workflow function exit, even though its step is still running.
        #expect(await node.waitUntil { node.effectCount("left") == 1 })
        #expect(node.effectCount("done") == 0)
        let end = node.store.base.logEnd(of: node.partition)
        node.store.holdCommits()
        node.store.becomeOwner(node.partition)
        await node.settle()
        stop.open()
        await node.waitUntil { node.effectCount("done") == 1 }
        await node.settle()
        #expect(node.store.lateAppendCount == 0)
        #expect(node.store.uncommittedCount(node.partition) == 1)
        #expect(node.store.base.logEnd(of: node.partition) == end)
        node.store.resumeCommits()
        #expect(await node.waitUntil { (try? await node.perform(.count)) == "7" })
        #expect(node.effectCount("long") == 2)
        #expect(await node.waitUntil { node.effectCount("left") == 2 })
        try await node.host.stop()
    }

    @Test("R17 A12: uncommitted replies, events, turns and steps have no effect after the epoch ends")
    func uncommittedWorkHasNoEffect() async throws {
        let node = try MovingNode { workflow, log in
            do {
                try await workflow.step("first") { log.record("first") }
                log.record("beyond")
                _ = try await workflow.next("take", from: \.jobs)
                try await workflow.turn("note") { $0.state.notes.append("taken") }
                try await workflow.step("second") { log.record("second") }
            } catch {
                log.record("caught")
                // Attempt a turn after the epoch has ended. The host must reject it.
                try await workflow.turn("late") { $0.state.notes.append("late") }
            }
        }
        await node.acquirePartition()
        let receivedEvents = MovingNode.Replies()
        _ = try node.host.subscribe(to: "changed", of: MovingNode.address("a")) {
            receivedEvents.note($0.ending.map { "\($0.group).\($0.code)" } ?? $0.payload.text)
        }
        _ = try await node.perform(.add())
        await node.waitUntil { node.effectCount("beyond") == 1 }
        await node.settle()
        node.store.holdCommits()
        try node.submit("two", .add())
        try node.submit("count", .count)
        try node.submit("send", .send(queue: "jobs", body: Payload(#""x""#)))
        try node.submit("get", .describe)
        await node.settle()
        #expect(node.store.uncommittedCount(node.partition) >= 2)
        node.store.standDown(node.partition)
        let moved = await node.replies(4).sorted()
        #expect(moved == ["count", "get", "send", "two"].map { "\($0): node.moved" })
        #expect(receivedEvents.all == ["1", "node.moved"])
        await node.waitUntil { node.effectCount("caught") == 1 }
        await node.settle()
        // The new epoch reuses log positions. Committing them must not release the old epoch's output.
        node.store.becomeOwner(node.partition)
        node.store.resumeCommits()
        await node.waitUntil { await node.host.servedPartitions() == [node.partition] }
        #expect(try await node.perform(.count) == "1")
        #expect(try await node.perform(.add(10)) == "11")
        #expect(try await node.perform(.action("notes", input: .null)) == "[]")
        await node.settle()
        #expect(node.replies.all.count == 4)
        #expect(receivedEvents.all == ["1", "node.moved"])
        #expect(node.effectCount("first") == 1 && node.effectCount("second") == 0)
        #expect(node.store.lateAppendCount == 0)
        _ = try await node.perform(.send(queue: "jobs", body: Payload(#""x""#)))
        #expect(
            await node.waitUntil {
                (try? await node.perform(.action("notes", input: .null))) == #"["taken"]"#
            })
        try await node.host.stop()
    }

    @Test("A13: a request retried after a failover runs once, whether or not its record survived")
    func retryAfterFailoverRunsOnce() async throws {
        let node = try MovingNode()
        await node.acquirePartition()
        let session = SessionID(high: 1, low: 1)
        func identity(_ sequence: UInt64) -> RequestIdentity {
            .session(session, sequence: sequence, acknowledged: 0)
        }
        _ = try await node.perform(.add(), as: identity(1))
        for (sequence, kept) in [(2, 1), (3, 0)] {
            node.store.holdCommits()
            try node.submit("\(sequence)", .add(), as: identity(UInt64(sequence)))
            await node.settle()
            #expect(node.store.uncommittedCount(node.partition) == 1)
            node.store.standDown(node.partition, keeping: kept)
            #expect(await node.replies(sequence - 1).last == "\(sequence): node.moved")
            node.store.resumeCommits()
            await node.acquirePartition()
            #expect(try await node.perform(.count) == "\(kept == 1 ? sequence : sequence - 1)")
            for _ in 0..<2 {
                let received = try await node.perform(.add(), as: identity(UInt64(sequence)))
                #expect(received == "\(sequence)")
            }
        }
        #expect(try await node.perform(.add(), as: identity(1)) == "1")
        #expect(try await node.perform(.count) == "3")
        try await node.host.stop()
    }

    @Test("W35: a sleeping run wakes only on the node that owns its partition")
    func runWakesOnlyOnOwner() async throws {
        let node = try MovingNode { workflow, log in
            try await workflow.sleep("night", for: .seconds(100))
            log.record("awake")
            try await workflow.turn("keep") { $0.state.count = 1 }
        }
        await node.acquirePartition()
        _ = try await node.perform(.getOrCreate(input: nil))
        #expect(await node.waitUntil { await node.host.status().text.contains(#""timers":1,"#) })
        await node.settle()
        node.store.standDown(node.partition)
        #expect(
            await node.waitUntil {
                let status = await node.host.status().text
                return status.contains(#""actorsAwake":0,"timers":0,"#)
            })
        node.clock.advance(by: .seconds(1_000))
        await node.settle()
        #expect(node.effectCount("awake") == 0)
        #expect(node.store.lateAppendCount == 0)
        await node.acquirePartition()
        #expect(await node.waitUntil { (try? await node.perform(.count)) == "1" })
        #expect(node.effectCount("awake") == 1)
        try await node.host.stop()
    }

    @Test("A10 A13: a waiting sender gets node.moved, and can continue to wait at the next owner")
    func waitingSenderFollowsOwner() async throws {
        let node = try MovingNode { workflow, _ in
            let message = try await workflow.next("go", from: \.jobs)
            _ = message
            let ask = try await workflow.next("ask", from: \.asks)
            try await ask.complete("re: \(ask.body)")
        }
        await node.acquirePartition()
        let identity = RequestIdentity.key("ask")
        try node.submit("ask", .ask("x"), as: identity)
        let left = try node.submit("left", .ask("y"))
        await node.settle()
        #expect(node.replies.all == [])
        node.host.abandon(left)
        node.store.standDown(node.partition)
        #expect(await node.replies(1) == ["ask: node.moved"])
        await node.acquirePartition()
        try node.submit("again", .ask("x"), as: identity)
        await node.settle()
        #expect(node.replies.all.count == 1)
        _ = try await node.perform(.send(queue: "jobs", body: Payload(#""go""#)))
        #expect(await node.replies(2).last == #"again: completed "re: x""#)
        try await node.host.stop()
    }

    @Test("W7: a stalled run stays stalled in every epoch, and its actor serves actions")
    func stalledRunStaysStalled() async throws {
        let runs = Atomic<Int>(0)
        let node = try MovingNode { workflow, _ in
            // Simulate a deployment of incompatible code after the first execution.
            if runs.add(1, ordering: .relaxed).newValue == 1 {
                _ = try await workflow.next("wait", from: \.jobs)
                try await workflow.step("done") {}
                _ = try await workflow.next("more", from: \.jobs)
            } else {
                try await workflow.step("other") {}
            }
        }
        await node.acquirePartition()
        _ = try await node.perform(.send(queue: "jobs", body: Payload(#""x""#)))
        await node.waitUntil { (try? await node.perform(.history))?.contains("done") ?? false }
        for round in 1...3 {
            node.store.standDown(node.partition)
            await node.acquirePartition()
            #expect(
                await node.waitUntil { (try? await node.perform(.describe))?.contains("stalled") ?? false })
            #expect(try await node.perform(.add()) == "\(round)")
        }
        #expect(node.store.lateAppendCount == 0)
        try await node.host.stop()
    }

    @Test("A5: a request that waited for an unloading actor can safely be sent to the next owner")
    func queuedRequestCanBeResent() async throws {
        let node = try MovingNode(settings: HostSettings(shards: 1, idleOverride: .zero))
        await node.acquirePartition()
        node.store.holdApplying()
        _ = try await node.perform(.getOrCreate(input: nil))
        await node.settle()
        try node.submit("parked", .add())
        await node.settle()
        #expect(node.replies.all == [])
        node.store.standDown(node.partition)
        #expect(await node.replies(1) == ["parked: node.not_owner"])
        node.store.apply(node.partition)
        await node.settle()
        await node.acquirePartition()
        node.store.apply(node.partition)
        try node.submit("again", .add())
        await node.settle()
        node.store.apply(node.partition)
        #expect(await node.replies(2).last == "again: 1")
        try await node.host.stop()
    }

    @Test("A40: active, queued and starting subscriptions all end with an error when the epoch ends")
    func subscriptionsEndWithEpoch() async throws {
        let node = try MovingNode()
        let address = try MovingNode.address("a")
        func subscribe(_ name: String, _ event: String = "kept") throws -> RequestToken {
            try node.host.subscribe(to: event, of: address) { [replies = node.replies] delivery in
                let text = delivery.ending.map { "\($0.group).\($0.code)" } ?? delivery.payload.text
                replies.note("\(name): \(text)")
            }
        }
        _ = try subscribe("early")
        #expect(await node.replies(1) == ["early: node.not_owner"])
        node.store.holdServing()
        node.store.becomeOwner(node.partition)
        _ = try subscribe("waiting")
        let gone = try subscribe("gone")
        await node.settle()
        node.host.abandon(gone)
        node.store.standDown(node.partition)
        #expect(await node.replies(2).last == "waiting: node.not_owner")
        node.store.becomeOwner(node.partition)
        _ = try subscribe("patient")
        node.store.serve(node.partition)
        _ = try await node.perform(.add())
        #expect(await node.replies(3).last == "patient: 1")
        node.store.holdCommits()
        try node.submit("add", .add())
        _ = try subscribe("beginning")
        await node.settle()
        node.store.standDown(node.partition)
        let received = await node.replies(6).dropFirst(3).sorted()
        #expect(received == ["add", "beginning", "patient"].map { "\($0): node.moved" })
        node.store.becomeOwner(node.partition)
        node.store.commit(node.partition)
        node.store.serve(node.partition)
        node.store.resumeCommits()
        _ = try subscribe("again", "changed")
        _ = try await node.perform(.add())
        #expect(await node.replies(7).last == "again: 2")
        try await node.host.stop()
    }

    @Test("A11: an asynchronous action has no further effect after its epoch ends")
    func asyncActionEndsWithEpoch() async throws {
        let stops = [ManualGate(), ManualGate()]
        let node = try MovingNode(registry: { SlowActor.Kinds(slow: SlowActor(log: $0, stops: stops)) })
        await node.acquirePartition()
        let act = ActorRequest.Operation.action("act", input: .null)
        _ = try await node.perform(.getOrCreate(input: nil), kind: "slow")
        let identity = RequestIdentity.key("act")
        try node.submit("act", act, kind: "slow", as: identity)
        await node.waitUntil { node.effectCount("first turn") == 1 }
        // Hold commits, so that the action's second turn is appended but not committed.
        node.store.holdCommits()
        stops[0].open()
        await node.waitUntil { node.store.uncommittedCount(node.partition) == 1 }
        node.store.standDown(node.partition)
        #expect(await node.replies(1) == ["act: node.moved"])
        #expect(await node.waitUntil { node.effectCount("second turn lost") == 1 })
        node.store.becomeOwner(node.partition)
        node.store.resumeCommits()
        stops[1].open()
        #expect(
            await node.waitUntil {
                node.effectCount("state lost") == 1 && node.effectCount("third turn lost") == 1
            })
        await node.settle()
        #expect(node.store.lateAppendCount == 0)
        #expect(try await node.perform(act, kind: "slow", as: identity) == "actor.action_interrupted")
        #expect(node.effectCount("first turn") == 1)
        try await node.host.stop()
    }

    @Test("A stop that waits for a commit is not held up by the end of the epoch")
    func epochEndDoesNotBlockStop() async throws {
        let node = try MovingNode()
        await node.acquirePartition()
        _ = try await node.perform(.add())
        node.store.holdCommits()
        try node.submit("two", .add())
        await node.waitUntil { node.store.uncommittedCount(node.partition) >= 1 }
        async let stopped: Void = node.host.stop()
        await node.settle()
        node.store.standDown(node.partition)
        try await stopped
        #expect(node.replies.all == ["two: node.moved"])
    }
}

/// An actor whose asynchronous action runs three turns, and logs whether each one succeeded.
private struct SlowActor: DurableActor {
    struct Kinds: Registry {
        let slow: SlowActor
        init() { slow = SlowActor(log: EffectLog(), stops: []) }
        init(slow: SlowActor) { self.slow = slow }
    }
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let act = AsyncAction<NoInput, Int> { context in
            let log = context.definition.log
            func attempt<Value: Sendable>(
                _ name: String, _ body: () async throws -> Value
            ) async throws -> Value {
                do {
                    let value = try await body()
                    log.record(name)
                    return value
                } catch {
                    log.record("\(name) lost")
                    throw error
                }
            }
            _ = try await attempt("first turn") { try await context.turn { $0.state.count += 1 } }
            await context.definition.stops[0].wait()
            do {
                _ = try await attempt("second turn") { try await context.turn { $0.state.count += 1 } }
            } catch {
                await context.definition.stops[1].wait()
                _ = try? await attempt("state") { try await context.state }
                _ = try? await attempt("third turn") { try await context.turn { $0.state.count += 100 } }
                throw error
            }
            return try await attempt("third turn") {
                try await context.turn { turn in
                    turn.state.count += 1
                    return turn.state.count
                }
            }
        }
    }
    let log: EffectLog
    let stops: [ManualGate]
}
#endif
