import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import WorkflowTrials

@Suite("Requests, replies and events")
struct RequestTests {
    static let idleScript: LabActor.Script = { workflow, _ in
        try await workflow.loop("asks") { loop in
            let ask = try await loop.next("take", from: \.asks)
            try await ask.complete("re: \(ask.body)")
        }
    }

    @Test("A10: a query reads the latest state and writes no record")
    func queryWritesNoRecord() async throws {
        try await inAllModes(expecting: ["2", "2", "4", "4", "6", "6"], Self.idleScript) { node in
            var seen: [String] = []
            for _ in 0..<3 {
                seen.append(try await node.call("lab", "a", "add", "2"))
                seen.append(try await node.call("lab", "a", "count"))
            }
            return seen
        }
        try await runLive(Self.idleScript) { node in
            _ = try await node.call("lab", "a", "add", "1")
            _ = try await node.settledStatus()
            let records = node.store.recordCount
            for _ in 0..<5 { _ = try await node.call("lab", "a", "count") }
            #expect(node.store.recordCount == records)
            return 0
        }
    }

    @Test("A13: a request retried by session or by key takes effect once, despite crashes")
    func retriedRequestAppliesOnce() async throws {
        let (seen, _) = try await labHarness(Self.idleScript).run { node in
            let session = SessionID(high: 3, low: 4)
            var seen: [String] = []
            for identity in [
                RequestIdentity.session(session, sequence: 1, acknowledged: 0),
                .session(session, sequence: 2, acknowledged: 1), .key("order-7"),
            ] {
                for round in 0..<3 {
                    // Vary the input only for session retries. An idempotency key rejects a retry with
                    // different input.
                    let amount = identity == .key("order-7") ? 1 : round + 1
                    let reply = try await node.perform(
                        "lab", "a", .action("add", input: Payload("\(amount)")), as: identity)
                    if case .output(let output) = reply { seen.append(output.text) }
                    let sent = try await node.perform(
                        "lab", "b", .send(queue: "jobs", body: Payload(#""x""#)), as: identity)
                    if case .accepted = sent { seen.append("accepted") }
                    if round == 1 { node.crash() }
                }
            }
            guard case .document(let found) = try await node.perform("lab", "b", .describe) else {
                return seen
            }
            return seen + ["\(found.text.contains(#""jobs":3"#))", try await node.call("lab", "a", "count")]
        }
        let outputs = seen.filter { $0 != "accepted" }
        #expect(outputs == ["1", "1", "1", "2", "2", "2", "3", "3", "3", "true", "3"])
    }

    @Test("A13: a retry of a request that user code rejected gets the same error")
    func retryGetsSameError() async throws {
        try await inAllModes(
            expecting: [
                "user.overdrawn", "user.overdrawn", "9", "spent", "spent", "4", "actor.validation_error",
                "spent",
            ], Self.idleScript
        ) { node in
            let spend = ActorRequest.Operation.action("spend", input: Payload("5"))
            var seen = [try await node.errorCode("lab", "a", spend, as: .key("s")) ?? "spent"]
            _ = try await node.call("lab", "a", "add", "9")
            node.crash()
            seen.append(try await node.errorCode("lab", "a", spend, as: .key("s")) ?? "spent")
            seen.append(try await node.call("lab", "a", "count"))
            seen.append(try await node.errorCode("lab", "a", spend, as: .key("t")) ?? "spent")
            seen.append(try await node.errorCode("lab", "a", spend, as: .key("t")) ?? "spent")
            seen.append(try await node.call("lab", "a", "count"))
            // Only errors from user code are stored, so the idempotency key can be reused after a validation
            // error.
            let bad = ActorRequest.Operation.action("spend", input: Payload("true"))
            seen.append(try await node.errorCode("lab", "a", bad, as: .key("u")) ?? "spent")
            let good = ActorRequest.Operation.action("spend", input: Payload("1"))
            seen.append(try await node.errorCode("lab", "a", good, as: .key("u")) ?? "spent")
            return seen
        }
    }

    @Test("A13: a queue.full error is repeated for a session retry, but not for an idempotency key")
    func fullQueueStaysFull() async throws {
        try await withoutCrashes(expecting: ["queue.full", "queue.full", "queue.full", nil]) { workflow, _ in
            try await workflow.loop("asks") { loop in
                _ = try await loop.next("take", from: \.asks)
                _ = try await loop.next("room", from: \.jobs)
            }
        } _: { node in
            let send = ActorRequest.Operation.send(queue: "jobs", body: Payload(#""x""#))
            for _ in 0..<5 { _ = try await node.errorCode("lab", "a", send) }
            let told = RequestIdentity.session(SessionID(high: 5, low: 6), sequence: 1, acknowledged: 0)
            var seen = [try await node.errorCode("lab", "a", send, as: told)]
            seen.append(try await node.errorCode("lab", "a", send, as: .key("k")))
            try await node.send("lab", "a", "asks", #""room""#)
            try await node.waitFor("room") { try await node.describe("lab", "a").status != "running" }
            node.crash()
            seen.append(try await node.errorCode("lab", "a", send, as: told))
            seen.append(try await node.errorCode("lab", "a", send, as: .key("k")))
            return seen
        }
    }

    @Test("A13: a request below the session's acknowledged sequence number is rejected")
    func acknowledgedSequenceIsRejected() async throws {
        let half = ["session.expired", "session.expired", nil]
        try await withoutCrashes(expecting: half + half + ["200"], Self.idleScript) { node in
            let session = SessionID(high: 3, low: 4)
            for sequence in UInt64(1)...200 {
                _ = try await node.perform(
                    "lab", "a", .action("add", input: Payload("1")),
                    as: .session(session, sequence: sequence, acknowledged: sequence - 1))
            }
            var seen: [String?] = []
            for _ in 0..<2 {
                for sequence in [UInt64(1), 64, 200] {
                    seen.append(
                        try await node.errorCode(
                            "lab", "a", .action("add", input: Payload("1")),
                            as: .session(session, sequence: sequence, acknowledged: 0)))
                }
                node.crash()
            }
            return seen + [try await node.call("lab", "a", "count")]
        }
    }

    @Test(
        "A14 A20: callers see an ActorError in full but no other error, and state is rolled back")
    func callersSeeOnlyActorErrors() async throws {
        let (seen, _) = try await labHarness(Self.idleScript).run { node in
            var seen: [String] = []
            for (action, input) in [("refuse", "1"), ("breakDown", "1"), ("flood", "6"), ("add", #""text""#)]
            {
                do { _ = try await node.call("lab", "a", action, input) } catch let error as ActorError {
                    seen.append(
                        "\(error.group).\(error.code) \(error.message) "
                            + "\(error.metadata.sorted { $0.key < $1.key })"
                    )
                }
                seen.append(try await node.call("lab", "a", "count"))
            }
            return seen + [try await node.call("lab", "a", "add", "1")]
        }
        #expect(seen[0] == #"user.too_late the door is closed [(key: "hour", value: "23")]"#)
        #expect(seen[2].hasPrefix("internal.internal_error") && !seen[2].contains("secret"))
        #expect(seen[4].hasPrefix("queue.full"))
        #expect(seen[6].hasPrefix("actor.validation_error"))
        #expect([1, 3, 5, 7, 8].map { seen[$0] } == ["0", "0", "0", "0", "1"])
    }

    @Test("A20: a turn that makes the state larger than 1 MiB fails and changes nothing")
    func oversizedStateFailsTurn() async throws {
        try await runLive(Self.idleScript) { node in
            _ = try await node.call("lab", "a", "note", "1000000")
            let refusal = await #expect(throws: ActorError.self) {
                try await node.call("lab", "a", "note", "100000")
            }
            #expect(refusal?.code == "too_large")
            #expect(try await node.call("lab", "a", "notes").utf8.count == 1_000_004)
            return 0
        }
    }

    @Test("A31 W20: a turn can send 1,024 messages, and fails entirely if it sends more")
    func messagesPerTurnAreLimited() async throws {
        try await inAllModes(expecting: ["message.too_many", "0", "1024", "2048"], Self.idleScript) { node in
            var seen: [String] = []
            for amount in ["1025", "1024", "1024"] {
                do { _ = try await node.call("lab", "a", "pour", amount) } catch let error as ActorError {
                    seen.append("\(error.group).\(error.code)")
                }
                seen.append(try await node.call("lab", "a", "count"))
            }
            return seen
        }
    }

    @Test("A15 A30: invalid, oversized, unknown and excess requests each get a specific error")
    func rejectionsHaveSpecificErrors() async throws {
        try await inAllModes(
            expecting: [
                "actor.validation_error", "message.too_large", nil, "queue.unknown", nil, nil, nil, nil,
                "queue.full",
                "actor.action_not_found", "request.malformed",
            ], Self.idleScript
        ) { node in
            var seen: [String?] = []
            func send(_ queue: String, _ body: String) async throws {
                seen.append(try await node.errorCode("lab", "a", .send(queue: queue, body: Payload(body))))
            }
            try await send("jobs", "7")
            try await send("jobs", #""\#(String(repeating: "x", count: 63))""#)
            try await send("jobs", #""\#(String(repeating: "x", count: 62))""#)
            try await send("nothing", "7")
            for _ in 0..<4 { try await send("jobs", #""x""#) }
            try await send("jobs", #""x""#)
            seen.append(try await node.errorCode("lab", "a", .action("nothing", input: .null)))
            seen.append(
                try await node.errorCode(
                    "lab", "a", .request(queue: "jobs", body: Payload(#""x""#), timeoutMillis: 5)))
            return seen
        }
    }

    @Test("A15: a validation error names the invalid field")
    func validationErrorNamesField() async throws {
        try await runLive(Self.idleScript) { node in
            do {
                try await node.create("lab", "z", input: #"{"start":"seven"}"#)
                Issue.record("accepted")
            } catch let error as ActorError { #expect(error.metadata["field"] == "start") }
            do {
                _ = try await node.call("lab", "a", "nothing")
            } catch let error as ActorError { #expect(error.metadata["known"]?.contains("add") == true) }
            return 0
        }
    }

    @Test("A31: send returns when the message is durable, and request when it is completed")
    func sendReturnsWhenDurable() async throws {
        try await inAllModes(
            expecting: [#""re: 0""#, #""re: 1""#, #""re: 2""#, #""re: 3""#, "true"] as [String?],
            Self.idleScript
        ) { node in
            var seen: [String?] = []
            for number in 0..<4 { seen.append(try await node.request("lab", "a", "asks", #""\#(number)""#)) }
            var numbers: [UInt64] = []
            for _ in 0..<3 {
                if case .accepted(let number) = try await node.perform(
                    "lab", "a", .send(queue: "jobs", body: Payload(#""x""#)))
                {
                    numbers.append(number)
                }
            }
            return seen + ["\(numbers == numbers.sorted() && Set(numbers).count == 3)"]
        }
    }

    @Test("A31 A12: each of many concurrent requests gets its own reply")
    func concurrentRequestsGetOwnReplies() async throws {
        try await inAllModes(expecting: 8, Self.idleScript) { node in
            let replies = try await withThrowingTaskGroup(of: (Int, String?).self) { group in
                for number in 0..<8 {
                    group.addTask { (number, try await node.request("lab", "a", "asks", #""\#(number)""#)) }
                }
                var replies: [Int: String?] = [:]
                for try await (number, reply) in group { replies[number] = reply }
                return replies
            }
            for number in 0..<8 { #expect(replies[number] == #""re: \#(number)""#) }
            return replies.count
        }
    }

    @Test("A40: committed events are delivered in order, and only to matching subscribers")
    func eventsArriveInOrder() async throws {
        try await withoutCrashes(expecting: [1, 1, 2, 2, 3, 3].map { "changed a \($0)" }, Self.idleScript) {
            node in
            let receivedEvents = Mutex<[String]>([])
            let host = node.host
            for (event, key) in [("changed", "a"), ("changed", "a"), ("other", "a"), ("changed", "b")] {
                let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey([key]))
                _ = try host.subscribe(to: event, of: address) { delivery in
                    receivedEvents.withLock { $0.append("\(event) \(key) \(delivery.payload.text)") }
                }
            }
            for _ in 0..<3 {
                _ = try await node.call("lab", "a", "add", "1")
                _ = try await node.errorCode("lab", "a", .action("refuse", input: Payload("1")))
            }
            await node.host.waitUntilReady()
            do {
                let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
                _ = try host.subscribe(to: "nothing", of: address) { _ in }
                Issue.record("an unknown event was subscribed to")
            } catch let error as ActorError { #expect(error.code == "unknown") }
            return receivedEvents.withLock { $0 }
        }
    }

    @Test(
        "A40: a new subscriber gets the retained events and then later ones, each exactly once")
    func subscriberGetsRetainedEvents() async throws {
        let last = ["3", "4", "5"]
        try await inAllModes(expecting: [[], last, [], last, last + ["6"], [], ["9"]], Self.idleScript) {
            node in
            let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
            func collect(_ event: String, _ body: () async throws -> Void) async throws -> [String] {
                let receivedEvents = Mutex<[String]>([])
                let host = node.host
                let subscription = try host.subscribe(to: event, of: address) { delivery in
                    receivedEvents.withLock { $0.append(delivery.payload.text) }
                }
                try await body()
                for _ in 0..<5 { await node.host.waitUntilReady() }
                host.abandon(subscription)
                return receivedEvents.withLock { $0 }
            }
            // A subscription is not retried after a crash, so accept a prefix of the events in that case.
            func collect(expecting all: [String], _ body: () async throws -> Void) async throws -> [String] {
                let incarnations = node.incarnationCount
                let receivedEvents = try await collect("kept", body)
                let isCut = node.incarnationCount > incarnations || node.store.isCrashed
                return isCut && all.starts(with: receivedEvents) ? all : receivedEvents
            }
            var seen = [try await collect("kept") {}]
            for _ in 0..<5 { _ = try await node.call("lab", "a", "add", "1") }
            seen.append(try await collect("kept") {})
            seen.append(try await collect("changed") {})
            node.crash()
            seen.append(try await collect(expecting: ["3", "4", "5"]) {})
            seen.append(
                try await collect(expecting: ["3", "4", "5", "6"]) {
                    _ = try await node.call("lab", "a", "add", "1")
                })
            _ = try await node.perform("lab", "a", .destroy)
            seen.append(try await collect("kept") {})
            _ = try await node.call("lab", "a", "add", "9")
            seen.append(try await collect("kept") {})
            return seen
        }
    }

    @Test("W6 W80: the history of an ended run stays readable when the actor is awake again")
    func endedRunKeepsHistory() async throws {
        try await inAllModes(expecting: ["completed", "true", "true", "true"]) { workflow, _ in
            try await workflow.step("only") {}
        } _: { node in
            try await node.create()
            var seen = [try await node.settledStatus()]
            for _ in 0..<2 {
                seen.append("\(try await node.history("lab", "a").contains("only"))")
                node.crash()
                _ = try await node.call("lab", "a", "add", "1")
            }
            return seen + ["\(try await node.history("lab", "a").contains("only"))"]
        }
    }

    @Test("W7 W33: a request to a stalled run gets its reply when the run resumes")
    func stalledRunRepliesAfterResuming() async throws {
        let seen = try await runLive(Self.idleScript) { node in
            _ = try await node.request("lab", "a", "asks", #""1""#)
            try node.deploy(Lab(node.effects) { workflow, _ in try await workflow.step("other") {} })
            _ = try await node.call("lab", "a", "add", "1")
            let stalled = try await node.settledStatus()
            let ask = ActorRequest.Operation.request(queue: "asks", body: Payload(#""2""#), timeoutMillis: 0)
            let early = try await node.perform("lab", "a", ask, as: .key("k"))
            try node.deploy(Lab(node.effects, Self.idleScript))
            let again = ActorRequest.Operation.request(
                queue: "asks", body: Payload(#""2""#), timeoutMillis: nil)
            let reply = try await node.perform("lab", "a", again, as: .key("k"))
            return [stalled, "\(early)", "\(reply == .completed(Payload(#""re: 2""#)))"]
        }
        #expect(seen == ["stalled", "timedOut", "true"])
    }
}
