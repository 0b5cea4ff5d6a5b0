import Apus
import ApusProtocol
import ApusRuntime
import Foundation
import Testing

@testable import WorkflowTrials

@Suite("Retry now, queued messages, streams and links")
struct OperatorInspectionTests {
    private static let hourlyRetry = RetryPolicy(retries: 2, initial: .hours(1), cap: .hours(1))

    // MARK: Retry now

    @Test("Retry now starts the next attempt with the same key, and uses a retry", arguments: [false, true])
    func retryNowStartsNextAttempt(crashes: Bool) async throws {
        let effects = try await runLive { workflow, log in
            try await workflow.step("charge", retry: Self.hourlyRetry) { () async throws -> Int in
                log.record("charge")
                throw Oops("declined")
            }
        } _: { node in
            try await node.create("lab", "a", input: #"{"start":1}"#)
            for attempts in 1...2 {
                try await node.waitFor("attempt \(attempts) has failed") {
                    try await node.describe("lab", "a").status == "retrying"
                        && node.effects.entries.count == attempts
                }
                if crashes { try await node.restart() }
                #expect(try await node.manage("lab", "a", .retryNow) == "done")
            }
            try await node.waitFor("the run fails") { try await node.describe("lab", "a").status == "failed" }
            #expect(try await node.manage("lab", "a", .retryNow) == "nothing to do")
            return node.effects.entries
        }
        #expect(effects.map(\.attempt) == [1, 2, 3])
        #expect(Set(effects.map(\.idempotencyKey)).count == 1)
    }

    @Test("Retry now neither interrupts another branch nor retries a branch that has lost")
    func retryNowSparesOtherBranches() async throws {
        let names = try await runLive { workflow, log in
            _ = try await workflow.race(
                "race",
                Branch("failing") { branch -> Int in
                    try await branch.step("fail", retry: Self.hourlyRetry) { () async throws -> Int in
                        log.record("fail")
                        throw Oops("down")
                    }
                },
                Branch("hanging") { branch -> Int in
                    try await branch.step("hang", timeout: nil) { () async throws -> Int in
                        log.record("hang")
                        while true { try await Task.sleep(for: .seconds(1_000)) }
                    }
                },
                Branch("waiting") { branch -> Int in try await branch.next("go", from: \.numbers).body })
            _ = try await workflow.next("end", from: \.jobs)
        } _: { node in
            try await node.create()
            try await node.waitFor("both steps began") { node.effects.entries.count == 2 }
            try await node.waitFor("the retry is due") {
                try await node.manage("lab", "a", .retryNow) == "done"
            }
            try await node.waitFor("the second attempt has failed") {
                try await node.history("lab", "a").contains(#""attempts":2,"status":"retrying""#)
            }
            try await node.send("lab", "a", "numbers", "1")
            try await node.waitFor("the race ends") {
                try await node.describe("lab", "a").waitingFor.contains("jobs")
            }
            #expect(try await node.manage("lab", "a", .retryNow) == "nothing to do")
            return node.effects.names
        }
        #expect(names.sorted() == ["fail", "fail", "hang"])
    }

    // MARK: Messages

    @Test("A cancelled message is not delivered, and the others are listed in pages")
    func cancelledMessageIsNotDelivered() async throws {
        let expected = ["a b", "c", "done", "nothing to do", "nothing to do", "a c", #"["a","c"]"#]
        try await inAllModes(expecting: expected, QueueTests.delayedConsumer) { node in
            for body in ["a", "b", "c"] { try await node.send("lab", "a", "jobs", "\"\(body)\"") }
            let first = try await node.messages(in: "jobs", limit: 2)
            let id = try #require(first.last).id
            var seen = [first.bodies, try await node.messages(in: "jobs", after: id).bodies]
            seen.append(try await node.manage("lab", "a", .cancelMessage(id, queue: "jobs")))
            seen.append(try await node.manage("lab", "a", .cancelMessage(id, queue: "jobs")))
            seen.append(try await node.manage("lab", "a", .cancelMessage(first[0].id, queue: "numbers")))
            node.crash()
            seen.append(try await node.messages(in: "jobs").bodies)
            _ = try await node.settledStatus()
            return seen + [try await node.notes()]
        }
    }

    @Test("The sender of a cancelled message receives an error")
    func cancelledMessageFailsSender() async throws {
        let code = try await runLive(QueueTests.delayedConsumer) { node in
            try await node.create()
            let ask = ActorRequest.Operation.request(
                queue: "asks", body: Payload("\"a\""), timeoutMillis: nil)
            async let refusal = node.errorCode("lab", "a", ask, as: .key("ask"))
            try await node.waitFor("the message is queued") { try await !node.messages(in: "asks").isEmpty }
            let id = try await node.messages(in: "asks")[0].id
            _ = try await node.manage("lab", "a", .cancelMessage(id, queue: "asks"))
            let first = try await refusal
            node.crash()
            return [first, try await node.errorCode("lab", "a", ask, as: .key("ask"))]
        }
        #expect(code == ["queue.message_cancelled", "queue.message_cancelled"])
    }

    @Test("Dead letters return to their queue once, also when the actor is parked", arguments: [false, true])
    func deadLettersAreRedeliveredOnce(isParked: Bool) async throws {
        let expected = ["done", "nothing to do", "b", "done", "nothing to do", #"["a","b"]"#]
        try await inAllModes(expecting: expected, QueueTests.catchingWorker) { node in
            for body in ["a", "b"] { try await node.send("lab", "a", "failures", "\"\(body)\"") }
            _ = try await node.settledStatus()
            if isParked { _ = try await node.manage("lab", "a", .park(reason: "")) }
            let id = try await node.messages(in: "failures")[0].id
            let one = Steering.Command.redeliver(queue: "failures", message: id)
            let all = "failures"
            var seen = [try await node.manage("lab", "a", one), try await node.manage("lab", "a", one)]
            seen.append(try await node.messages(in: all).bodies)
            for _ in 1...2 { seen.append(try await node.manage("lab", "a", .redeliver(queue: all))) }
            if isParked { _ = try await node.manage("lab", "a", .release) }
            try await node.waitFor("both are processed") { try await node.notes().contains("b") }
            return seen + [try await node.notes()]
        }
    }

    @Test("A redelivery that cannot succeed is rejected and keeps the dead letter")
    func rejectedRedeliveryKeepsDeadLetter() async throws {
        let seen = try await runLive(QueueTests.delayedConsumer) { node in
            try await node.send("lab", "a", "failures", "\"a\"")
            var seen: [String] = []
            for command in [
                Steering.Command.redeliver(queue: "jobs"), .redeliver(queue: "failures", to: "jobs"),
                .redeliver(queue: "nothing"), .cancel(rollback: false), .redeliver(queue: "failures"),
            ] {
                seen.append(try await node.manage("lab", "a", command))
            }
            return seen + [try await node.messages(in: "failures").bodies]
        }
        let invalid = "actor.validation_error"
        #expect(seen == [invalid, invalid, "queue.unknown", "done", "actor.run_ended", "a"])
    }

    // MARK: Streams and links

    struct Writer: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.turn("write") { turn in
                for value in 1...3 { turn.append(value, to: DurableStream("open")) }
                turn.finish(DurableStream<Int>("closed"))
            }
            try await workflow.start("start", \Desk.child, "c")
            try await workflow.sleep("rest", for: .days(1))
        }
    }

    struct Child: DurableActor {}

    struct Desk: Registry {
        let writer = Writer()
        let child = Child()
    }

    @Test("Streams and the parent of a child are the same in memory and in storage")
    func streamsAndParentMatchStorage() async throws {
        let seen = try await WorkflowHarness { _ in Desk() }.runWithoutCrashes { node in
            try await node.create("writer", "w")
            try await node.waitFor("it sleeps") {
                try await node.describe("writer", "w").status == "sleeping"
            }
            let streams = try await node.read(StreamList.self, "writer", "w", .read(ListStreams())).streams
            let child = try await node.read(Links.self, "child", "c", .describe)
            return streams.map { "\($0.name) \($0.status) \($0.events)" } + [child.parent ?? "no parent"]
        }
        #expect(seen == ["closed ended 1", "open open 3", "writer/w"])
    }

    @Test("An actor keeps its first 16 callers, each once")
    func actorKeepsFirstCallers() async throws {
        let callers = try await runLive(QueueTests.delayedConsumer) { node in
            for (count, number) in ([0] + Array(0..<18)).enumerated() {
                _ = try await node.call("lab", "s\(number)", "tell", "1")
                try await node.waitFor("the message arrives") {
                    let list = try? await node.read(QueueList.self, "lab", "e", .read(ListQueues()))
                    return list?.queues.first { $0.name == "numbers" }?.count == count + 1
                }
            }
            node.crash()
            return try await node.read(Links.self, "lab", "e", .describe).callers
        }
        #expect(callers == (0..<16).map { "lab/s\($0)" })
    }
}

private struct ListedMessage: Decodable {
    var id: UInt64
    var body: String
}

private struct MessageList: Decodable { var messages: [ListedMessage] }

private struct QueueList: Decodable {
    struct Item: Decodable {
        var name: String
        var count: Int
    }
    var queues: [Item]
}

private struct StreamList: Decodable {
    struct Item: Decodable {
        var name: String
        var status: String
        var events: Int
    }
    var streams: [Item]
}

private struct Links: Decodable {
    var parent: String?
    var callers: [String]?
}

extension [ListedMessage] {
    fileprivate var bodies: String { map(\.body).joined(separator: " ") }
}

extension HarnessNode {
    fileprivate func read<Document: Decodable>(
        _ type: Document.Type, _ kind: String, _ key: String, _ operation: ActorRequest.Operation
    ) async throws -> Document {
        guard case .document(let payload) = try await perform(kind, key, operation) else {
            throw Oops("the reply is not a document")
        }
        return try JSONDecoder().decode(type, from: Data(payload.bytes))
    }

    fileprivate func messages(
        in queue: String, after: UInt64 = 0, limit: Int = 100
    ) async throws -> [ListedMessage] {
        let query = ListMessages(queue: queue, after: after, limit: limit)
        return try await read(
            MessageList.self, "lab", "a",
            .init(calling: ListMessages.definition.action, input: Payload(encoding: query))
        ).messages
    }
}
