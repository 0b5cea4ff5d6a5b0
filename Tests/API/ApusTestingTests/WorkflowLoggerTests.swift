import Apus
import ApusClient
import ApusTesting
import Logging
import Testing

private struct Recorder: LogHandler {
    var logLevel: Logger.Level = .info
    var metadata: Logger.Metadata = [:]
    let lines: EffectList<String>

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        guard event.metadata?["actor"] == "diary/a" else { return }
        lines.add("\(event.message)" + (event.metadata?["error"].map { " \($0)" } ?? ""))
    }
}

private struct Diary: DurableActor {
    struct Queues: Declarations { let ticks = Queue<Int>() }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let logger = workflow.logger
        logger.debug("hidden")
        logger.info("start", error: Unretryable("cause"))
        try await workflow.reversible("reserve", input: NoInput()) { _, _ in
            logger.info("reserve")
        } rollback: { _, _ in
            logger.info("release")
        }
        logger.info("reserved")
        _ = try await workflow.next("first", from: \.ticks)
        logger.info("received")
        try await workflow.forEach("branches", over: [0, 1, 2]) { branch, hours in
            branch.logger.info("begin \(hours)")
            try await branch.sleep("nap", for: .hours(hours))
            branch.logger.info("end \(hours)")
        }
        try await workflow.loop("rounds", state: 0) { loop, round in
            logger.info("round \(round)")
            try await loop.turn("count") { _ in }
            logger.info("counted \(round)")
            _ = try await loop.next("tick", from: \.ticks)
            round += 1
            return round < 2 ? .again : .done
        }
        logger.info("last")
        _ = try await workflow.next("never", from: \.ticks)
    }
}

private struct Diaries: Registry { let diary = Diary() }

@Suite("The workflow's logger", .timeLimit(.minutes(2)))
struct WorkflowLoggerTests {
    @Test("Each line appears once, however often the run replays", arguments: [false, true])
    func linesAppearOnce(crashes: Bool) async throws {
        let lines = EffectList<String>()
        let node = try await TestNode(
            Diaries(), logger: Logger(label: "test") { _ in Recorder(lines: lines) })
        let diary = node.client.diary("a")
        try await diary.create()
        for event in ["tick", "hour", "hour", "tick", "tick"] {
            try await node.advance(by: .minutes(1))
            if crashes { node.crash() }
            if event == "tick" {
                try await diary.send(1, to: \.ticks)
            } else {
                try await node.advance(by: .hours(1))
            }
        }
        try await node.advance(by: .minutes(1))
        try await diary.steer(.cancel(rollback: true))
        try await node.settle()
        let expected = [
            "start cause", "reserve", "reserved", "received", "begin 0", "begin 1", "begin 2", "end 0",
            "end 1",
            "end 2", "round 0", "counted 0", "round 1", "counted 1", "last", "release",
        ]
        #expect(lines.all.sorted() == expected.sorted())
    }
}
