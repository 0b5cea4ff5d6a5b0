import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import ApusWorkflowCore
import Synchronization
import TestSupport
import Testing

@testable import WorkflowTrials

/// W11 W13: tests how a graceful stop treats running steps and steps that have not started.
@Suite("Steps during a graceful stop") struct StopTests {
    @Test("A stop lets running steps finish, and leaves later steps to the next process")
    func stopWaitsForRunningSteps() async throws {
        let isOpen = Atomic<Bool>(false)
        let harness = WorkflowHarness<Lab>(stepStopTimeout: .seconds(3_600)) {
            Lab($0) { workflow, log in
                try await workflow.step("one", timeout: nil) {
                    log.record("one")
                    while !isOpen.load(ordering: .relaxed) {
                        try Task.checkCancellation()
                        await Task.yield()
                    }
                }
                try await workflow.step("two") { log.record("two") }
            }
        }
        let (seen, _, _) = try await harness.run(.live) { node in
            try await node.create()
            try await node.waitFor("its start") { node.effects.names == ["one"] }
            let host = node.host
            async let restart: Void = node.restart()
            // Give a faulty implementation time to cancel the step early.
            for _ in 0..<100 { await host.waitUntilReady() }
            isOpen.store(true, ordering: .relaxed)
            try await restart
            return [try await node.settledStatus()]
                + node.effects.entries.map { "\($0.name) \($0.attempt) \($0.incarnation)" }
        }
        #expect(seen == ["completed", "one 1 0", "two 1 1"])
    }

    @Test("A step that has requested more time may finish after the usual limit")
    func stepCanDelayStop() async throws {
        let isOpen = Atomic<Bool>(false)
        let harness = WorkflowHarness<Lab>(stepStopTimeout: .milliseconds(1)) {
            Lab($0) { workflow, log in
                try await workflow.step("long", timeout: nil) { attempt in
                    attempt.delayHandover(upTo: .seconds(120))
                    log.record("long")
                    while !isOpen.load(ordering: .relaxed) { try await Task.sleep(for: .milliseconds(1)) }
                }
            }
        }
        let (seen, _, _) = try await harness.run(.live) { node in
            try await node.create()
            try await node.waitFor("its start") { node.effects.names == ["long"] }
            let host = node.host
            async let restart: Void = node.restart()
            try await node.waitFor("the usual limit") { host.stopDelay == .seconds(120) }
            isOpen.store(true, ordering: .relaxed)
            try await restart
            return [try await node.settledStatus()] + node.effects.entries.map { "\($0.name) \($0.attempt)" }
        }
        #expect(seen == ["completed", "long 1"])
    }

    @Test(
        "W13: a crashed attempt is counted even if the next process stops before reaching the step",
        arguments: [false, true])
    func crashIsCountedDespiteEarlyStop(isPaused: Bool) async throws {
        let harness = WorkflowHarness<Lab> {
            Lab($0) { workflow, log in
                log.record("start")
                if log.entries.count(where: { $0.name == "start" }) == 2 {
                    try await Task.sleep(for: .seconds(3_600))
                }
                try await workflow.step("work") { log.record("work") }
            }
        }
        let (seen, _, _) = try await harness.run(.live) { node in
            node.effects.onEffect("work") { [weak node] in
                if node?.effects.entries.count == 2 { node?.crash() }
            }
            try await node.create()
            try await node.waitFor("its second life") {
                _ = try await node.describe("lab", "a")
                return node.effects.entries.map(\.name) == ["start", "work", "start"]
            }
            if isPaused {
                _ = try await node.manage("lab", "a", .pause(reason: ""))
                _ = try await node.manage("lab", "a", .resume)
            } else {
                try await node.restart()
            }
            return [try await node.settledStatus()]
                + node.effects.entries.filter { $0.name == "work" }.map { "\($0.attempt)" }
        }
        #expect(seen == ["completed", "1", "2"])
    }

    @Test("A `never` step that was recorded as started but did not run is run by the next process")
    func unstartedStepRunsAfterRestart() async throws {
        let log = EffectLog()
        let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
        let script: LabActor.Script = { workflow, log in
            _ = try await workflow.next("wait", from: \.jobs)
            try await workflow.step("once", retry: .never) { log.record("once") }
        }
        func host(_ store: HeldStore) throws -> ActorHost {
            ActorHost(
                kinds: try RegistryReader.kinds(of: Lab(log, script)), store: store, clock: ManualClock(),
                settings: HostSettings(shards: 1, stepStopTimeout: .milliseconds(1)), logger: quietLogger()
            ) { _ in }
        }
        let store = HeldStore()
        let first = try host(store)
        await first.waitUntilReady()
        _ = try await first.perform(ActorRequest(target: address, operation: .getOrCreate(input: nil)))
        for _ in 0..<20 { await first.waitUntilReady() }
        store.holdDurable()
        first.submit(
            ActorRequest(target: address, operation: .send(queue: "jobs", body: Payload(#""go""#)))
        ) { _ in }
        // Release commits one at a time until the step's start record is pending.
        for _ in 0..<1_000 where !Self.hasStarted(address, in: store) {
            await first.waitUntilReady()
            if !Self.hasStarted(address, in: store) { store.releaseDurable(1) }
        }
        #expect(Self.hasStarted(address, in: store) && log.entries.isEmpty)
        async let stop: Void = first.stop()
        await eventually { Self.isRolledBack(address, in: store) }
        store.releaseDurable()
        try await stop
        #expect(log.entries.isEmpty)
        let second = try host(HeldStore(store.base.reopened()))
        try await eventually { try await Self.hasCompleted(address, second) }
        #expect(log.entries.map(\.attempt) == [1])
        try await second.stop()
    }

    private static func storedStepState(_ address: ActorAddress, in store: HeldStore) -> StepState? {
        let partition = store.identity.ring.partition(of: address)
        guard let actor = store.base.actor(at: address, in: partition) else { return nil }
        for item in store.base.items(of: actor.id, in: partition, space: .history) {
            if let entry = try? HistoryEntry.decode(item.body),
                case .step(let state, _, _, _) = entry.operation
            {
                return state
            }
        }
        return nil
    }

    private static func hasStarted(_ address: ActorAddress, in store: HeldStore) -> Bool {
        storedStepState(address, in: store) == .started
    }

    private static func isRolledBack(_ address: ActorAddress, in store: HeldStore) -> Bool {
        if case .retrying = storedStepState(address, in: store) { true } else { false }
    }

    private static func hasCompleted(_ address: ActorAddress, _ host: ActorHost) async throws -> Bool {
        guard
            case .document(let text) = try await host.perform(
                ActorRequest(target: address, operation: .describe))
        else { return false }
        return text.text.contains("completed")
    }
}
