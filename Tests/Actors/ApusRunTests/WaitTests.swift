import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusWorkflowCore
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Turns and waiting")
struct WaitTests {
    @Test("W20: a turn that throws changes nothing, and each replay throws its recorded error")
    func throwingTurnChangesNothing() async throws {
        try await inAllModes(expecting: ["waiting", "completed", #"["Oops: half way","1"]"#, "true"]) {
            workflow, log in
            var failure = ""
            do {
                try await workflow.turn("bad") { turn in
                    turn.state.count = 1_000
                    turn.send("never", to: \.jobs)
                    turn.broadcast(\.changed, 1)
                    throw Oops("half way")
                }
            } catch let error as StepFailure { failure = "\(error.type): \(error.message)" }
            log.record(failure)
            let value = try await workflow.turn("good") { turn in
                turn.state.count += 1
                return turn.state.count
            }
            _ = try await workflow.next("wait", from: \.jobs)
            try await workflow.turn("note") { [failure] in $0.state.notes = [failure, "\(value)"] }
        } _: { node in
            try await node.create()
            let first = try await node.settledStatus()
            node.crash()
            try await node.send("lab", "a", "jobs", #""go""#)
            let history = try await node.history("lab", "a").contains("half way")
            _ = try await node.settledStatus()
            #expect(Set(node.effects.entries.map(\.name)) == ["Oops: half way"])
            return [first, try await node.settledStatus(), try await node.notes(), "\(history)"]
        }
    }

    @Test("W21: the turns of a run and of actions are serialized, so no update is lost")
    func turnsAreSerialized() async throws {
        try await inAllModes(expecting: ["completed", "55"]) { workflow, _ in
            for number in 0..<5 {
                try await workflow.turn("add \(number)") { turn in
                    let before = turn.state.count
                    turn.state.count = before + 1
                }
            }
        } _: { node in
            try await node.create()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<5 { group.addTask { _ = try await node.call("lab", "a", "add", "10") } }
                try await group.waitForAll()
            }
            return [try await node.settledStatus(), try await node.call("lab", "a", "count")]
        }
    }

    @Test(
        "W30: a sleep never ends early, a past deadline ends it at once, and any duration works")
    func sleepNeverEndsEarly() async throws {
        try await inAllModes(expecting: ["[]", #"["true","false"]"#, "true"]) { workflow, _ in
            let start = workflow.now
            try await workflow.sleep("past", until: Timestamp(rawValue: 1))
            try await workflow.sleep("nothing", for: .zero)
            try await workflow.sleep("backwards", for: .seconds(-5))
            let atOnce = workflow.now.since(start) < .days(1)
            try await workflow.sleep("a-year", for: .days(365))
            let early = workflow.now.since(start) < .days(365)
            try await workflow.turn("note") { $0.state.notes = ["\(atOnce)", "\(early)"] }
            try await workflow.sleep("ages", for: .days(365 * 300_000))
            try await workflow.turn("never") { $0.state.notes = [] }
        } _: { node in
            try await node.create()
            // Wait until the run has reached its sleep before advancing the clock.
            try await node.waitFor("sleeping") { try await node.describe("lab", "a").status == "sleeping" }
            node.clock.advance(by: .days(364))
            await node.host.waitUntilReady()
            let before = try await node.notes()
            for _ in 0..<8 where try await node.notes() == "[]" { node.clock.advance(by: .days(1)) }
            try await node.waitFor("notes") { try await node.notes() != "[]" }
            try await node.waitFor("ages") { try await node.describe("lab", "a").status == "sleeping" }
            let history = try await node.history("lab", "a").contains("ages")
            return [before, try await node.notes(), "\(history)"]
        }
    }

    @Test("W30: a sleep keeps its original deadline across restarts")
    func sleepKeepsOriginalDeadline() async throws {
        let seen = try await runLive { workflow, _ in
            try await workflow.sleep("hour", for: .hours(1))
        } _: { node in
            try await node.create()
            for _ in 0..<4 {
                try await node.waitFor("sleeping") {
                    try await node.describe("lab", "a").status == "sleeping"
                }
                node.clock.advance(by: .minutes(14))
                node.crash()
            }
            try await node.waitFor("sleeping") { try await node.describe("lab", "a").status == "sleeping" }
            node.clock.advance(by: .minutes(4))
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            return 1
        }
        #expect(seen == 1)
    }

    @Test("W31 W32: waits take messages from several queues in order, in batches, or time out")
    func waitsTakeMessagesInOrder() async throws {
        try await inAllModes(expecting: [
            "queue.full", "completed", #"["job a","job b","number 1","job c","d+e","f","nil 0","g"]"#,
        ]) { workflow, _ in
            _ = try await workflow.next("begin", from: \.asks)
            var seen: [String] = []
            for number in 0..<4 {
                switch try await workflow.next("either \(number)", from: \.jobs, \.numbers) {
                case .first(let job): seen.append("job \(job.body)")
                case .second(let count): seen.append("number \(count.body)")
                }
            }
            let batch = try await workflow.batch("batch", from: \.jobs, upTo: 2)
            seen.append(batch.map(\.body).joined(separator: "+"))
            let rest = try await workflow.batch("rest", from: \.jobs, upTo: 10)
            seen.append(rest.map(\.body).joined(separator: "+"))
            let none = try await workflow.next("none", from: \.jobs, within: .seconds(10))
            let empty = try await workflow.batch("empty", from: \.numbers, upTo: 3, within: .seconds(10))
            seen.append("\(none?.body ?? "nil") \(empty.count)")
            try await workflow.turn("note") { [seen] in $0.state.notes = seen }
            let last = try await workflow.next("last", from: \.jobs, within: .days(10))
            try await workflow.turn("note last") { $0.state.notes.append(last?.body ?? "nil") }
        } _: { node in
            try await node.create()
            for body in ["a", "b"] { try await node.send("lab", "a", "jobs", #""\#(body)""#) }
            try await node.send("lab", "a", "numbers", "1")
            try await node.send("lab", "a", "jobs", #""c""#)
            for body in ["d", "e"] { try await node.send("lab", "a", "jobs", #""\#(body)""#) }
            node.clock.advance(by: .seconds(3))
            let full =
                try await node.errorCode("lab", "a", .send(queue: "jobs", body: Payload(#""f""#))) ?? "taken"
            try await node.send("lab", "a", "asks", #""begin""#)
            try await node.waitFor("room") { try await node.describe("lab", "a").status != "running" }
            try await node.send("lab", "a", "jobs", #""f""#)
            for _ in 0..<4 where try await node.notes() == "[]" {
                try await node.waitFor("wait") { try await node.describe("lab", "a").status == "waiting" }
                node.clock.advance(by: .seconds(11))
                await node.host.waitUntilReady()
            }
            try await node.waitFor("notes") { try await node.notes() != "[]" }
            try await node.send("lab", "a", "jobs", #""g""#)
            return [full, try await node.settledStatus(), try await node.notes()]
        }
    }

    @Test("W33: completing a message twice throws, both on the first execution and on replay")
    func secondCompletionThrows() async throws {
        try await inAllModes(
            expecting: [
                #""one""#, #""turn 1""#, #""after the error""#, "1", "completed",
                #"["MessageAlreadyCompleted","MessageAlreadyCompleted","refused","thrown","turn 1"]"#,
            ] as [String?]
        ) { workflow, log in
            var seen: [String] = []
            let first = try await workflow.next("first", from: \.asks)
            try await first.complete("one")
            do { try await first.complete("two") } catch { seen.append("\(type(of: error))") }
            let second = try await workflow.next("second", from: \.asks)
            let reply = try await workflow.turn("answer", answering: second) { turn in
                turn.state.count += 1
                return "turn \(turn.state.count)"
            }
            do { try await second.complete("three") } catch { seen.append("\(type(of: error))") }
            do {
                try await workflow.turn("again", answering: second) { turn in
                    turn.state.count += 1_000
                    turn.send("never", to: \.jobs)
                    return "four"
                }
            } catch { seen.append("refused") }
            let third = try await workflow.next("third", from: \.asks)
            do {
                try await workflow.turn("throws", answering: third) { turn in
                    turn.state.count += 1_000
                    throw Oops("no")
                }
            } catch { seen.append("thrown") }
            try await third.complete("after the error")
            log.record("\(seen)")
            _ = try await workflow.next("wait", from: \.jobs)
            try await workflow.turn("note") { [seen] in $0.state.notes = seen + [reply] }
        } _: { node in
            var seen: [String?] = []
            try await node.create()
            for number in 1...3 { seen.append(try await node.request("lab", "a", "asks", #""\#(number)""#)) }
            _ = try await node.settledStatus()
            node.crash()
            seen.append(try await node.call("lab", "a", "count"))
            try await node.send("lab", "a", "jobs", #""go""#)
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            seen.append("completed")
            seen.append(try await node.notes())
            #expect(Set(node.effects.entries.map(\.name)).count == 1)
            return seen
        }
    }

    @Test(
        "W33: a retried request gets the same reply after a crash or hibernation"
    )
    func retriedRequestGetsSameReply() async throws {
        let (one, two) = (#""x is 1""#, #""x is 2""#)
        try await inAllModes(expecting: [one, one, one, two, two, two, "2"]) { workflow, log in
            try await workflow.loop("asks") { loop in
                let ask = try await loop.next("take", from: \.asks)
                log.record("took \(ask.body)")
                try await loop.turn("answer", answering: ask) { turn in
                    turn.state.count += 1
                    return "\(ask.body) is \(turn.state.count)"
                }
            }
        } _: { node in
            var seen: [String] = []
            for identity in [
                RequestIdentity.key("k"), .session(SessionID(high: 9, low: 9), sequence: 3, acknowledged: 0),
            ] {
                let ask = ActorRequest.Operation.request(
                    queue: "asks", body: Payload(#""x""#), timeoutMillis: nil)
                for _ in 0..<3 {
                    guard case .completed(let reply) = try await node.perform("lab", "a", ask, as: identity)
                    else {
                        continue
                    }
                    seen.append(reply.text)
                    node.clock.advance(by: .minutes(1))
                    node.crash()
                }
            }
            return seen + [try await node.call("lab", "a", "count")]
        }
    }

    @Test("W33: a request that timed out gets its reply when it is retried")
    func retryAfterTimeoutGetsReply() async throws {
        let seen = try await runLive { workflow, _ in
            _ = try await workflow.next("gate", from: \.jobs)
            let ask = try await workflow.next("take", from: \.asks)
            try await ask.complete("late")
        } _: { node in
            var seen: [String] = []
            for millis: UInt64? in [0, 0, nil] {
                if millis == nil { try await node.send("lab", "a", "jobs", #""go""#) }
                let reply = try await node.perform(
                    "lab", "a", .request(queue: "asks", body: Payload(#""x""#), timeoutMillis: millis),
                    as: .key("k"))
                if case .completed(let payload) = reply {
                    seen.append(payload.text)
                } else {
                    seen.append("\(reply)")
                }
            }
            return seen
        }
        #expect(seen == ["timedOut", "timedOut", #""late""#])
    }

    @Test("W35 A5: a waiting actor hibernates, and a message or a timer wakes it")
    func waitingActorHibernates() async throws {
        let (seen, _, _) = try await WorkflowHarness { log in
            Lab(log) { workflow, _ in
                _ = try await workflow.next("wait", from: \.jobs)
                try await workflow.sleep("hour", for: .hours(1))
            }
        }.run(.hibernatedAtEveryWait) { node in
            var seen: [String] = []
            func asleep() async throws {
                try await node.waitFor("asleep") { try await !node.describe("lab", "a").isAwake }
                let found = try await node.describe("lab", "a")
                seen += [found.status, found.waitingFor]
            }
            try await node.create()
            try await asleep()
            let status = await node.host.status().text
            seen.append("\(status.contains(#""actorsAwake":0"#)) \(status.contains(#""timers":0"#))")
            try await node.send("lab", "a", "jobs", #""go""#)
            try await asleep()
            let sleeping = await node.host.status().text
            seen.append("\(sleeping.contains(#""actorsAwake":0"#)) \(sleeping.contains(#""timers":1"#))")
            node.clock.advance(by: .hours(1))
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            return seen
        }
        #expect(
            seen == ["waiting", #"a message in "jobs""#, "true true", "sleeping", "a timer", "true true"])
    }

    @Test(
        "W34: the sender of a message that a failing run took gets an error, also on retry"
    )
    func failingRunFailsSender() async throws {
        try await inAllModes(
            expecting: [
                "internal.internal_error", "internal.internal_error", "internal.internal_error",
                "actor.run_ended", "failed",
            ] as [String?]
        ) { workflow, _ in
            let ask = try await workflow.next("take", from: \.asks)
            try await workflow.step("fails", retry: .never) { throw Oops(ask.body) }
        } _: { node in
            var seen: [String?] = []
            let ask = ActorRequest.Operation.request(
                queue: "asks", body: Payload(#""x""#), timeoutMillis: nil)
            for _ in 0..<3 {
                seen.append(try await node.errorCode("lab", "a", ask, as: .key("k")))
                node.crash()
            }
            seen.append(try await node.errorCode("lab", "a", ask, as: .key("other")))
            return seen + [try await node.settledStatus()]
        }
    }
}
