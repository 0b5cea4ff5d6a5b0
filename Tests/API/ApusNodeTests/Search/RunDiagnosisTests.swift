#if SYSTEM_TIER
import Apus
import ApusBase
import ApusClient
import ApusGateway
import ApusProtocol
import Foundation
import TestTiers
import Testing

@testable import ApusTesting

private struct Outage: Error {}

private struct Job: DurableActor {
    struct Queues: Declarations { let stops = Queue<Int>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let stop = Branch<Self, Int>("stop") { try await $0.next("button", from: \.stops).body }
        switch workflow.key.parts[0] {
        case "retries":
            try await workflow.step("send", retry: RetryPolicy(retries: nil, cap: .minutes(1))) {
                throw Outage()
            }
        case "race":
            let work = Branch<Self, Int>("work") {
                try await $0.step("try", retry: .never) { () -> Int in throw Outage() }
            }
            let timer = Branch<Self, Int>("timer") {
                try await $0.sleep("deadline", for: .days(30))
                return 0
            }
            _ = try await workflow.race("first", stop, work, timer)
        case "stoppable":
            let policy = RetryPolicy(retries: nil, initial: .hours(1), cap: .hours(1))
            let work = Branch<Self, Int>("work") {
                try await $0.step("try", retry: policy) { () -> Int in throw Outage() }
            }
            _ = try await workflow.race("first", stop, work)
        case "parent":
            try await workflow.start("start", \Jobs.job, "child")
            try await workflow.awaitRun("join", \Jobs.job, "child")
        default: _ = try await workflow.next("wait", from: \.stops)
        }
    }
}

private struct Jobs: Registry { let job = Job() }

@Suite("Explanations and ages of runs", .systemTier, .timeLimit(.minutes(3))) struct RunDiagnosisTests {
    private func startJob(_ key: String) async throws -> TestNode<Jobs> {
        let node = try await TestNode(Jobs())
        try await node.client.job(key).create()
        try await node.settle()
        return node
    }

    @Test("A step that keeps failing is as old as its first attempt")
    func ageCountsFromFirstAttempt() async throws {
        let node = try await startJob("retries")
        try await node.advance(by: .minutes(10))
        let old = ActorFilter(statuses: ["retrying"], step: "send", error: "outage", older: .minutes(9))
        #expect(try await node.client.job.count(old) == 1)
        #expect(try await node.client.job.count(ActorFilter(older: .minutes(11))) == 0)
    }

    @Test("An explanation names every wait and every failed branch, also after hibernation")
    func explanationNamesEveryBranch() async throws {
        let node = try await startJob("race")
        for _ in 0..<2 {
            let run = try await node.client.job("race").snapshot().run
            let explanation = try #require(run?.explanation)
            for part in ["first/stop/button", "first/timer/deadline", "failed: \"first/work\"", "Outage"] {
                #expect(explanation.contains(part), "\(explanation)")
            }
            #expect(try await node.client.job.count(ActorFilter(error: "Outage")) == 1)
            try await node.advance(by: .hours(1))
        }
    }

    private func describeRun(_ key: String, on node: TestNode<Jobs>) async throws -> RunDocument? {
        let request = ActorRequest(target: node.client.job(key).address, operation: .describe)
        let reply = try await request.reply(from: node.restartableHost.submit)
        guard case .document(let json) = reply else { return nil }
        return try JSONDecoder().decode(ActorDocument.self, from: Data(json.bytes)).run
    }

    @Test("A description has fields for every wait, also after hibernation")
    func descriptionHasActivities() async throws {
        let node = try await startJob("race")
        for key in ["parent", "stoppable"] { try await node.client.job(key).create() }
        try await node.settle()
        for _ in 0..<2 {
            let waits = try await describeRun("race", on: node)?.activities ?? []
            let places: [String] = waits.map { "\($0.type) \($0.path ?? "")" }
            #expect(places.sorted() == ["message first/stop/button", "timer first/timer/deadline"])
            #expect(try await describeRun("child", on: node)?.activity?.queues == ["stops"])
            #expect(try await describeRun("parent", on: node)?.activity?.target == "job/child")
            #expect(try await describeRun("stoppable", on: node)?.activity?.type == "retry")
            try await node.advance(by: .minutes(10))
        }
    }

    @Test("A description has the target of a rewind")
    func descriptionHasRewindTarget() async throws {
        let node = try await startJob("retries")
        try await node.client.job("retries").steer(
            .rewind(to: "send"), options: .redeliverMessages, repeating: ["*"])
        #expect(try await describeRun("retries", on: node)?.steering?.map(\.rewoundTo) == ["send"])
    }

    @Test("A branch that waits does not hide a branch that retries")
    func waitDoesNotHideRetry() async throws {
        let node = try await startJob("stoppable")
        let run = try await node.client.job("stoppable").snapshot().run
        #expect(run?.status == "retrying" && run?.step == "try" && run?.error?.type == "Outage")
    }

    @Test("A resumed run that awaits another run is waiting", arguments: [false, true])
    func resumedRunAwaitingAnotherIsWaiting(hibernates: Bool) async throws {
        let node = try await startJob("parent")
        let parent = node.client.job("parent")
        try await parent.steer(.pause(reason: ""))
        if hibernates { try await node.advance(by: .hours(1)) }
        try await parent.steer(.resume)
        for _ in 0..<2 {
            try await node.settle()
            let run = try await parent.snapshot().run
            #expect(run?.status == "waiting" && run?.step == "join", "\(run?.explanation ?? "")")
            #expect(try await node.client.job.count(ActorFilter(statuses: ["waiting"])) == 2)
            try await node.advance(by: .hours(1))
        }
        var children = ActorFilter()
        children.parent = "job/parent"
        #expect(try await node.client.job.list(children).actors.map(\.key.description) == ["child"])
    }
}
#endif
