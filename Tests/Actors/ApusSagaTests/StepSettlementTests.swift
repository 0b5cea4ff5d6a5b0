import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Logging
import Testing

@testable import WorkflowTrials

@Suite("Settling steps by hand, and their logs")
struct StepSettlementTests {
    @Test("W158: a completed step commits once, and a repeated request settles no other", arguments: 0..<6)
    func completionCommitsOnce(records: Int) throws {
        let billing = try Billing { workflow, _ in
            for name in ["first", "second"] {
                try await workflow.step(name) { () -> Int in
                    throw RetryAfter(.hours(1))
                } commit: {
                    $0.state.credit += $1
                }
            }
        }
        billing.node.restart(crashingAfter: records)
        #expect(
            try billing.settle(.completeStep(nil, result: Payload("5"))) == #"step "first" was completed"#)
        #expect(try billing.state("credit") == 5)
        #expect(try billing.entry("first")?["log"]?.text.contains("completed by ada: ticket 7") == true)
    }

    @Test("A missing or wrong result changes nothing", arguments: [nil, "null", "{}"])
    func wrongResultIsRejected(json: String?) throws {
        let billing = try Billing(Billing.saga) { $0.charging = .busy }
        let before: Payload? = try billing.entry("charge")
        let error = #expect(throws: ActorError.self) {
            try billing.settle(.completeStep("charge", result: json.map { Payload($0) }))
        }
        #expect(error?.message.contains("needs a result of the type String") == true)
        #expect(try billing.entry("charge") == before)
        #expect(try billing.node.json("run", "steering", of: Billing.payer) == nil)
    }

    @Test("Failing the step of a hibernated consumer rolls back its message, and keeps the last error")
    func failureMakesDeadLetter() throws {
        let billing = try Billing(Billing.consumer) { $0.shipping = .busy }
        try billing.node.run(for: .minutes(20))
        try billing.settle(.failStep("ship"), .preview)
        #expect(billing.refunds == [false])
        try billing.settle(.failStep("ship"))
        #expect(billing.refunds == [true])
        let error: String? = try billing.deadLetters().first?["failure"]?["error"]?["message"]?.string
        #expect(error == "failed by ada: ticket 7; last error: RetryAfter: busy")
    }

    @Test("A retrying rollback commits or becomes owed", arguments: [false, true])
    func rollbackIsSettled(completes: Bool) throws {
        let billing = try Billing(Billing.saga, options: ActorOptions(failedRollbacks: .retry)) {
            $0.shipping = .rejecting
            $0.refunding = .rejecting
        }
        for name in [nil, "charge"] {
            #expect(try billing.settle(.failStep(name)).hasSuffix(#"--step with its path: "charge/#0""#))
        }
        try billing.settle(completes ? .completeStep("charge/#0", result: nil) : .failStep("charge/#0"))
        #expect(try billing.status == "failed")
        #expect(try [billing.state("credit"), billing.owed.count] == (completes ? [0, 0] : [100, 1]))
    }

    @Test("A running attempt needs its path, and frees its limit when it is abandoned")
    func runningAttemptIsAbandoned() throws {
        let billing = try Billing { workflow, _ in
            for name in ["first", "second"] {
                try await workflow.step(name, limit: .concurrency("line", 1), timeout: nil) {
                    try await Task.sleep(for: .days(1))
                }
            }
        }
        try billing.node.run(for: .seconds(1))
        #expect(try billing.settle(.failStep(nil)).hasPrefix("no step is retrying"))
        #expect(try billing.settle(.completeStep("first", result: nil)).contains("outcome is unknown"))
        try billing.node.run(for: .seconds(1))
        try billing.settle(.failStep("second"))
        #expect(try billing.send(.recover) == #"the run will retry "second""#)
    }

    @Test("One of several retrying steps must be named, and a paused run stays paused")
    func ambiguityIsRejected() throws {
        let billing = try Billing(
            { workflow, service in
                _ = try await workflow.forEach("all", over: ["a", "b"]) { try await $0.buy(service, $1) }
            }, prepare: { $0.shipping = .busy })
        #expect(throws: ActorError.self) { try billing.settle(.failStep("ship")) }
        try billing.settle(.completeStep("all/1/ship", result: nil))
        try billing.send(.pause(reason: ""))
        try billing.settle(.completeStep(nil, result: nil))
        #expect(try billing.status == "paused")
        try billing.send(.resume, reason: "fixed")
        #expect(try billing.status == "completed")
        let commands: String? = try billing.node.json("run", "steering", of: Billing.payer)
        #expect(commands?.contains("the run was resumed; reason: fixed") == true)
    }

    @Test("A step stores its last lines")
    func lastLinesAreStored() throws {
        let script: Payer.Script = { workflow, _ in
            try await workflow.reversible("export", input: NoInput()) { _, attempt in
                for page in 0..<30 { attempt.logger.info("read", metadata: ["page": "\(page)"]) }
                attempt.logger.debug("not stored")
                if attempt.number == 1 { throw RetryAfter(.hours(1)) }
            } rollback: { _, _ in
                for _ in 0..<5 { StepAttempt.current?.logger.error("\(String(repeating: "é", count: 900))") }
            }
            throw Unretryable("stop")
        }
        let billing = try Billing(script)
        try billing.node.run(for: .hours(2))
        #expect(billing.node.logLines(with: "é").count == 5)
        let step: Payload = try #require(try billing.entry("export"))
        let lines: [Payload] = step["log"]?.elements ?? []
        let attempts: [UInt64] = lines.compactMap { $0["attempt"]?.integer }
        #expect(attempts.count == 50)
        #expect(attempts.firstIndex(of: 2) == 20)
        #expect(lines.first?["message"]?.string == "read page=10")
        #expect(step["omittedLogLines"]?.integer == 10)
        let long: [Payload] = try billing.entry("export/#0")?["log"]?.elements ?? []
        #expect(long.map { $0["message"]?.string?.utf8.count } == [1_023, 1_023, 1_023, 1_023])
    }
}
