import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Consumers, kept messages and compensating turns")
struct ConsumerTests {
    private let log = EffectLog()

    /// Starts a script whose queue already has messages. Other keys of the kind run nothing.
    private func start(
        _ bodies: [String] = [], in queue: String = "jobs",
        configure: (inout HostSettings) -> Void = { _ in }, _ script: @escaping LabActor.Script
    ) throws -> SteppedNode {
        let lab = Lab(log) { workflow, log in
            guard workflow.key.description == "e" else { return }
            try await workflow.sleep("filled", for: .seconds(1))
            try await script(&workflow, log)
        }
        let node = try SteppedNode(lab, configure: configure)
        try node.perform(.create(input: nil), on: "lab/e")
        for body in bodies { try node.send("\"\(body)\"", to: queue, of: "lab/e") }
        try node.run(for: .seconds(2))
        return node
    }

    private static let rejectingBad: LabActor.Script = { workflow, log in
        try await workflow.consume("jobs", from: \.jobs) { scope, job in
            try await scope.step("try") { log.record(job.body) }
            if job.body == "bad" { throw Oops("bad") }
        }
    }

    @Test("A failed message is kept for 30 days, and can be redelivered under either name")
    func failedMessageIsKept() throws {
        let node = try start(["bad", "good"], Self.rejectingBad)
        for name in ["jobs", "jobs:failed"] { try node.command(.redeliver(queue: name), on: "lab/e") }
        #expect(log.appliedNames == ["bad", "good", "bad", "bad"])
        try node.run(for: .days(29))
        #expect(try node.bodies(in: "jobs:failed", of: "lab/e") == ["bad"])
        #expect(try node.status(of: "lab/e") == "waiting")
        try node.run(for: .days(2))
        #expect(try node.bodies(in: "jobs:failed", of: "lab/e") == [])
    }

    @Test("A consumer stalls instead of deleting a message that it cannot keep")
    func fullDeadLetterQueueStalls() throws {
        let node = try start(["bad", "bad"], configure: { $0.queueBacklogBytesMax = 1 }, Self.rejectingBad)
        #expect(try node.status(of: "lab/e") == "stalled")
        #expect(node.logLines(with: "was deleted") == [])
    }

    @Test("The messages of a failed batch are retried one at a time")
    func failedBatchIsIsolated() throws {
        let node = try start(["a", "bad", "c", "d", "e"], in: "chores") { workflow, log in
            try await workflow.consume("chores", from: \.chores, upTo: 3) { scope, batch in
                let bodies = batch.map(\.body)
                if bodies.contains("bad") { throw Oops("bad") }
                try await scope.step("store") { log.record(bodies.joined()) }
            }
        }
        #expect(log.names == ["a", "c", "de"])
        #expect(try node.bodies(in: "chores:failed", of: "lab/e") == ["bad"])
    }

    @Test("The body replies and ends the loop, and a missing reply is an error")
    func bodyRepliesAndEnds() throws {
        let node = try start { workflow, _ in
            try await workflow.consume("asks", from: \.asks) { _, ask in
                guard ask.body == "last" else { return .again }
                try await ask.complete("bye")
                return .done
            }
        }
        func ask(_ json: String) throws -> ActorReply {
            try node.perform(
                .request(queue: "asks", body: Payload(json), timeoutMillis: nil, options: MessageOptions()),
                on: "lab/e")
        }
        let error = #expect(throws: ActorError.self) { try ask(#""first""#) }
        #expect(error?.code == "message_unanswered")
        guard case .completed(let reply) = try ask(#""last""#) else { throw Oops("no reply") }
        #expect(reply.string == "bye")
        #expect(try node.status(of: "lab/e") == "completed")
    }

    @Test("A deadline compensates only the interrupted message, which returns to its queue")
    func interruptedHandlerIsCompensated() throws {
        let node = try start(["a", "slow"]) { workflow, _ in
            _ = try await workflow.attempt("shift") { shift in
                try await shift.withDeadline("limit", in: .minutes(5)) { (work) -> Void in
                    try await work.consume("jobs", from: \.jobs) { scope, job in
                        try await scope.turn("count") {
                            $0.state.count += 1
                        } rollback: {
                            $0.state.count -= 1
                        }
                        if job.body == "slow" { try await scope.sleep("long", for: .days(1)) }
                    }
                }
            }
        }
        #expect(try node.json("state", "count", of: "lab/e") == "2")
        try node.run(for: .minutes(6))
        #expect(try node.status(of: "lab/e") == "completed")
        #expect(try node.json("state", "count", of: "lab/e") == "1")
        #expect(try node.bodies(in: "jobs", of: "lab/e") == ["slow"])
    }

    @Test("A message whose rollback fails is not delivered again")
    func failedRollbackEndsRetries() throws {
        let node = try start(["a"], in: "chores") { workflow, _ in
            try await workflow.consume("chores", from: \.chores) { scope, _ in
                try await scope.turn("count") {
                    $0.state.count += 1
                } rollback: { _ in
                    throw Oops("stuck")
                }
                throw Oops("bad")
            }
        }
        #expect(try node.json("state", "count", of: "lab/e") == "1")
        #expect(try node.bodies(in: "chores:failed", of: "lab/e") == ["a"])
    }

    @Test("A deadline does not return a message whose work an inner rollback has failed to reverse")
    func deadlineKeepsUnreversedMessage() throws {
        let node = try start(["a"]) { workflow, _ in
            try await workflow.withDeadline("limit", in: .minutes(5)) { (work) -> Void in
                try await work.consume("jobs", from: \.jobs) { scope, _ in
                    _ = try await scope.attempt("extra", rollback: true) { (extra) -> Void in
                        try await extra.turn("count") {
                            $0.state.count += 1
                        } rollback: { _ in
                            throw Oops("stuck")
                        }
                        try await extra.step("fail") { () -> Void in throw Unretryable("rejected") }
                    }
                    try await scope.sleep("long", for: .days(1))
                }
            }
        }
        try node.run(for: .minutes(6))
        #expect(try node.bodies(in: "jobs:failed", of: "lab/e") == ["a"])
    }

    @Test("A reply makes the work before it final")
    func replyIsFinal() throws {
        let node = try start(["a"], in: "asks") { workflow, _ in
            try await workflow.consume("asks", from: \.asks) { scope, ask in
                try await scope.turn("count") {
                    $0.state.count += 1
                } rollback: {
                    $0.state.count -= 1
                }
                try await ask.complete("ok")
                try await scope.sleep("long", for: .days(1))
            }
        }
        try node.command(.cancel(rollback: true), on: "lab/e")
        #expect(try node.json("state", "count", of: "lab/e") == "1")
    }

    @Test("A failed batch keeps the work that it has answered, and reverses the rest")
    func replyInBatchIsFinal() throws {
        let node = try start(["a", "bad"], in: "asks") { workflow, _ in
            try await workflow.consume("asks", from: \.asks, upTo: 2) { scope, batch in
                for ask in batch {
                    try await scope.turn("count-\(ask.body)") {
                        $0.state.count += 1
                    } rollback: {
                        $0.state.count -= 1
                    }
                    if ask.body == "bad" { throw Oops("bad") }
                    try await ask.complete("ok")
                }
            }
        }
        #expect(try node.json("state", "count", of: "lab/e") == "1")
        guard
            case .document(let letters) = try node.perform(
                .read(ListMessages(queue: "asks:failed")), on: "lab/e")
        else { throw Oops("the dead letters are not listed") }
        #expect(letters["messages"]?.elements?.compactMap { $0["body"]?.string } == ["bad"])
    }

    @Test(
        "An interrupted message returns only after its rollback, and is kept if that is abandoned",
        arguments: [false, true])
    func messageWaitsForRollback(isAbandoned: Bool) throws {
        let node = try start(["a"]) { workflow, _ in
            try await workflow.withDeadline("limit", in: .minutes(5)) { (work) -> Void in
                try await work.consume("jobs", from: \.jobs) { scope, _ in
                    try await scope.reversible("book", input: NoInput()) { _, _ in
                    } rollback: { _, _ in
                        try Self.failOnce()
                    }
                    try await scope.sleep("long", for: .days(1))
                }
            }
        }
        try node.run(for: .minutes(6))
        #expect(try node.bodies(in: "jobs", of: "lab/e") == [])
        if isAbandoned { try node.command(.cancel(rollback: false), on: "lab/e") }
        try node.run(for: .hours(2))
        #expect(try node.bodies(in: isAbandoned ? "jobs:failed" : "jobs", of: "lab/e") == ["a"])
    }

    private static func failOnce() throws {
        if StepAttempt.current?.number == 1 { throw RetryAfter(.hours(1), "busy") }
    }

    @Test("Corrected code does not continue a handler that is being compensated")
    func failedHandlerStaysFailed() throws {
        let node = try start(["a"]) { workflow, log in
            try await workflow.consume("jobs", from: \.jobs) { scope, _ in
                try await scope.reversible("charge", input: NoInput()) { _, _ in
                } rollback: { _, _ in
                    try Self.failOnce()
                }
                if log.names.isEmpty { throw Oops("bug") }
                try await scope.step("ship") { log.record("shipped") }
            }
        }
        log.record("corrected")
        try node.run(for: .hours(2))
        #expect(log.names == ["corrected"])
        #expect(try node.bodies(in: "jobs:failed", of: "lab/e") == ["a"])
    }

    @Test("A rewind compensates the work of a handler that it repeats")
    func rewindCompensatesHandler() throws {
        let node = try start(["a"]) { workflow, _ in
            try await workflow.consume("jobs", from: \.jobs) { scope, _ in
                try await scope.turn("count") {
                    $0.state.count += 1
                } rollback: {
                    $0.state.count -= 1
                }
                try await scope.sleep("long", for: .days(1))
            }
        }
        try node.command(.rewind(to: "next", isPreview: false), on: "lab/e")
        #expect(try node.json("state", "count", of: "lab/e") == "1")
    }

    @Test("A rewind into a failed handler takes back the queued retry")
    func rewindRecallsRetry() throws {
        let node = try start(["a"], in: "tasks") { workflow, log in
            try await workflow.consume("tasks", from: \.tasks) { scope, _ in
                try await scope.step("work") {
                    log.record("work")
                    if log.names.count == 1 { throw Unretryable("not yet") }
                }
            }
        }
        try node.command(.rewind(to: "work", isPreview: false), on: "lab/e")
        try node.run(for: .minutes(1))
        #expect(log.names == ["work", "work"])
    }

    @Test("A plain loop keeps its failed message, and queues for its recovery")
    func plainLoopKeepsMessages() throws {
        let node = try start(["a", "b", "bad"]) { workflow, _ in
            try await workflow.loop("jobs", rollback: true) { loop in
                let job = try await loop.next("job", from: \.jobs)
                try await loop.reversible("charge", input: NoInput()) { _, _ in
                } rollback: { _, _ in
                }
                if job.body == "bad" { throw Oops("bad") }
            }
        }
        #expect(try node.status(of: "lab/e") == "failed")
        #expect(try node.bodies(in: "jobs:failed", of: "lab/e") == ["bad"])
        try node.perform(.action("spread", input: Payload("3")), on: "lab/sender")
        #expect(try node.json("queues", "many", of: "lab/e") == "3")
    }

    @Test(
        "W288: the message of a lost race whose turn stays is a dead letter, unless `commit:` settled it",
        arguments: [false, true])
    func commitSettlesMessage(usesCommit: Bool) throws {
        let node = try start(["pay"]) { workflow, _ in
            try await workflow.withDeadline("due", in: .minutes(5)) { branch in
                if usesCommit {
                    try await branch.next("pay", from: \.jobs, commit: { turn, _ in turn.state.count += 1 })
                } else {
                    _ = try await branch.next("pay", from: \.jobs)
                    try await branch.turn("credit") { $0.state.count += 1 }
                }
                try await branch.sleep("long", for: .days(1))
            }
        }
        try node.run(for: .minutes(6))
        #expect(try node.json("state", "count", of: "lab/e") == "1")
        #expect(try node.bodies(in: "jobs", of: "lab/e").isEmpty)
        #expect(try node.bodies(in: "jobs:failed", of: "lab/e") == (usesCommit ? [] : ["pay"]))
    }

    @Test(
        "W152: a call that has timed out is awaited and reversed before the run continues", arguments: [3, 9])
    func lateCallIsCompensated(amount: Int) throws {
        let node = try start { workflow, _ in
            _ = try await workflow.next("go", from: \.jobs)
            try await workflow.send(
                "tell", 1, to: \.numbers, of: \Lab.lab, "other", rollback: { $0.state.notes.append("send") })
            _ = try await workflow.call("spend", \Lab.lab, "bank", within: .seconds(5)) {
                $0.spend(amount)
            } rollback: { turn, rest in
                turn.state.notes.append("call \(rest)")
            }
            try await workflow.turn("seven") { _ in
                7
            } rollback: { turn, value in
                turn.state.notes.append("turn \(value)")
            }
            throw Oops("failed")
        }
        try node.perform(.action("add", input: Payload("5")), on: "lab/bank")
        try node.command(.park(reason: ""), on: "lab/bank")
        try node.send(#""go""#, to: "jobs", of: "lab/e")
        try node.run(for: .hours(1))
        #expect(try node.json("state", "notes", of: "lab/e") == "[]")
        node.restart()
        try node.command(.release, on: "lab/bank")
        try node.run(for: .minutes(1))
        let expected = amount == 3 ? #"["call 2","turn 7","send"]"# : #"["turn 7","send"]"#
        #expect(try node.json("state", "notes", of: "lab/e") == expected)
        #expect(try node.status(of: "lab/e") == "failed")
    }

    @Test(
        "A rejected catch block is logged after a cancellation, but not after hibernation",
        arguments: [false, true])
    func rejectedCatchBlockIsLogged(byCommand: Bool) throws {
        let node = try start { workflow, _ in
            try await workflow.withDeadline("due", in: .hours(1)) { branch in
                try await branch.reversible("charge", input: NoInput()) { _, _ in
                } rollback: { _, _ in
                }
                do { try await branch.sleep("long", for: .days(1)) } catch {
                    try await branch.turn("put-back") { $0.state.count -= 1 }
                }
            }
        }
        try node.run(for: .minutes(30))
        #expect(node.logLines(with: "put-back") == [])
        if byCommand { try node.command(.cancel(rollback: true), on: "lab/e") }
        try node.run(for: .hours(1))
        #expect(node.logLines(with: "put-back").count == 1)
    }
}
