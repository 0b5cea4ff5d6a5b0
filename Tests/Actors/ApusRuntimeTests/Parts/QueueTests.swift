import Apus
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Queue guarantees")
struct QueueTests {
    /// A workflow that sleeps for a day, and then records every job that it receives.
    static let delayedConsumer: LabActor.Script = { workflow, _ in
        try await workflow.sleep("until they are there", for: .days(1))
        try await workflow.loop("jobs") { loop in
            let job = try await loop.next("take", from: \.jobs)
            try await loop.turn("note") { $0.state.notes.append(job.body) }
        }
    }

    private static func send(_ body: String, _ options: MessageOptions) -> ActorRequest.Operation {
        .send(queue: "jobs", body: Payload("\"\(body)\""), options: options)
    }

    @Test("A31: messages are delivered by priority and then in order of arrival, even across crashes")
    func deliversByPriorityThenArrival() async throws {
        try await inAllModes(expecting: [#"["b","d","c","a","e"]"#], Self.delayedConsumer) { node in
            for (body, priority) in [("a", 0), ("b", 9), ("c", 3)] {
                _ = try await node.perform("lab", "a", Self.send(body, .init(priority: UInt8(priority))))
            }
            _ = try await node.call("lab", "a", "postWith", #"{"body":"d","delay":0,"priority":9}"#)
            _ = try await node.call("lab", "a", "post", #""e""#)
            _ = try await node.settledStatus()
            return [try await node.notes()]
        }
    }

    @Test("A31: a delayed message from an action to its own actor is delivered on time")
    func delayedMessageToSelfArrivesOnTime() async throws {
        let isTaken = try await runLive { workflow, log in
            let message = try await workflow.next("wait", from: \.jobs)
            try await workflow.step("note") { log.record(message.body) }
        } _: { node in
            try await node.create()
            _ = try await node.settledStatus()
            _ = try await node.call("lab", "a", "postWith", #"{"body":"minute","delay":60,"priority":0}"#)
            node.clock.advance(by: .seconds(61))
            for _ in 0..<500 where node.effects.entries.isEmpty {
                try await Task.sleep(for: .milliseconds(10))
            }
            return node.effects.entries.map(\.name) == ["minute"]
        }
        #expect(isTaken)
    }

    @Test("A31: a delayed message is delivered on time and never early, despite hibernation or crashes")
    func delayedMessageArrivesOnTime() async throws {
        let two = #"["now","minute"]"#
        try await inAllModes(expecting: [#"["now"]"#, #"["now"]"#, two, two, #"["now","minute","hour"]"#]) {
            workflow, _ in
            try await workflow.loop("jobs") { loop in
                let job = try await loop.next("take", from: \.jobs)
                try await loop.turn("note") { $0.state.notes.append(job.body) }
            }
        } _: { node in
            _ = try await node.perform("lab", "a", Self.send("hour", .init(delayMillis: 3_600_000)))
            _ = try await node.call("lab", "a", "postWith", #"{"body":"minute","delay":60,"priority":0}"#)
            _ = try await node.perform("lab", "a", Self.send("now", .init()))
            _ = try await node.settledStatus()
            var seen = [try await node.notes()]
            for (seconds, count) in [(59, 1), (2, 2), (3_500, 2), (3_700, 3)] {
                node.clock.advance(by: .seconds(seconds))
                try await node.waitFor("\(count) are taken") {
                    _ = try await node.settledStatus()
                    return try await node.notes().split(separator: ",").count == count
                }
                seen.append(try await node.notes())
            }
            return seen
        }
    }

    @Test("A31 A13: a deduplication key drops duplicates from any sender for 24 hours")
    func duplicatesAreDropped() async throws {
        let (seen, _) = try await labHarness(Self.delayedConsumer).run { node in
            var replies: [ActorReply] = []
            for (body, key) in [("a", "one"), ("b", "one"), ("c", "two"), ("d", "one")] {
                replies.append(
                    try await node.perform("lab", "a", Self.send(body, .init(deduplicationKey: key))))
                let posting = #"{"body":"p\#(body)","delay":0,"priority":0,"key":"\#(key)"}"#
                _ = try await node.call("lab", "a", "postWith", posting)
                node.crash()
            }
            _ = try await node.call("lab", "a", "postWith", #"{"body":"e","delay":0,"priority":0,"key":"x"}"#)
            _ = try await node.settledStatus()
            let same = [replies[0] == replies[1], replies[0] == replies[3], replies[0] == replies[2]]
            var seen = ["\(same)", try await node.notes()]
            node.clock.advance(by: .seconds(26 * 3_600))
            _ = try await node.perform("lab", "a", Self.send("sweep", .init()))
            _ = try await node.perform("lab", "a", Self.send("again", .init(deduplicationKey: "one")))
            _ = try await node.settledStatus()
            seen.append(try await node.notes())
            return seen
        }
        #expect(seen[0] == "[true, true, false]")
        #expect(seen[1...] == [#"["a","c","e"]"#, #"["a","c","e","sweep","again"]"#])
    }

    @Test("A31 W33: two requests with the same deduplication key get the same reply")
    func duplicateRequestsShareReply() async throws {
        try await inAllModes(expecting: [#""a 1""#, #""a 1""#]) { workflow, _ in
            try await workflow.loop("asks") { loop in
                let ask = try await loop.next("take", from: \.asks)
                let count = try await loop.turn("count") { turn in
                    turn.state.count += 1
                    return turn.state.count
                }
                try await ask.complete("\(ask.body) \(count)")
            }
        } _: { node in
            var seen: [String] = []
            for body in ["a", "b"] {
                let ask = ActorRequest.Operation.request(
                    queue: "asks", body: Payload("\"\(body)\""), timeoutMillis: nil,
                    options: .init(deduplicationKey: "k"))
                if case .completed(let reply) = try await node.perform("lab", "a", ask) {
                    seen.append(reply.text)
                }
                node.crash()
            }
            return seen
        }
    }

    @Test("A30: an expired message is dropped, and its sender and any retry get an error")
    func expiredMessageIsDropped() async throws {
        try await inAllModes(expecting: ["queue.message_expired", #""re: young""#, "queue.message_expired"]) {
            workflow, _ in
            try await workflow.sleep("too long", for: .seconds(90))
            try await workflow.loop("asks") { loop in
                let ask = try await loop.next("take", from: \.brief)
                try await ask.complete("re: \(ask.body)")
            }
        } _: { node in
            func ask(_ body: String, _ timeout: UInt64?) -> ActorRequest.Operation {
                .request(queue: "brief", body: Payload("\"\(body)\""), timeoutMillis: timeout)
            }
            try await node.create()
            _ = try await node.perform("lab", "a", ask("old", 0), as: .key("old"))
            node.clock.advance(by: .seconds(50))
            _ = try await node.perform("lab", "a", ask("young", 0), as: .key("young"))
            node.clock.advance(by: .seconds(45))
            var seen: [String] = []
            for key in ["old", "young", "old"] {
                do {
                    let reply = try await node.perform("lab", "a", ask(key, nil), as: .key(key))
                    if case .completed(let text) = reply { seen.append(text.text) }
                } catch let error as ActorError { seen.append("\(error.group).\(error.code)") }
                node.crash()
            }
            return seen
        }
    }

    @Test("A15 A31: an out-of-range option is rejected with an error that names it")
    func outOfRangeOptionIsRejected() async throws {
        let seen = try await runLive(Self.delayedConsumer) { node in
            var seen: [String] = []
            for options in [
                MessageOptions(priority: 10), MessageOptions(deduplicationKey: ""),
                MessageOptions(deduplicationKey: String(repeating: "k", count: 256)),
            ] {
                do { _ = try await node.perform("lab", "a", Self.send("x", options)) } catch let error
                    as ActorError
                { seen.append("\(error.code) \(error.metadata["field"] ?? "")") }
            }
            return seen
        }
        #expect(
            seen == [
                "validation_error priority", "validation_error dedupKey", "validation_error dedupKey",
            ])
    }

    /// Processes tasks one at a time. A task that begins with "bad" throws, and the loop catches the error.
    static let catchingWorker: LabActor.Script = { workflow, _ in
        try await workflow.loop("all") { all in
            do {
                _ = try await all.loop("one", state: 0) { one, _ in
                    switch try await one.next("take", from: \.tasks, \.chores) {
                    case .first(let task):
                        try await one.turn("note") { $0.state.notes.append(task.body) }
                        guard !task.body.hasPrefix("bad") else { throw ActorError("bad", task.body) }
                        try await task.complete("done \(task.body)")
                    case .second(let chore):
                        try await one.turn("note") { $0.state.notes.append(chore.body) }
                        throw Oops(chore.body)
                    }
                    return LoopStep<Int>.done(0)
                }
            } catch let error where !(error is StepFailure) {
                try await all.turn("caught") { $0.state.count += 1 }
            }
        }
    }

    @Test(
        "W34 A30: a failed message is redelivered after a delay, and finally dead-lettered"
    )
    func failedMessageIsRedelivered() async throws {
        try await inAllModes(
            expecting: [
                #""done good""#, #"["bad","good"]"#, #"["bad","good","bad"]"#, #"["bad","good","bad","bad"]"#,
                "user.bad", "user.bad", #"["bad","good","bad","bad","chore","chore"]"#, "true", "5",
            ] as [String?], Self.catchingWorker
        ) { node in
            func ask(_ body: String, _ timeout: UInt64?) -> ActorRequest.Operation {
                .request(queue: "tasks", body: Payload("\"\(body)\""), timeoutMillis: timeout)
            }
            func noted(_ count: Int) async throws -> String {
                try await node.waitFor("\(count) notes") {
                    _ = try await node.settledStatus()
                    return try await node.notes().split(separator: ",").count == count
                }
                return try await node.notes()
            }
            var seen: [String?] = []
            _ = try await node.perform("lab", "a", ask("bad", 0), as: .key("bad"))
            _ = try await noted(1)
            seen.append(try await node.request("lab", "a", "tasks", #""good""#))
            node.clock.advance(by: .seconds(9))
            seen.append(try await noted(2))
            node.clock.advance(by: .seconds(2))
            seen.append(try await noted(3))
            node.clock.advance(by: .seconds(11))
            seen.append(try await noted(4))
            for _ in 0..<2 {
                seen.append(try await node.errorCode("lab", "a", ask("bad", nil), as: .key("bad")))
                node.crash()
            }
            try await node.send("lab", "a", "chores", #""chore""#)
            seen.append(try await noted(6))
            guard case .document(let found) = try await node.perform("lab", "a", .describe) else {
                return [] as [String?]
            }
            seen.append("\(found.text.contains(#""queues":{"chores:failed":1,"failures":1}"#))")
            return seen + [try await node.call("lab", "a", "count")]
        }
    }

    @Test("W34: a failed run returns its error to the senders of its uncompleted messages")
    func failedRunFailsItsSenders() async throws {
        try await inAllModes(expecting: ["user.broken", "user.broken", "true", "failed"] as [String?]) {
            workflow, _ in
            try await workflow.loop("all") { loop in
                let task = try await loop.next("take", from: \.tasks)
                throw ActorError("broken", task.body)
            }
        } _: { node in
            let ask = ActorRequest.Operation.request(
                queue: "tasks", body: Payload(#""x""#), timeoutMillis: nil)
            var seen: [String?] = []
            for _ in 0..<2 {
                seen.append(try await node.errorCode("lab", "a", ask, as: .key("k")))
                node.crash()
            }
            guard case .document(let found) = try await node.perform("lab", "a", .describe) else {
                return [] as [String?]
            }
            return seen + [
                "\(found.text.contains(#""queues":{"failures":1}"#))", try await node.settledStatus(),
            ]
        }
    }

    @Test("A30: a missing or wrongly typed dead-letter queue is rejected at startup")
    func invalidDeadLetterQueueIsRejected() {
        #expect(throws: (any Error).self) {
            try RegistryReader.kinds(of: InvalidQueueRegistry<MissingDeadLetterQueue>())
        }
        #expect(throws: (any Error).self) {
            try RegistryReader.kinds(of: InvalidQueueRegistry<MistypedDeadLetterQueue>())
        }
    }
}

private struct MissingDeadLetterQueue: Declarations { let jobs = Queue<String>(deadLetter: "letters") }
private struct MistypedDeadLetterQueue: Declarations {
    let jobs = Queue<String>(deadLetter: "letters")
    let letters = Queue<Int>()
}
private struct InvalidQueueActor<Group: Declarations>: DurableActor { typealias Queues = Group }
private struct InvalidQueueRegistry<Group: Declarations>: Registry { let unfit = InvalidQueueActor<Group>() }
