import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestSupport
import Testing

@testable import WorkflowTrials

/// If the state store fails temporarily or lacks recent records, work must be delayed but still produce the
/// same result.
@Suite("A state store that is temporarily unreadable or behind", .timeLimit(.minutes(5)))
struct UnreadableStoreTests {
    private static let create = ActorRequest.Operation.getOrCreate(input: nil)

    /// Returns a workflow in which actor "a" calls actor "e" and ends after the response.
    private static func caller(isAsync: Bool) -> LabActor.Script {
        { workflow, _ in
            guard workflow.key.parts == ["a"] else { return }
            if isAsync {
                try await workflow.call("call", \Lab.lab, "e") { $0.gather([]) }
            } else {
                try await workflow.call("call", \Lab.lab, "e") { $0.add(1) }
            }
        }
    }

    /// Advances the clock until `count` responses have arrived, and returns them.
    private func advance(_ node: HeldHost, until count: Int) async -> [String] {
        for _ in 0..<1_000 where node.arrivals.all.count < count {
            node.clock.advance(by: .seconds(1))
            await node.settle()
        }
        return node.arrivals.all
    }

    private func storedItemCount(_ space: ItemSpace, _ node: HeldHost) throws -> Int {
        let partition = node.store.identity.ring.partition(of: node.address)
        let actor = try #require(node.store.base.actor(at: node.address, in: partition))
        return node.store.base.items(of: actor.id, in: partition, space: space).count
    }

    @Test("A stored call is repeated")
    func aStoredCallIsRepeated() async throws {
        let node = try HeldHost(Self.caller(isAsync: true))
        node.store.failReads(of: .actor(try HeldHost.address("e")))
        try node.submit("create", Self.create)
        try node.submit("run", .awaitRun)
        #expect(await eventually { node.store.failedReadCount > 0 })
        await node.settle()
        node.store.failReads(of: nil)
        #expect(await advance(node, until: 2).last == "run: null")
    }

    @Test("Calls to a released actor are read again")
    func callsToAReleasedActorAreReadAgain() async throws {
        let node = try HeldHost(Self.caller(isAsync: false))
        try node.submit("create", Self.create, key: "e")
        try node.submit("park", .steer(Steering(.park(reason: ""))), key: "e")
        _ = await node.arrivals(2)
        try node.submit("create", Self.create)
        try node.submit("run", .awaitRun)
        let partition = node.store.identity.ring.partition(of: try HeldHost.address("e"))
        #expect(
            await eventually { !node.store.base.items(of: .partition, in: partition, space: .call).isEmpty })
        await node.settle()
        node.store.failReads(of: .items(.call))
        try node.submit("release", .steer(Steering(.release)), key: "e")
        #expect(await eventually { node.store.failedReadCount > 0 })
        node.store.failReads(of: nil)
        #expect(await advance(node, until: 5).last == "run: null")
    }

    @Test("An actor without a workflow does not count as ended")
    func anActorWithoutAWorkflowDoesNotCountAsEnded() async throws {
        let node = try HeldHost()
        try node.submit("create", Self.create)
        try node.submit("run", .awaitRun)
        _ = await node.arrivals(2)
        let send = ActorRequest.Operation.send(queue: "numbers", body: Payload("1"))
        node.store.failReads(of: .items(.history))
        try node.submit("send", send)
        #expect(await node.arrivals(3).last == "send: node.overloaded")
        node.store.failReads(of: nil)
        try node.submit("send", send)
        _ = await node.arrivals(4)
        #expect(try storedItemCount(.message, node) == 1)
    }

    @Test("Undelivered messages are not overwritten")
    func undeliveredMessagesAreNotOverwritten() async throws {
        let node = try HeldHost(idle: .seconds(1)) { workflow, _ in try await workflow.step("work") {} }
        let post = ActorRequest.Operation.action("post", input: Payload(#""late""#))
        try node.submit("create", Self.create)
        try node.submit("run", .awaitRun)
        _ = await node.arrivals(2)
        try node.submit("post", post)
        _ = await node.arrivals(3)
        node.clock.advance(by: .seconds(5))
        await node.settle()
        node.store.failReads(of: .items(.undelivered))
        try node.submit("post", post)
        _ = await node.arrivals(4)
        node.store.failReads(of: nil)
        try node.submit("post", post)
        _ = await node.arrivals(5)
        #expect(try [storedItemCount(.undelivered, node), storedItemCount(.message, node)] == [2, 1])
    }

    @Test("An image waits for the latest command")
    func anImageWaitsForTheLatestCommand() async throws {
        let node = try HeldHost()
        try node.submit("create", Self.create)
        try node.submit("park", .steer(Steering(.park(reason: ""))))
        _ = await node.arrivals(2)
        try node.submit("count", .action("count", input: .null))
        _ = await node.arrivals(3)
        node.store.holdApplied()
        try node.submit("keep", .steer(Steering(.keep)))
        _ = await node.arrivals(4)
        try node.submit("image", .steer(Steering(.readImage(piece: 0))))
        await node.settle()
        #expect(node.arrivals.all.count == 4)
        node.store.releaseApplied()
        #expect(await node.arrivals(5).last?.hasPrefix(#"image: {"changed":false"#) == true)
    }
}
