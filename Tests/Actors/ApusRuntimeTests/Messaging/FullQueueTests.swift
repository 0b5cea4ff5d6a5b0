import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Messages to a full queue")
struct FullQueueTests {
    @Test("W60: a consumer receives a message behind its full queue while memory is short")
    func lackOfMemoryCausesNoDeadlock() async throws {
        try await runLive { workflow, _ in
            _ = try await workflow.next("go", from: \.numbers)
            guard workflow.key.parts == ["a"] else { return try await workflow.sleep("nap", for: .days(99)) }
            try await workflow.turn("send") { turn in
                for number in 0..<20 { turn.send("\(number)", to: \.jobs, of: \Lab.lab, "e") }
                turn.send(1, to: \.numbers, of: \Lab.lab, "e")
            }
        } _: { node in
            try await node.create("e")
            try await node.create()
            for shard in node.host.shards {
                shard.executor.post { shard.liveActors.capacity.setMemoryPressure(isShort: true) }
            }
            try await node.send("lab", "a", "numbers", "1")
            try await node.waitFor("the consumer has continued") {
                try await node.history("lab", "e").contains("nap")
            }
            #expect(try await MessageTests.description(node, "e").contains(#""jobs":20"#))
            return true
        }
    }

    @Test("W60: a run's request is queued even if the backlog is full")
    func requestExceedsBacklog() async throws {
        try await runLive { workflow, _ in
            guard workflow.key.parts == ["a"] else { return try await workflow.sleep("nap", for: .days(99)) }
            for round in 0..<10 {
                try await workflow.turn("fill \(round)") { turn in
                    for _ in 0..<100 { turn.send("x", to: \.asks, of: \Lab.lab, "e") }
                }
            }
            _ = try await workflow.request("ask", "y", to: \.asks, of: \Lab.lab, "e")
        } _: { node in
            node.configure { $0.queueBacklogBytesMax = 0 }
            node.crash()
            try await node.create()
            try await node.waitFor("the request is queued") {
                try await MessageTests.description(node, "e").contains(#""asks":1001"#)
            }
            return true
        }
    }
}
