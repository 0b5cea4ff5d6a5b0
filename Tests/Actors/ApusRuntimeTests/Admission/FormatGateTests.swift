import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Testing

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
    private static let upgradePendingCode = "cluster.upgrade_pending"

    /// Checks that the store contains only item spaces and encodings that release 0.1 can decode.
    private static func expectVersion1(_ node: HarnessNode<Warehouse>) {
        let store = node.store
        #expect(store.usedSpaces.allSatisfy { $0.rawValue <= 10 })
        for partition in (0..<store.identity.ring.partitionCount).map({ PartitionID($0) }) {
            for actor in store.actors(in: partition, kind: nil, limit: .max, after: nil) {
                #expect(actor.run?.first == 1)
                let history = store.items(of: actor.id, in: partition, space: .history)
                #expect(history.allSatisfy { $0.body[0] <= 5 })
                let keys = store.items(of: actor.id, in: partition, space: .deduplication)
                #expect(keys.allSatisfy { $0.body[0] == 1 })
            }
        }
    }

    @Test("A wait for a condition stalls its run until format version 6")
    func conditionNeedsVersion6() async throws {
        let script: Depot.Script = { workflow, _ in
            try await workflow.wait("ready") { _ in true }
            return try await workflow.next("ask", from: \.asks).body
        }
        try await inWarehouse(at: .v5, script: script) { node in
            _ = try await node.errorCode("depot", "a", .getOrCreate(input: nil))
            _ = try await node.pollUntilStatus("stalled")
            node.store.formatVersion = .v6
            #expect(try await node.pollUntilStatus("waiting").waitingFor.contains("asks"))
        }
    }

    @Test("Requests that need a newer format fail until the upgrade")
    func requestsThatNeedANewerFormatFailUntilTheUpgrade() async throws {
        let script: Depot.Script = { workflow, _ in try await workflow.next("ask", from: \.asks).body }
        try await inWarehouse(at: .v1, script: script) { node in
            let write = ActorRequest.Operation.action("write", input: .null)
            #expect(try await node.errorCode("depot", "a", write, as: .key("k")) == Self.upgradePendingCode)
            #expect(try await node.refusal(of: "plan", "\"daily\"") == Self.upgradePendingCode)
            #expect(try await node.manage("depot", "a", .pause(reason: "")) == Self.upgradePendingCode)
            #expect(try await node.manage("depot", "a", .park(reason: "")) == Self.upgradePendingCode)
            #expect(try await node.count() == "0")
            _ = try await node.perform("depot", "b", .action("add", input: Payload("1")), as: .key("k"))
            #expect(try await node.perform("depot", "b", .destroy) == .destroyed)
            Self.expectVersion1(node)
            node.store.formatVersion = .v2
            #expect(try await node.perform("depot", "a", write, as: .key("k")) == .output(Payload("1")))
            #expect(try await node.manage("depot", "a", .pause(reason: "")) == "done")
        }
    }

    @Test(
        "A run waits and resumes when the version rises",
        arguments: ["turn", "commit", "result", "version", "child", "adopted child"],
        [WorkflowHarness<Warehouse>.Mode.live, .hibernatedAtEveryWait])
    func aRunWaitsAndResumesWhenTheVersionRises(
        feature: String, way: WorkflowHarness<Warehouse>.Mode
    ) async throws {
        let script: Depot.Script = { workflow, log in
            try await workflow.step("before") { log.record("before") }
            switch feature {
            case "turn": _ = try await workflow.turn("write") { try Depot.write(&$0) }
            case "commit":
                try await workflow.step("step") {
                } commit: { turn in
                    _ = try Depot.write(&turn)
                }
            case "result": return 7
            case "version": _ = try await workflow.version("change", latest: 2)
            case "child": try await workflow.start("start", \Warehouse.ledger, "child")
            default: try await workflow.start("start", \Warehouse.ledger, "child", endOfParent: .cancels)
            }
            return nil
        }
        try await inWarehouse(at: .v1, way, script: script) { node in
            try await node.create("depot", "a")
            #expect(try await node.pollUntilStatus("stalled").reason.contains("format version 2"))
            #expect(try await node.call("depot", "a", "add", "10") == "10")
            #expect(try await node.errorCode("ledger", "child", .describe) == "actor.not_found")
            Self.expectVersion1(node)
            if feature == "result" { node.crash() }
            try await node.pollUntilStatus("stalled")
            node.store.formatVersion = .current
            try await node.pollUntilStatus("completed")
            #expect(try await node.count() == (["turn", "commit"].contains(feature) ? "11" : "10"))
            #expect(node.effects.entries.count == 1)
            if feature.hasSuffix("child") {
                #expect(try await node.errorCode("ledger", "child", .describe) == nil)
            }
        }
    }

    @Test("A collection state sets values aside at version 4, and remains a collection")
    func collectionStateSetsValuesAsideAtVersion4() async throws {
        try await inWarehouse(at: .v4) { node in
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

    @Test("A step fails without its error value at version 1")
    func aStepFailsWithoutItsErrorValueAtVersion1() async throws {
        let script: Depot.Script = { workflow, _ in
            try await workflow.step("fail", retry: .never) { () -> Void in throw ActorError("no", "no stock")
            }
            return nil
        }
        try await inWarehouse(at: .v1, script: script) { node in
            try await node.create("depot", "a")
            #expect(try await node.pollUntilStatus("failed").failure.contains("no stock"))
            Self.expectVersion1(node)
        }
    }

    @Test("Calls and messages of other actors wait for the upgrade")
    func callsAndMessagesOfOtherActorsWaitForTheUpgrade() async throws {
        let script: Depot.Script = { workflow, _ in
            guard workflow.key.parts == ["a"] else { return nil }
            let count = try await workflow.call("write", \Warehouse.depot, "b") { $0.write() }
            try await workflow.turn("note") { $0.state.count = count }
            return nil
        }
        try await inWarehouse(at: .v1, script: script) { node in
            try await node.create("depot", "a")
            try await node.waitFor("the call arrives") {
                try await node.errorCode("depot", "b", .describe) == nil
            }
            node.clock.advance(by: .seconds(600))
            #expect(try await node.describe("depot", "a").status == "waiting")
            Self.expectVersion1(node)
            node.store.formatVersion = .v2
            try await node.pollUntilStatus("completed")
            #expect(try await [node.count("a"), node.count("b")] == ["1", "1"])
        }
    }

    @Test("Migrations and schedules of new code wait for the upgrade")
    func migrationsAndSchedulesOfNewCodeWaitForTheUpgrade() async throws {
        for migrates in [true, false] {
            try await inWarehouse(at: .v1) { node in
                try await node.create("ledger", "l")
                var next = Warehouse()
                if migrates { next.ledger.migrations = ["CREATE TABLE entries (amount)"] }
                next.ledger.plansAtWake = !migrates
                try node.deploy(next)
                let add = ActorRequest.Operation.action("add", input: Payload("1"))
                #expect(
                    try await node.errorCode("ledger", "l", add) == (migrates ? Self.upgradePendingCode : nil)
                )
                #expect(try await node.errorCode("ledger", "new", add) == Self.upgradePendingCode)
                Self.expectVersion1(node)
                node.store.formatVersion = .v2
                try await node.waitFor("the actor catches up automatically") {
                    node.clock.advance(by: .seconds(1))
                    return node.store.usedSpaces.contains(migrates ? .page : .schedule)
                }
                #expect(try await node.call("ledger", "l", "add", "1") == (migrates ? "1" : "2"))
            }
        }
    }

    /// Release 0.2 wrote version 2 formats even in clusters that release 0.1 had created at version 1.
    @Test("An actor that already stores newer formats keeps working")
    func anActorThatAlreadyStoresNewerFormatsKeepsWorking() async throws {
        let script: Depot.Script = { workflow, _ in try await workflow.next("ask", from: \.asks).body }
        try await inWarehouse(at: .v2, script: script) { node in
            _ = try await node.call("depot", "sql", "write")
            _ = try await node.call("depot", "clock", "plan", "\"daily\"")
            try await node.create("depot", "paused")
            _ = try await node.manage("depot", "paused", .pause(reason: ""))
            node.store.formatVersion = .v1
            node.crash()
            #expect(try await node.call("depot", "sql", "write") == "2")
            #expect(try await node.manage("depot", "paused", .resume) == "done")
            #expect(try await node.refusal(of: "write", at: "paused") == Self.upgradePendingCode)
            node.clock.advance(by: .days(1))
            try await node.waitFor("the schedule fires") { try await node.count("clock") == "101" }
        }
    }
}
