import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Synchronization
import Testing

@testable import ApusActorData
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("The components of a run, against a fake host")
struct RunComponentTests {
    /// A step body that exposes its attempts to the test, and stays suspended until it is cancelled.
    private final class Effect: Sendable {
        private let attempts = Mutex<[StepAttempt]>([])

        subscript(index: Int) -> StepAttempt { attempts.withLock { $0[index] } }

        func perform(_ attempt: StepAttempt) async throws {
            attempts.withLock { $0.append(attempt) }
            let (never, continuation) = AsyncStream<Void>.makeStream()
            for await _ in never {}
            continuation.finish()
            throw CancellationError()
        }
    }

    @Test("W2 W4: a step returns after its record is committed, and a replay skips its effect")
    func stepReturnsAfterCommit() throws {
        let host = try FakeRunHost { workflow, log in
            try await workflow.step("one") { log.record("one") }
            try await workflow.step("two") { log.record("two") }
        }
        #expect(host.effects.names == ["one"])
        host.commitOnce()
        #expect(host.effects.names == ["one", "two"])
        let next = try host.reactivated()
        #expect(next.effects.entries.map(\.name) == ["one", "two", "two"])
        #expect(next.status == "completed")
    }

    @Test("W11: a failed attempt is retried at its time, and a held attempt when it is released")
    func failedAttemptIsRetriedOnTime() throws {
        let host = try FakeRunHost { workflow, log in
            try await workflow.step("flaky") { attempt in
                log.record("attempt \(attempt.number)")
                if attempt.number == 1 { throw RetryAfter(.seconds(10), "busy") }
            }
        }
        host.advance(by: .seconds(9))
        host.defersSteps = true
        host.advance(by: .seconds(1))
        #expect(host.effects.names == ["attempt 1"])
        host.defersSteps = false
        host.run.beginPostponedSteps()
        host.settle()
        #expect(host.events == ["attemptStarted", "attemptFailed", "waitBegan", "attemptStarted", "ended"])
    }

    @Test("A heartbeat restarts the timeout of its own attempt only")
    func heartbeatRestartsTimeout() throws {
        let effect = Effect()
        let host = try FakeRunHost { workflow, _ in
            let retry = RetryPolicy(retries: 1, retryOnTimeout: true)
            try await workflow.step("stream", retry: retry, timeout: .seconds(30)) {
                try await effect.perform($0)
            }
        }
        for _ in 0..<5 {
            host.advance(by: .seconds(29))
            effect[0].heartbeat()
            host.runTasks()
        }
        #expect(!host.events.contains("attemptFailed"))
        host.advance(by: .seconds(30))
        #expect(host.events.contains("attemptFailed"))
        host.advance(by: .hours(1))
        host.advance(by: .seconds(29))
        effect[0].heartbeat()
        host.runTasks()
        host.advance(by: .seconds(1))
        #expect(host.run.record.failure?.message.hasSuffix("timed out after 30.0 seconds") == true)
    }

    @Test("A request to delay a handover is capped, and ends with its attempt")
    func handoverDelayIsCapped() throws {
        let effect = Effect()
        let host = try FakeRunHost { workflow, _ in
            try await workflow.step("stream") { try await effect.perform($0) }
        }
        effect[0].delayHandover(upTo: .hours(1))
        host.runTasks()
        #expect(host.run.handoverDelay == .seconds(120))
        host.advance(by: .seconds(30))
        host.advance(by: .hours(1))
        #expect(host.run.runningAttemptCount == 1)
        #expect(host.run.handoverDelay == .zero)
    }

    private static let saga: LabActor.Script = { workflow, log in
        for name in ["a", "b"] {
            try await workflow.reversible(name, input: name) { name, _ in
                name
            } rollback: { name, _ in
                log.record("undo \(name)")
            }
        }
        _ = try await workflow.next("wait", from: \.jobs)
        throw Oops("too late")
    }

    @Test("W51: a later activation compensates the steps of a failed run in reverse order")
    func compensationsRunInReverse() throws {
        let first = try FakeRunHost(Self.saga)
        first.settle()
        let host = try first.reactivated()
        try host.deliver(#""go""#, to: "jobs")
        #expect(host.effects.names == ["undo b", "undo a"])
        #expect(host.status == "failed")
    }

    @Test("A closed run does not keep its actor in memory through its compensations")
    func closedRunDoesNotRetainActor() throws {
        weak var released: FakeRunHost?
        do {
            let host = try FakeRunHost(Self.saga)
            host.settle()
            host.run.close()
            host.settle()
            released = host
        }
        #expect(released == nil)
    }

    @Test("W42: the losing branch of a race returns its message to the queue")
    func losingBranchRequeuesMessage() throws {
        let host = try FakeRunHost { workflow, _ in
            _ = try await workflow.race(
                "race",
                Branch<LabActor, Int>("slow") { branch in
                    _ = try await branch.next("take", from: \.jobs)
                    try await branch.sleep("work", for: .hours(1))
                    return 1
                },
                Branch<LabActor, Int>("deadline") { branch in
                    try await branch.sleep("wait", for: .seconds(5))
                    return 2
                })
        }
        try host.deliver(#""job""#, to: "jobs")
        #expect(host.queues.mailbox.count == 0)
        host.advance(by: .seconds(5))
        #expect(host.queues.mailbox.count == 1)
        #expect(host.status == "completed")
    }

    @Test("Commands pause, rewind and cancel a run, and respond after their commit")
    func commandsRespondAfterCommit() throws {
        let host = try FakeRunHost(Self.saga)
        host.settle()
        #expect(try host.command { try $0.pause() } == "the run was paused")
        #expect(host.run.isClosed)
        #expect(try host.command { try $0.resume() } == "the run was resumed")
        #expect(host.run.isWaiting)
        let rewound = try host.command { try $0.rewind(to: "b") }
        #expect(rewound.hasPrefix(#"the run was rewound to "b""#))
        _ = try host.command { try $0.cancel(rollback: true) }
        #expect(host.effects.names == ["undo b", "undo a"])
        #expect(host.status == "cancelled")
    }

    @Test("W60: a child is started when the outbox has room, and is cancelled when its parent ends")
    func childIsStartedAndCancelled() throws {
        let host = try FakeRunHost { workflow, _ in
            _ = try await workflow.next("wait", from: \.jobs)
            try await workflow.start("child", \Lab.lab, "b", endOfParent: .cancels)
        }
        host.base.isOutboxFull = true
        try host.deliver(#""go""#, to: "jobs")
        #expect(host.postedMessages.isEmpty)
        host.base.isOutboxFull = false
        host.advance(by: .milliseconds(250))
        let created = ReplyRecord.encode(.output(Payload("true")))
        #expect(
            try host.run.receiveResponse(to: 1, from: PartitionID(rawValue: 0), reply: created) {
                .wake(at: nil)
            })
        host.settle()
        let contents: [ActorMessage.Content] = host.postedMessages.map(\.content)
        guard contents.count == 2, case .startChild = contents[0], case .endChild = contents[1] else {
            Issue.record("expected the start and the end of a child, not \(contents)")
            return
        }
    }
}
