#if SYSTEM_TIER
import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Wide and long runs", .systemTier, .timeLimit(.minutes(5)))
struct WideRunTests {
    private final class Probe: Sendable {
        let count: Atomic<Int> = Atomic(0)
        let host: Mutex<ActorHost?> = Mutex(nil)
        let onFirstCondition: Mutex<(@Sendable () -> Void)?> = Mutex(nil)
        let onReplay: Mutex<(@Sendable () -> Void)?> = Mutex(nil)

        var value: Int { count.load(ordering: .relaxed) }
        func increment() { count.add(1, ordering: .relaxed) }

        /// Sends one request to the run's shard, and counts its response.
        func sendRequest() throws {
            let request = ActorRequest(
                target: try #require(ActorAddress(path: "lab/a")), operation: .describe)
            host.withLock { $0.take() }?.submit(request) { _ in self.increment() }
        }
    }

    @Test(
        "Each of many branches receives its own message, through crashes",
        arguments: 1...3)
    func branchesReceiveTheirMessages(seed: Int) async throws {
        let items = Array(0..<150)
        try await runLive { workflow, log in
            let received = try await workflow.forEach("items", over: items) { branch, item in
                try await branch.reversible("reserve", input: NoInput(), limit: .concurrency("stock", 20)) {
                    _, _ in
                } rollback: { _, _ in
                    log.record("\(item)")
                }
                return try await branch.race(
                    "deadline",
                    Branch("approval") { try await $0.next("wait", from: \.many) { $0 == item }.body },
                    Branch("never") { try await $0.next("wait", from: \.numbers).body })
            }
            if received == items { throw Oops("compensate") }
        } _: { node in
            var random = SplitMix64(seed: UInt64(seed))
            try await node.create()
            // No branch takes the negative numbers, so they stay in the queue.
            for number in (items + [-1, -2]).shuffled(using: &random) where number != 0 {
                try await node.send("lab", "a", "many", "\(number)")
                if Int.random(in: 0..<50, using: &random) == 0 { node.crash() }
            }
            try await node.send("lab", "a", "many", "0")
            try await node.waitFor("the rollback") { try await node.settledStatus() == "failed" }
            #expect(Set(node.effects.distinctNames) == Set(items.map(\.description)))
            return true
        }
    }

    @Test("A condition examines a message once, and only until an older wait takes it")
    func conditionsRunOnce() async throws {
        let probe = Probe()
        try await runLive { workflow, _ in
            try await workflow.forEach("items", over: Array(0..<100)) { branch, _ in
                _ = try await branch.next("wait", from: \.many) { number in
                    probe.increment()
                    return number >= 0
                }
            }
        } _: { node in
            try await node.create()
            try await node.waitFor("all waits") {
                try await node.document().text.contains("and 36 more")
            }
            for number in -1..<100 { try await node.send("lab", "a", "many", "\(number)") }
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            #expect(probe.value == 200)
            return true
        }
    }

    @Test("A message that arrived in time precedes a timeout that passes while conditions are evaluated")
    func offerPrecedesTimeouts() async throws {
        let probe = Probe()
        try await runLive { workflow, _ in
            try await workflow.forEach("items", over: Array(0..<150)) { branch, item in
                let message = try await branch.next("wait", from: \.many, within: .seconds(10)) { number in
                    probe.onFirstCondition.withLock { $0.take() }?()
                    return number == 149 - item
                }
                if message?.body != nil { probe.increment() }
            }
        } _: { node in
            try await node.create()
            try await node.waitFor("all waits") { try await node.document().text.contains("and 86 more") }
            probe.onFirstCondition.withLock { $0 = { node.clock.advance(by: .seconds(11)) } }
            _ = try await node.call("lab", "a", "pour", "150")
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            #expect(probe.value == 150)
            return true
        }
    }

    @Test("The shard serves a request during a long replay", arguments: [false, true])
    func replayYieldsTheShard(isWide: Bool) async throws {
        let probe = Probe()
        try await runLive { workflow, log in
            let items = Array(0..<600)
            @Sendable func reach(_ item: Int) throws {
                if item == items.first { try probe.sendRequest() }
                if item == items.last { log.record("responses: \(probe.value)") }
            }
            for item in items where !isWide {
                try reach(item)
                try await workflow.step("step-\(item)", ephemeral: true) {}
            }
            try await workflow.forEach("items", over: isWide ? items : [1]) { branch, item in
                try reach(item)
                _ = try await branch.next("wait", from: \.many)
            }
        } _: { node in
            node.configure { $0.idleOverride = .seconds(30) }
            node.crash()
            try await node.create()
            try await node.waitFor("the last item") { node.effects.entries.count == 1 }
            try await node.waitFor("hibernation") {
                try await node.advance(seconds: 60)
                return try await !node.describe("lab", "a").isAwake
            }
            probe.host.withLock { $0 = node.host }
            _ = try await node.notes()
            try await node.waitFor("the replay") { node.effects.entries.count == 2 }
            #expect(node.effects.distinctNames == ["responses: 0", "responses: 1"])
            return true
        }
    }

    @Test("A message that arrived in time wins a race whose deadline passes during a long replay")
    func replayKeepsTheOrderOfEvents() async throws {
        let probe = Probe()
        try await runLive { workflow, log in
            let winner = try await workflow.race(
                "approval",
                Branch("message") { branch in
                    probe.onReplay.withLock { $0.take() }?()
                    for item in 0..<4 {
                        _ = try await branch.step("load-\(item)") { String(repeating: "x", count: 300_000) }
                    }
                    _ = try await branch.next("wait", from: \.many)
                    return "message"
                },
                Branch("deadline") { branch in
                    try await branch.sleep("sleep", for: .milliseconds(100_200))
                    return "deadline"
                })
            try await workflow.step("report") { log.record(winner) }
        } _: { node in
            node.configure { $0.idleOverride = .seconds(30) }
            node.crash()
            try await node.create()
            try await node.waitFor("the wait") { try await node.document().text.contains("message/wait") }
            try await node.advance(seconds: 100)
            try await node.waitFor("hibernation") { try await !node.describe("lab", "a").isAwake }
            probe.onReplay.withLock { $0 = { node.clock.advance(by: .milliseconds(400)) } }
            try await node.send("lab", "a", "many", "1")
            try await node.waitFor("the winner") { node.effects.entries.count == 1 }
            #expect(node.effects.distinctNames == ["message"])
            return true
        }
    }

    @Test("A message that arrives during a long replay does not overtake an earlier one")
    func replayKeepsTheOrderOfMessages() async throws {
        let probe: Probe = Probe()
        try await runLive { workflow, log in
            let winner: Int = try await workflow.race(
                "approval",
                Branch("earlier") { branch in
                    for item in 0..<12 {
                        if item >= 6 { probe.onReplay.withLock { $0.take() }?() }
                        _ = try await branch.step("load-\(item)") { String(repeating: "x", count: 300_000) }
                    }
                    return try await branch.next("wait", from: \.many).body
                },
                Branch("later") { try await $0.next("wait", from: \.numbers).body })
            try await workflow.step("report") { log.record("\(winner)") }
        } _: { node in
            node.configure { $0.idleOverride = .seconds(30) }
            node.crash()
            try await node.create()
            try await node.waitFor("the wait") { try await node.document().text.contains("earlier/wait") }
            try await node.advance(seconds: 100)
            try await node.waitFor("hibernation") { try await !node.describe("lab", "a").isAwake }
            let later: ActorRequest = ActorRequest(
                target: try #require(ActorAddress(path: "lab/a")),
                operation: .send(queue: "numbers", body: Payload("2")))
            probe.onReplay.withLock {
                $0 = {
                    node.clock.advance(by: .milliseconds(10))
                    // The shard reads its clock once in each round, so send after the next yield.
                    probe.onReplay.withLock { $0 = { node.host.submit(later) { _ in } } }
                }
            }
            try await node.send("lab", "a", "many", "1")
            try await node.waitFor("the winner") { node.effects.entries.count == 1 }
            #expect(node.effects.distinctNames == ["1"])
            return true
        }
    }

    @Test("Branches that wait on one queue keep their order in a long replay")
    func replayKeepsTheOrderOfWaits() throws {
        let items = Array(0..<300)
        let host = try FakeRunHost { workflow, log in
            try await workflow.forEach("items", over: items) { branch, item in
                log.record("\(item)")
                _ = try await branch.next("wait", from: \.many, within: .hours(1))
                log.record("\(item)")
            }
        }
        host.settle()
        let next = try host.reactivated()
        let startOrder = next.effects.entries.suffix(items.count).map(\.name)
        for item in items { try next.deliver("\(item)", to: "many") }
        #expect(next.status == "completed")
        #expect(next.effects.entries.suffix(items.count).map(\.name) == startOrder)
    }

    @Test("Only a small actor hibernates between the grants of a limit", arguments: [0, 500])
    func largeActorStaysAwake(messageCount: Int) async throws {
        try await runLive { workflow, _ in
            for name in ["first", "second"] {
                try await workflow.step(name, limit: .rate("slow", 1, per: .hours(1))) {}
            }
        } _: { node in
            _ = try await node.call("lab", "a", "pour", "\(messageCount)")
            try await node.waitFor("the limit") {
                try await node.describe("lab", "a").waitingFor.contains("second")
            }
            for _ in 0..<3 { try await node.advance(seconds: 2) }
            #expect(try await node.describe("lab", "a").isAwake == (messageCount > 0))
            return true
        }
    }

    @Test(
        "A step keeps its grant during a slow replay that makes progress",
        arguments: [false, true])
    func slowReplayKeepsItsGrant(isWide: Bool) async throws {
        let probe: Probe = Probe()
        let limit: StepLimit = .rate("slow", 1, per: .days(1))
        try await runLive { workflow, log in
            try await workflow.step("first", limit: limit) {}
            for item in 0..<(isWide ? 0 : 12) {
                probe.onReplay.withLock { $0 }?()
                _ = try await workflow.step("load-\(item)") { String(repeating: "x", count: 300_000) }
            }
            let items: [Int] = Array(0..<(isWide ? 2_000 : 1))
            try await workflow.forEach("items", over: items) { branch, item in
                if item % 100 == 99 { probe.onReplay.withLock { $0 }?() }
                if item == items.last {
                    try await branch.step("second", limit: limit) { log.record("second") }
                }
            }
        } _: { node in
            node.configure { $0.idleOverride = .seconds(30) }
            node.crash()
            try await node.create()
            try await node.waitFor("the limit") {
                try await node.describe("lab", "a").waitingFor.contains("second")
            }
            try await node.waitFor("hibernation") {
                try await node.advance(seconds: 60)
                return try await !node.describe("lab", "a").isAwake
            }
            probe.onReplay.withLock { $0 = { node.clock.advance(by: .seconds(3)) } }
            // A step that lost this grant would wait for another day.
            try await node.advance(seconds: 86_400)
            try await node.waitFor("the step") { node.effects.entries.count == 1 }
            return true
        }
    }

    @Test("An observer receives each entry of many cancelled branches once", arguments: [false, true])
    func cancelledBranchesArePaged(isOneRace: Bool) async throws {
        // Long names fill several pages with few entries.
        let name: String = String(repeating: "x", count: 250)
        let raceCount: Int = isOneRace ? 1 : 20
        try await runLive { workflow, _ in
            try await workflow.forEach(name, over: Array(0..<raceCount)) { item, _ in
                _ = try await item.race(
                    name, Branch("deadline") { try await $0.sleep("wait", for: .seconds(10)) },
                    Branch(name) { work in
                        try await work.forEach(name, over: Array(0..<300 / raceCount)) { branch, _ in
                            try await branch.sleep(name, for: .days(1))
                        }
                    })
            }
        } _: { node in
            try await node.create()
            try await node.waitFor("all waits") {
                try await node.document().text.contains("and \(300 + raceCount - 64) more")
            }
            try await node.advance(seconds: 11)
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            let observer = try Observer(node)
            try await observer.waitUntilConsistent("about the cancelled branches")
            let counts: [Int] = observer.events.compactMap { $0["entries"]?.elements?.count }
            #expect(counts.count > 1)
            #expect(counts.reduce(0, +) == observer.actor.entries.count)
            #expect(observer.events.allSatisfy { $0.bytes.count <= 256 << 10 })
            return true
        }
    }

    @Test("A join stalls at its first excess result, and continues with code that returns less")
    func oversizedJoinStalls() async throws {
        @Sendable func script(resultBytes: Int) -> LabActor.Script {
            { workflow, log in
                try await workflow.forEach("items", over: Array(0..<9), limit: 1) { branch, item -> String in
                    try await branch.step("work") { log.record("\(item)") }
                    return String(repeating: "x", count: resultBytes)
                }
            }
        }
        try await runLive(script(resultBytes: 1 << 20)) { node in
            try await node.create()
            try await node.waitFor("the stall") { try await node.describe("lab", "a").status == "stalled" }
            #expect(node.effects.entries.count == 4)
            try node.deploy(Lab(node.effects, script(resultBytes: 1)))
            try await node.waitFor("the end") { try await node.describe("lab", "a").status == "completed" }
            #expect(node.effects.entries.count == 9)
            return true
        }
    }

    @Test(
        "The pages of a run that keeps changing add up to its document at the first page",
        arguments: [ReadHistoryPage.Subject.current, .savedRun], [1, 7])
    func pagesShowOneMoment(subject: ReadHistoryPage.Subject, limit: Int) async throws {
        try await runLive { workflow, _ in
            try await workflow.loop("jobs") { loop in _ = try await loop.next("take", from: \.numbers) }
        } _: { node in
            _ = try await node.call("lab", "a", "pour", "5")
            for number in 0..<10 { try await node.send("lab", "a", "numbers", "\(number)") }
            _ = try await node.settledStatus()
            let whole = try await node.document(subject.unpagedOperation)
            var pages = HistoryPages()
            var cursor: String?
            for _ in 0..<20 {
                cursor = pages.append(
                    try await node.document(.read(ReadHistoryPage(subject, after: cursor, limit: limit))))
                if cursor == nil { break }
                try await node.send("lab", "a", "numbers", "1")
            }
            #expect(pages.document.members == whole.members)

            let next = try await node.document(.read(ReadHistoryPage(subject, limit: 1)))["next"]?.string
            let secondPage = ActorRequest.Operation.read(ReadHistoryPage(subject, after: next))
            try await node.advance(seconds: 31)
            #expect(try await node.errorCode("lab", "a", secondPage) == "stream.expired")
            return true
        }
    }
}
#endif
