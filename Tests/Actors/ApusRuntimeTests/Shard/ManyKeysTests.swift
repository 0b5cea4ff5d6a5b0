import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("An actor with several pages of idempotency keys", .timeLimit(.minutes(2)))
struct ManyKeysTests {
    @Test("A13: a duplicate request is detected while the keys are loading, and old keys expire")
    func detectsDuplicateWhileKeysLoad() async throws {
        let node = try HeldHost(idle: .seconds(1))
        func add(_ key: String) async throws -> ActorReply {
            try await node.host.perform(
                ActorRequest(
                    target: node.address, operation: .action("add", input: Payload("1")), identity: .key(key))
            )
        }
        func hibernate() async {
            while await !node.host.status().text.contains(#""actorsAwake":0"#) {
                node.clock.advance(by: .seconds(1))
            }
        }
        for number in 1...400 { _ = try await add("k\(1_000 + number)") }
        for number in [1, 128, 129, 400] {
            await hibernate()
            #expect(try await add("k\(1_000 + number)") == .output(Payload("\(number)")))
        }
        await hibernate()
        node.clock.advance(by: .seconds(25 * 3_600))
        #expect(try await add("new") == .output(Payload("401")))
        await hibernate()
        #expect(try await add("k1400") == .output(Payload("402")))
        #expect(try await add("new") == .output(Payload("401")))
        try await node.host.stop()
    }
}
