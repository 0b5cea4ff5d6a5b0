import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Testing

@testable import WorkflowTrials

private struct Parcel: DurableActor {
    struct State: DurableState { var station = 0 }
    struct Actions: Declarations {
        let scan = Action<Int, NoOutput> { (turn, station) -> Void in turn.state.station = station }
        let forward = Action<[Int], NoOutput> { (turn, stations) -> Void in
            for station in stations { turn.call(\Logistics.parcel, "p") { $0.scan(station) } }
        }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.forEach("stations", over: Array(1...6)) { branch, station in
            try await branch.wait("seen") { $0.station == station }
            return station
        }
    }
}

private struct Campaign: DurableActor {
    struct Queues: Declarations { let end = Queue<Int>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.next("end", from: \.end)
    }
}

private struct Watcher: DurableActor {
    struct Queues: Declarations { let stop = Queue<Int>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("begin") {}
        _ = try await workflow.race(
            "watch",
            Branch("end") { branch -> Int in
                try await branch.awaitRun("campaign", \Logistics.campaign, "c")
                return 0
            },
            Branch("stop") { branch -> Int in try await branch.next("stop", from: \.stop).body })
        _ = try await workflow.next("again", from: \.stop)
    }
}

/// Fails while its other branch awaits a run.
private struct Auditor: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        _ = try await workflow.forEach("both", over: [0, 1], failFast: true) { branch, number in
            if number == 0 {
                try await branch.awaitRun("campaign", \Logistics.campaign, "c")
            } else {
                try await branch.sleep("pause", for: .seconds(1))
                try await branch.step("check") { attempt in
                    if attempt.number == 1 { throw Unretryable("not yet") }
                }
            }
            return number
        }
    }
}

private struct Logistics: Registry {
    let parcel = Parcel()
    let campaign = Campaign()
    let watcher = Watcher()
    let auditor = Auditor()
}

extension HarnessNode where R == Logistics {
    fileprivate func waitForStoredCalls(_ count: Int) async throws {
        try await waitFor("\(count) stored calls") {
            // Only a request restarts a crashed node.
            _ = try await describe("campaign", "c")
            return storedCallCount == count
        }
    }

    private var storedCallCount: Int {
        (0..<UInt32(store.identity.ring.partitionCount)).reduce(0) {
            $0 + store.items(of: .partition, in: PartitionID(rawValue: $1), space: .call).count
        }
    }

    fileprivate func waitForStatus(_ status: String, of kind: String, _ key: String) async throws {
        try await waitFor("the status \(status)") { try await describe(kind, key).status == status }
    }
}

@Suite("Settling a run and cancelling its waits")
struct SettlementTests {
    private let harness = WorkflowHarness { _ in Logistics() }

    @Test("W130 W150: a wait sees the state of every turn in a batch", arguments: 1...4, [false, true])
    func waitsSeeEveryState(seed: UInt64, isHibernated: Bool) async throws {
        var random = SplitMix64(seed: seed)
        let stations = Array(1...9).shuffled(using: &random) + [0]
        let result = try await harness.run(.live) { node -> String in
            try await node.create("parcel", "p")
            _ = try await node.settle("parcel", "p")
            if isHibernated { try await node.restart() }
            #expect(try await node.describe("parcel", "p").isAwake != isHibernated)
            _ = try await node.call("parcel", "carrier", "forward", "\(stations)")
            try await node.waitForStatus("completed", of: "parcel", "p")
            return try await node.describe("parcel", "p").status
        }
        #expect(result.observation == "completed")
    }

    enum Ending: CaseIterable { case lostRace, cancellation, deletion, restart, rewind }

    @Test(
        "W151: the target drops a wait that its run has abandoned", arguments: Ending.allCases, [false, true])
    func abandonedWaitIsWithdrawn(ending: Ending, isHibernated: Bool) async throws {
        let result = try await harness.run(.live) { node -> String in
            try await node.create("campaign", "c")
            try await node.create("watcher", "w")
            try await node.create("watcher", "other")
            try await node.waitForStoredCalls(2)
            if isHibernated { try await node.restart() }
            let operations: [ActorRequest.Operation] =
                switch ending {
                case .lostRace: [.send(queue: "stop", body: Payload("1"), options: MessageOptions())]
                case .cancellation: [.steer(Steering(.cancel(rollback: false), by: "ada"))]
                case .deletion: [.destroy]
                case .restart: [.steer(Steering(.restart(input: nil), by: "ada")), .destroy]
                case .rewind:
                    [.steer(Steering(.rewind(to: "begin", isPreview: false), by: "ada")), .destroy]
                }
            for operation in operations { _ = try await node.perform("watcher", "w", operation) }
            try await node.waitForStoredCalls(1)
            try await node.send("campaign", "c", "end", "1")
            try await node.waitFor("the other watcher's answer") {
                try await node.describe("watcher", "other").waitingFor.contains("stop")
            }
            return try await node.describe("campaign", "c").status
        }
        #expect(result.observation == "completed")
    }

    @Test("W151: a recovered run renews the wait that it had withdrawn")
    func recoveryRenewsWait() async throws {
        let result = try await harness.run(.live) { node -> String in
            try await node.create("campaign", "c")
            try await node.create("auditor", "a")
            try await node.waitForStoredCalls(1)
            try await node.waitFor("the failure") {
                node.clock.advance(by: .seconds(1))
                return try await node.describe("auditor", "a").status == "failed"
            }
            try await node.waitForStoredCalls(0)
            _ = try await node.perform("auditor", "a", .steer(Steering(.recover, by: "ada")))
            try await node.waitForStoredCalls(1)
            try await node.send("campaign", "c", "end", "1")
            try await node.waitForStatus("completed", of: "auditor", "a")
            return try await node.describe("auditor", "a").status
        }
        #expect(result.observation == "completed")
    }
}
