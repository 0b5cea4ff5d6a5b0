import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Joins and races")
struct BranchTests {
    @Test("W41 W2: a join runs its branches concurrently and returns their results in order")
    func joinReturnsResultsInOrder() async throws {
        let effects = try await inAllModes(expecting: ["completed", #"["ab","3","1"]"#]) { workflow, log in
            let (users, name, _) = try await workflow.join(
                "update-all",
                Branch("users") { branch in
                    try await branch.sleep("wait", for: .seconds(5))
                    return try await branch.step("update") {
                        log.record("users")
                        return 3
                    }
                },
                Branch("orders") { branch in
                    let first = try await branch.step("first") {
                        log.record("orders")
                        return "a"
                    }
                    try await branch.turn("note") { $0.state.count += 1 }
                    return first + "b"
                },
                Branch("products") { branch in try await branch.step("update") { log.record("products") } })
            try await workflow.turn("note") { turn in
                turn.state.notes = [name, "\(users)", "\(turn.state.count)"]
            }
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            node.crash()
            return [try await node.settledStatus(), try await node.notes()]
        }
        #expect(
            Set(effects.map(\.step)) == [
                "update-all/users/update", "update-all/orders/first", "update-all/products/update",
            ])
    }

    @Test("W41: a join waits for all branches and names the failed ones, also on replay")
    func joinNamesFailedBranches() async throws {
        try await inAllModes(expecting: [
            "waiting", "waiting", #"["a StepFailure","c Oops","all"]"#, #"["b"]"#,
        ]) { workflow, log in
            do {
                try await workflow.join(
                    "all",
                    Branch("a") { branch in try await branch.step("s") { throw Unretryable("no") } },
                    Branch("b") { branch in
                        try await branch.sleep("wait", for: .seconds(9))
                        try await branch.step("s") { log.record("b") }
                    }, Branch("c") { _ -> Int in throw Oops("never") })
            } catch let failure as BranchesFailed {
                let text = failure.branches.map { "\($0.name) \($0.type)" } + [failure.operation]
                try await workflow.turn("note") { $0.state.notes = text }
            }
            _ = try await workflow.next("wait", from: \.jobs)
        } _: { node in
            try await node.create()
            let first = try await node.settledStatus()
            node.crash()
            return [
                first, try await node.settledStatus(), try await node.notes(),
                "\(node.effects.distinctNames)",
            ]
        }
    }

    @Test("W41: failFast cancels the other branches, and a limit bounds concurrency")
    func joinHonorsFailFastAndLimit() async throws {
        let effects = try await inAllModes(expecting: ["completed", #"["2","xx","yy"]"#]) { workflow, log in
            do {
                try await workflow.forEach("each", over: [1, 2, 3, 4], limit: 1, failFast: true) {
                    branch, item in
                    try await branch.step("s") {
                        log.record("\(item)")
                        if item == 3 { throw Unretryable("three") }
                        return item
                    }
                }
            } catch let failure as BranchesFailed {
                try await workflow.turn("note") { $0.state.notes = failure.branches.map(\.name) }
            }
            let doubled = try await workflow.forEach("again", over: ["x", "y"]) { branch, item in
                try await branch.step("s") { item + item }
            }
            try await workflow.turn("more") { $0.state.notes += doubled }
        } _: { node in
            try await node.create()
            return [try await node.settledStatus(), try await node.notes()]
        }
        #expect(effects.map(\.name) == ["1", "2", "3"])
    }

    /// A workflow that races a bid against a 24-hour timeout, and stores the bid or 0 in `count`.
    static let auction: LabActor.Script = { workflow, log in
        let amount = try await workflow.race(
            "bid-or-expire",
            Branch("bid") { branch in try await branch.next("wait-bid", from: \.numbers).body },
            Branch("expire") { branch in
                try await branch.sleep("timeout", for: .hours(24))
                return 0
            })
        try await workflow.step("finalize") {
            log.record("\(amount)")
        } commit: {
            $0.state.count = amount
        }
    }

    @Test("W42: either a message or a timeout can win a race", arguments: [true, false])
    func messageOrTimeoutWinsRace(bids: Bool) async throws {
        try await inAllModes(
            expecting: ["completed", bids ? "42" : "0", bids ? #"["42"]"# : #"["0"]"#],
            options: ActorOptions(), Self.auction
        ) { node in
            try await node.create()
            try await node.waitFor("waiting") { try await node.describe("lab", "a").status == "waiting" }
            if bids { try await node.send("lab", "a", "numbers", "42") }
            if !bids { node.clock.advance(by: .hours(25)) }
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            node.clock.advance(by: .hours(48))
            node.crash()
            return [
                try await node.settledStatus(), try await node.call("lab", "a", "count"),
                "\(node.effects.distinctNames)",
            ]
        }
    }

    @Test("W42: a losing branch returns its messages, and its step is cancelled without waiting")
    func losingBranchReturnsMessages() async throws {
        try await inAllModes(expecting: ["completed", #"["7","first","second"]"#]) { workflow, log in
            let winner = try await workflow.race(
                "r",
                Branch("slow") { branch in
                    let job = try await branch.next("take", from: \.jobs)
                    try await branch.reversible("hang", input: NoInput(), timeout: nil) { _, _ -> Void in
                        while true { try await Task.sleep(for: .seconds(1_000)) }
                    } rollback: { _, _ in
                    }
                    return job.body
                },
                Branch("quick") { branch in
                    let number = try await branch.next("take", from: \.numbers)
                    return "\(number.body)"
                })
            var all = [winner]
            for round in 0..<2 { all.append(try await workflow.next("take-\(round)", from: \.jobs).body) }
            try await workflow.turn("note") { [all] in $0.state.notes = all }
        } _: { node in
            try await node.send("lab", "a", "jobs", #""first""#)
            try await node.send("lab", "a", "jobs", #""second""#)
            try await node.waitFor("taken") {
                try await node.history("lab", "a").contains("first")
            }
            try await node.send("lab", "a", "numbers", "7")
            return [try await node.settledStatus(), try await node.notes()]
        }
    }

    @Test("W42: a race fails only if all branches fail, and its error names each one")
    func raceFailsIfAllBranchesFail() async throws {
        try await inAllModes(expecting: ["completed", #"["a","b"]"#, "5"]) { workflow, log in
            do {
                _ = try await workflow.race(
                    "r", Branch("a") { _ -> Int in throw Oops("a") },
                    Branch("b") { branch in
                        try await branch.step("s", retry: .upTo(2)) { throw Oops("b") }
                        return 1
                    })
            } catch let failure as BranchesFailed {
                try await workflow.turn("note") { $0.state.notes = failure.branches.map(\.name) }
            }
            let value = try await workflow.race(
                "again", Branch("a") { _ -> Int in throw Oops("a") },
                Branch("b") { branch in
                    try await branch.sleep("nap", for: .seconds(3))
                    return 5
                })
            try await workflow.turn("count") { $0.state.count = value }
        } _: { node in
            try await node.create()
            return [
                try await node.settledStatus(), try await node.notes(),
                try await node.call("lab", "a", "count"),
            ]
        }
    }

    @Test("W43 W45: nested joins, races and loops survive hibernation and crashes")
    func nestedBranchesSurviveCrashes() async throws {
        let options = ActorOptions(retainedIterations: 1)
        let effects = try await inAllModes(expecting: ["completed", #"["8"]"#, "6"], options: options) {
            workflow, log in
            let sum = try await workflow.loop("rounds", state: 0) { loop, sum in
                let round = sum
                let (a, b) = try await loop.join(
                    "both",
                    Branch("a") { branch in
                        try await branch.race(
                            "r",
                            Branch("x") { inner in
                                try await inner.sleep("long", for: .hours(1))
                                return 100
                            },
                            Branch("y") { inner in
                                try await inner.sleep("short", for: .seconds(1))
                                return try await inner.step("s") {
                                    log.record("y\(round)")
                                    return 1
                                }
                            })
                    },
                    Branch("b") { branch in
                        try await branch.loop("inner", state: 0) { inner, count in
                            try await inner.turn("t") { $0.state.count += 1 }
                            count += 1
                            return count == 3 ? .done(count) : .again
                        }
                    })
                sum += a + b
                return sum >= 8 ? .done(sum) : .again
            }
            try await workflow.turn("note") { $0.state.notes = ["\(sum)"] }
        } _: { node in
            try await node.create()
            return [
                try await node.settledStatus(), try await node.notes(),
                try await node.call("lab", "a", "count"),
            ]
        }
        #expect(effects.map(\.name) == ["y0", "y4"])
    }

    @Test("W34: the sender of an uncompleted message receives the failed branch's error")
    func senderReceivesBranchError() async throws {
        try await withoutCrashes(expecting: "completed") { workflow, _ in
            do {
                try await workflow.join(
                    "j",
                    Branch("a") { branch in
                        _ = try await branch.next("take", from: \.asks)
                        throw ActorError("closed", "come tomorrow")
                    }, Branch("b") { branch in try await branch.turn("t") { $0.state.count += 1 } })
            } catch is BranchesFailed {}
        } _: { node in
            await #expect(throws: ActorError.self) {
                _ = try await node.request("lab", "a", "asks", #""when?""#)
            }
            return try await node.settledStatus()
        }
    }

    @Test("W8: a branch sees the same time and random values on each replay")
    func branchesReplayDeterministically() async throws {
        try await inAllModes(expecting: ["completed", #"["true true","true true","true true"]"#]) {
            workflow, _ in
            let start = workflow.now
            let texts = try await workflow.forEach("each", over: [1, 2, 3]) { branch, item in
                let before = branch.now
                try await branch.sleep("nap", for: .seconds(item))
                let (after, roll) = (branch.now, branch.random(in: 0...1_000_000))
                return "\(before == start) \(after > before) \(roll)"
            }
            _ = try await workflow.next("wait", from: \.jobs)
            try await workflow.turn("note") { $0.state.notes = texts.map { String($0.prefix(9)) } }
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            let first = try await node.history("lab", "a")
            node.crash()
            _ = try await node.settledStatus()
            #expect(try await node.history("lab", "a") == first)
            try await node.send("lab", "a", "jobs", #""go""#)
            return [try await node.settledStatus(), try await node.notes()]
        }
    }

    @Test("W7: changing the branches of a completed join stalls the run with an explanation")
    func changedBranchesStallRun() async throws {
        let seen = try await runLive { workflow, _ in
            try await workflow.join("j", Branch("a") { _ in 1 }, Branch("b") { _ in 2 })
            _ = try await workflow.next("wait", from: \.jobs)
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            try node.deploy(
                Lab(node.effects) { workflow, _ in
                    try await workflow.join("j", Branch("a") { _ in 1 }, Branch("c") { _ in 2 })
                    _ = try await workflow.next("wait", from: \.jobs)
                })
            let found = try await node.settle("lab", "a")
            return [found.status, found.reason]
        }
        #expect(
            seen == [
                "stalled", #"the history of "j" has the branches "a", "b", and the code has "a", "c""#,
            ])
    }

    @Test("W13: a branch that crashes the process stalls the run even if another makes progress")
    func crashingBranchStallsRun() async throws {
        let seen = try await runLive { workflow, log in
            try await workflow.join(
                "j", failFast: true,
                Branch("busy") { branch in
                    try await branch.loop("l") { loop in try await loop.turn("t") { $0.state.count += 1 }
                    }
                },
                Branch("deadly") { branch in
                    try await branch.step("s", retry: .upTo(3)) { log.record("deadly") }
                })
        } _: { node in
            node.effects.onEffect("deadly") { [weak node] in
                node?.clock.advance(by: .milliseconds(1))
                node?.crash()
            }
            try await node.create()
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "stalled" }
            return "\(node.effects.entries.count)"
        }
        #expect(seen == "20")
    }

    @Test("W42: a losing branch returns its messages even if the winner replays first after a crash")
    func losingBranchReturnsMessagesOnReplay() async throws {
        try await inAllModes(expecting: ["completed", #"["7","job"]"#]) { workflow, _ in
            let winner = try await workflow.race(
                "r", Branch("quick") { branch in "\(try await branch.next("take", from: \.numbers).body)" },
                Branch("slow") { branch in
                    let job = try await branch.next("take", from: \.jobs)
                    try await branch.sleep("long", for: .days(1))
                    return job.body
                })
            let job = try await workflow.next("take", from: \.jobs).body
            try await workflow.turn("note") { $0.state.notes = [winner, job] }
        } _: { node in
            try await node.send("lab", "a", "jobs", #""job""#)
            try await node.waitFor("taken") { try await node.history("lab", "a").contains("job") }
            try await node.send("lab", "a", "numbers", "7")
            return [try await node.settledStatus(), try await node.notes()]
        }
    }

    @Test("W34: a message released by a failed branch is redelivered to a waiting branch")
    func releasedMessageIsRedelivered() async throws {
        try await withoutCrashes(expecting: #"["sweep"]"#) { workflow, _ in
            do {
                try await workflow.join(
                    "j",
                    Branch("a") { branch in
                        _ = try await branch.next("take", from: \.chores)
                        throw Oops("no")
                    },
                    Branch("b") { branch in
                        let chore = try await branch.next("take", from: \.chores).body
                        try await branch.turn("note") { $0.state.notes = [chore] }
                    })
            } catch is BranchesFailed {}
        } _: { node in
            try await node.send("lab", "a", "chores", #""sweep""#)
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            return try await node.notes()
        }
    }

    @Test("W7: renaming a branch of an open join, or removing a recorded timeout, stalls the run")
    func renamedBranchStallsRun() async throws {
        for (before, after) in [("a", "b"), ("a", "a")] {
            let seen = try await runLive { workflow, log in
                try await workflow.join(
                    "j",
                    Branch(before) { branch in
                        _ = try await branch.next("timed", from: \.numbers, within: .seconds(1))
                        try await branch.step("s") { log.record("once") }
                        _ = try await branch.next("wait", from: \.jobs)
                    })
            } _: { node in
                try await node.create()
                try await node.waitFor("waiting") { try await node.describe("lab", "a").status == "waiting" }
                node.clock.advance(by: .seconds(2))
                try await node.waitFor("once") { node.effects.names == ["once"] }
                _ = try await node.settledStatus()
                try node.deploy(
                    Lab(node.effects) { workflow, log in
                        try await workflow.join(
                            "j",
                            Branch(after) { branch in
                                _ = try await branch.next("timed", from: \.numbers)
                                try await branch.step("s") { log.record("once") }
                            })
                    })
                return [try await node.settledStatus(), "\(node.effects.names.count)"]
            }
            #expect(seen == ["stalled", "1"], "\(after)")
        }
    }

    @Test("W33: only the branch that took a message can complete it")
    func onlyReceiverCompletesMessage() async throws {
        try await inAllModes(expecting: [#""late""#, #"["MessageOfAnotherBranch","MessageOfAnotherBranch"]"#])
        { workflow, _ in
            let ask = try await workflow.next("take", from: \.asks)
            let other = try await workflow.forEach("each", over: [1, 2]) { _, _ in
                do { try await ask.complete("early") } catch { return "\(type(of: error))" }
                return "done"
            }
            try await workflow.turn("note") { $0.state.notes = other }
            try await ask.complete("late")
        } _: { node in
            [try await node.request("lab", "a", "asks", #""?""#), try await node.notes()]
        }
    }

    @Test("W80: the history reports a losing branch and its open waits as cancelled")
    func losingBranchIsShownAsCancelled() async throws {
        let history = try await runLive(Self.auction) { node in
            try await node.create()
            try await node.waitFor("asleep") { try await node.history("lab", "a").contains("sleeping") }
            try await node.send("lab", "a", "numbers", "42")
            _ = try await node.settledStatus()
            return try await node.history("lab", "a")
        }
        #expect(history.components(separatedBy: #""status":"cancelled""#).count == 3, "\(history)")
        #expect(!history.contains("sleeping"))
    }
}
