#if SYSTEM_TIER
import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestTiers
import Testing

@testable import WorkflowTrials

/// Simulates a forced promotion that loses recent records, either in the partition that stores the limit or
/// in the partition that runs the steps.
@Suite(.systemTier) struct LimitsAfterLostRecordsTests {
    enum Side: CaseIterable { case limit, steps }

    /// The partition that stores the "api" limit, and the keys of three actors that share a different
    /// partition.
    private struct Placement {
        let limitPartition: PartitionID
        let stepPartition: PartitionID
        let keys: [String]

        init(_ node: HarnessNode<Lab>) throws {
            let ring = node.store.identity.ring
            let limit = ring.partition(of: try #require(ActorAddress(limit: "api")))
            let steps = PartitionID((Int(limit.rawValue) + 1) % ring.partitionCount)
            let keys = (0..<200).map { "k\($0)" }.filter { key in
                ActorAddress(path: "lab/\(key)").map { ring.partition(of: $0) } == steps
            }
            try #require(keys.count >= 3)
            self.limitPartition = limit
            self.stepPartition = steps
            self.keys = Array(keys.prefix(3))
        }
    }

    private let service = SlowService()

    private var oneCallScript: LabActor.Script { callScript(limit: .concurrency("api", 1)) }

    private func callScript(limit: StepLimit) -> LabActor.Script {
        { [service] workflow, _ in
            try await workflow.step("call", limit: limit, timeout: nil) {
                try await service.call()
            }
        }
    }

    /// Advances time whenever the node is idle, until the condition holds.
    private func advance(
        _ node: HarnessNode<Lab>, by step: Duration, until what: String, _ condition: () async throws -> Bool
    ) async throws {
        try await node.waitFor(what) {
            if try await condition() { return true }
            if await !node.host.activity().isBusy { node.clock.advance(by: step) }
            return false
        }
    }

    /// Waits until all outboxes are empty, so that no message can be resent, and returns a copy of the store.
    private func settledStore(_ node: HarnessNode<Lab>) async throws -> MemoryStore {
        var copy = node.store
        try await advance(node, by: .seconds(1), until: "the outboxes are empty") {
            copy = node.store.reopened()
            // Ignore outbox items with the number 0, which store bookkeeping data rather than a message.
            return (0..<copy.identity.ring.partitionCount).allSatisfy { partition in
                copy.items(of: .partition, in: PartitionID(partition), space: .outbox)
                    .allSatisfy { item in item.id.suffix(8).allSatisfy { $0 == 0 } }
            }
        }
        return copy
    }

    /// `side` selects the partition that loses records: `.limit` loses the slot requests, and `.steps` loses
    /// the grants.
    @Test(
        "Waiting runs request their slots again", arguments: Side.allCases,
        [(false, false), (true, false), (false, true)])
    func waitingRunsRequestTheirSlotsAgain(side: Side, variant: (Bool, Bool)) async throws {
        let (areAwake, hasTwoLimits) = variant
        service.finish()
        let twoLimits = callScript(limit: .concurrency("api", 1).and(.concurrency("api/outer", 3)))
        try await runLive(hasTwoLimits ? twoLimits : oneCallScript) { node in
            let placement = try Placement(node)
            try await node.override(#"{"concurrency":0}"#)
            var earlier = try await settledStore(node)
            for key in placement.keys { try await node.createInOrder(key) }
            if side == .steps {
                earlier = try await settledStore(node)
                try await node.override("null")
                for key in placement.keys { try await node.expect(key, "completed") }
            }
            let lossy = side == .limit ? placement.limitPartition : placement.stepPartition
            node.replaceStore(by: try await settledStore(node).reopened(reverting: lossy, to: earlier))
            try await node.override("null")
            try await advance(node, by: .seconds(5), until: "all runs have completed") {
                var statuses: Set<String> = []
                for key in placement.keys {
                    if areAwake { _ = try await node.call("lab", key, "count") }
                    statuses.insert(try await node.describe("lab", key).status)
                }
                return statuses == ["completed"]
            }
            try await advance(node, by: .seconds(5), until: "nothing is stored") {
                node.storedLimitItems == 0
            }
            #expect(service.calls.count == (side == .limit ? 3 : 6))
            return true
        }
    }

    /// `side` selects the partition that loses records: `.limit` loses the slot's release, and `.steps` loses
    /// the run that holds the slot.
    @Test("A slot without a step is released", arguments: Side.allCases)
    func aSlotWithoutAStepIsReleased(side: Side) async throws {
        try await runLive(oneCallScript) { node in
            let placement = try Placement(node)
            var earlier = try await settledStore(node)
            try await node.createInOrder(placement.keys[0])
            try await node.waitFor("the step has started") { service.calls.count == 1 }
            if side == .limit {
                earlier = try await settledStore(node)
                service.finish()
                try await node.expect(placement.keys[0], "completed")
            }
            let lossy = side == .limit ? placement.limitPartition : placement.stepPartition
            node.replaceStore(by: try await settledStore(node).reopened(reverting: lossy, to: earlier))
            #expect(try await node.queue() == "\(placement.keys[0]) |")
            try await advance(node, by: .seconds(5), until: "nothing is stored") {
                node.storedLimitItems == 0
            }
            #expect(try await node.queue() == "|")
            return true
        }
    }

    @Test("Checks do not change an intact queue")
    func checksDoNotChangeAnIntactQueue() async throws {
        try await runLive(oneCallScript) { node in
            try await node.createInOrder("a", "b", "c")
            try await node.waitFor("a has started") { service.calls == ["a"] }
            for _ in 0..<3 {
                node.clock.advance(by: .minutes(10))
                try await node.waitFor("the timers have fired") { await !node.host.activity().isBusy }
                _ = try await settledStore(node)
                #expect(try await node.queue() == "a | b c")
            }
            service.finish()
            try await node.expect("c", "completed")
            #expect(service.calls == ["a", "b", "c"])
            return true
        }
    }
}
#endif
