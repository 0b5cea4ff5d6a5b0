import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Testing

@testable import ApusActorData
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Actions without a shard")
struct ActionPartTests {
    private let host: FakeHost

    init() throws { host = try FakeHost(Workshops()) }

    /// Runs the first turn of the host's running action, and returns whether its code was executed.
    private func runsFirstTurn(in host: FakeHost) throws -> Bool {
        var hasRun = false
        let body = { (_: Timestamp) -> (any Sendable, TurnEffects) in
            hasRun = true
            return (1, TurnEffects())
        }
        host.parts.actions.runTurn("first", of: try #require(host.tasks.last).action, body, host) { _ in }
        host.commit()
        return hasRun
    }

    @Test("The response waits for the commit")
    func theResponseWaitsForTheCommit() {
        let call = host.call("add", "2")
        #expect(call.outcome == nil)
        host.commit()
        #expect(call.outcome == "2")
    }

    @Test("A query writes no record even with a key")
    func aQueryWritesNoRecordEvenWithAKey() {
        #expect(host.result(of: "count", key: "k") == "0")
        #expect(host.records.isEmpty)
    }

    @Test("An error of user code is stored under the key")
    func anErrorOfUserCodeIsStoredUnderTheKey() throws {
        #expect(host.result(of: "add", "-1", key: "k") == "user.negative")
        let next = try host.reactivated()
        #expect(next.result(of: "add", "-1", key: "k") == "user.negative")
        #expect(next.counters.repliesRepeated == 1)
        #expect(next.result(of: "count") == "0")
    }

    @Test("A retry joins the running action")
    func aRepetitionJoinsTheRunningAction() throws {
        let calls = [host.call("slow", "1", key: "k"), host.call("slow", "1", key: "k")]
        #expect(host.tasks.isEmpty, "the code starts after the commit")
        #expect(host.result(of: "slow", "2", key: "k") == "request.idempotency_key_reused")
        try #require(host.tasks.count == 1)
        #expect(host.parts.isBusy(at: host.now))
        host.parts.actions.finish(host.tasks[0].action, .success(Array("7".utf8)), host)
        host.commit()
        #expect(calls.map(\.outcome) == ["7", "7"])
        #expect(!host.parts.isBusy(at: host.now))
    }

    @Test("A11: a turn stores an interruption, which a duplicate receives only after a crash")
    func turnStoresInterruption() throws {
        host.result(of: "slow", "1", key: "k")
        #expect(try runsFirstTurn(in: host))
        let next = try host.reactivated()
        #expect(next.result(of: "slow", "1", key: "k") == "actor.action_interrupted")
        #expect(next.tasks.isEmpty)
        let duplicate: FakeRequest = host.call("slow", "1", key: "k")
        host.parts.actions.finish(host.tasks[0].action, .success(Array("7".utf8)), host)
        host.commit()
        #expect(duplicate.outcome == "7")
        #expect(try host.reactivated().result(of: "slow", "1", key: "k") == "7")
    }

    @Test("Actions time out at their own deadlines")
    func actionsTimeOutAtTheirOwnDeadlines() throws {
        let start = host.now
        let first = host.call("slow", "1")
        host.now = start + .seconds(10)
        let second = host.call("slow", "2")
        host.commit()
        #expect(host.parts.deadline == (start + .seconds(30)).rawValue)
        host.parts.timerFired(at: start + .seconds(30), host)
        host.commit()
        #expect(first.outcome == "actor.action_timed_out")
        #expect(second.outcome == nil)
        #expect(host.tasks.map(\.events) == [["cancel", "give up"], []])
        #expect(host.parts.deadline == (start + .seconds(40)).rawValue)
    }

    @Test("A stopped action has no further effect")
    func aStoppedActionHasNoFurtherEffect() throws {
        let call = host.call("slow", "1")
        host.commit()
        host.parts.actions.stop(with: .stopping, host)
        #expect(try !runsFirstTurn(in: host))
        #expect(call.outcome == "node.stopping")
    }
}
