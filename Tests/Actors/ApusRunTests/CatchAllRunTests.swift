import Apus
import ApusProtocol
import Synchronization
import Testing

@testable import WorkflowTrials

/// Tests workflows whose retry loop catches every error, including the error that suspends a run.
@Suite("Runs that catch every error")
struct CatchAllRunTests {
    @Test("A run that catches every error does not spin or block unloading, and survives a restart")
    func catchAllLoopDoesNotSpin() async throws {
        let rounds = Atomic<Int>(0)
        let script: LabActor.Script = { workflow, _ in
            try await workflow.loop("for-ever") { loop in
                while true {
                    rounds.add(1, ordering: .relaxed)
                    do {
                        let job = try await loop.next("job", from: \.jobs)
                        try await loop.turn("note") { $0.state.notes.append(job.body) }
                        return
                    } catch { try? await loop.sleep("pause", for: .seconds(1)) }
                }
            }
        }
        for way in [false, true] {
            _ = try await runLive(script) { node in
                try await node.create()
                _ = try await node.perform("lab", "a", .send(queue: "jobs", body: Payload("\"one\"")))
                if way { try await node.restart() } else { node.crash() }
                _ = try await node.perform("lab", "a", .send(queue: "jobs", body: Payload("\"two\"")))
                while try await node.notes() != #"["one","two"]"# {
                    try await Task.sleep(for: .milliseconds(1))
                }
                return true
            }
        }
        #expect(rounds.load(ordering: .relaxed) < 1_000)
    }
}
