import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import Testing

@testable import ApusRuntime
@testable import WorkflowTrials

private struct LabeledBox: Defaulted { var size = 1, label = "glass" }
private struct PlainBox: Defaulted { var size = 2 }

/// An actor whose state and loop state are both stored as arrays.
private struct Shelf<Box: Defaulted>: DurableActor {
    struct State: DurableState {
        var boxes: [Box] = []
        init() {}
        init(from decoder: any Decoder) throws {
            boxes = try decoder.singleValueContainer().decode([Box].self)
        }
        func encode(to encoder: any Encoder) throws { try boxes.encode(to: encoder) }
    }
    struct Queues: Declarations { let go = Queue<Bool>() }
    struct Actions: Declarations {
        let replace = Action<NoInput, NoOutput> { $0.state.boxes = [Box()] }
        let count = Query<Int> { $0.state.boxes.count }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("boxes", state: [Box]()) { loop, boxes in
            if !boxes.isEmpty { try await loop.turn("count") { $0.state.boxes += [Box()] } }
            guard try await loop.next("go", from: \.go).body else { return .done }
            boxes = [Box()]
            return .again
        }
    }
}

private struct Shelves<Box: Defaulted>: Registry { let shelf = Shelf<Box>() }

/// Tests that the host writes only storage formats that the cluster's format version allows.
@Suite struct FormatGateTests {
    /// Returns a program whose ledger needs the current format version to wake.
    private static func gated(
        by node: HarnessNode<Warehouse>, script: @escaping Depot.Script = { _, _ in nil }
    ) -> Warehouse {
        var warehouse = Warehouse(node.effects, script)
        warehouse.ledger.wake = { turn in
            guard node.store.formatVersion == .current else {
                throw ActorError.upgradePending("waking", needs: FormatVersion.current)
            }
            turn.state.count += 100
        }
        return warehouse
    }

    @Test("An encoding that the previous release cannot read is admitted only after the upgrade")
    func newEncodingWaits() throws {
        let cases: [(newestReleased: UInt8, operation: (UInt8) -> TurnOperation)] = [
            (17, { .set(.run, [$0]) }), (20, { .put(.history, id: [1], [$0]) }),
        ]
        let previous = RecordAdmission(version: .v10)
        for (newestReleased, operation) in cases {
            try previous.check([operation(newestReleased)])
            let error = #expect(throws: ActorError.self) {
                try previous.check([operation(newestReleased + 1)])
            }
            #expect(error?.awaitedVersion == .v11)
            try RecordAdmission(version: .v11).check([operation(newestReleased + 1)])
        }
    }

    @Test("An `onWake` hook that needs a newer format runs again after the upgrade")
    func wakeHookIsRepeated() async throws {
        try await inWarehouse(at: .oldestWritable) { node in
            try await node.create("ledger", "l")
            try node.deploy(Self.gated(by: node))
            #expect(try await node.call("ledger", "l", "add", "1") == "1")
            node.store.formatVersion = .current
            try await node.waitFor("the hook has run") {
                node.clock.advance(by: .seconds(1))
                return try await node.call("ledger", "l", "add", "0") != "1"
            }
        }
    }

    @Test("A call of another actor that needs a newer format waits for the upgrade")
    func callWaitsForUpgrade() async throws {
        let script: Depot.Script = { workflow, _ in
            try await workflow.call("add", \Warehouse.ledger, "l") { $0.add(1) }
        }
        try await inWarehouse(at: .oldestWritable) { node in
            try node.deploy(Self.gated(by: node, script: script))
            #expect(
                try await node.errorCode("ledger", "l", .getOrCreate(input: nil)) == "cluster.upgrade_pending"
            )
            try await node.create("depot", "a")
            try await node.waitFor("the call is stored") { node.storedItems(in: .call) == 1 }
            #expect(try await node.describe("depot", "a").status == "waiting")
            node.store.formatVersion = .current
            try await node.pollUntilStatus("completed")
        }
    }

    @Test("A collection state sets values aside, and remains a collection")
    func collectionStateSetsValuesAside() async throws {
        try await inWarehouse(at: .oldestWritable) { node in
            func setAsideCount() -> Int {
                let store = node.store
                return (0..<store.identity.ring.partitionCount).map { PartitionID($0) }.flatMap { partition in
                    store.actors(in: partition, kind: nil, limit: .max, after: nil).map { actor in
                        (actor.state ?? [])
                            + store.items(of: actor.id, in: partition, space: .history).flatMap(\.body)
                    }
                }.count { String(decoding: $0, as: UTF8.self).contains(#"[{"$apusSetAside":"#) }
            }
            try node.deploy(Shelves<LabeledBox>())
            _ = try await node.call("shelf", "state", "replace")
            try await node.send("shelf", "loop", "go", "true")
            try await node.waitFor("the loop stores its box") {
                try await node.call("shelf", "loop", "count") == "1"
            }
            try node.deploy(Shelves<PlainBox>())
            let replace = ActorRequest.Operation.action("replace", input: .null)
            #expect(try await node.errorCode("shelf", "state", replace) == nil)
            try await node.send("shelf", "loop", "go", "true")
            try await node.waitFor("the loop continues") {
                try await node.call("shelf", "loop", "count") == "2"
            }
            try await node.waitFor("both states have the values") { setAsideCount() == 2 }
        }
    }
}
