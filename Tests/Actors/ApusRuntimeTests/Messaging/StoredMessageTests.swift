import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import ApusWorkflowCore
import TestSupport
import Testing

@testable import WorkflowTrials

@Suite("Stored messages without a client retry")
struct StoredMessageTests {
    @Test("W13 W31: a stored message wakes its waiting run after a crash at any record")
    func storedMessageWakesRun() async throws {
        var isSeen = false
        for records in 1..<12 {
            let store = MemoryStore(crashAfter: records)
            let first = try Self.host(store)
            let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
            first.submit(ActorRequest(target: address, operation: .getOrCreate(input: nil))) { _ in }
            try await waitUntil("a crash or a stored status", every: nil) {
                store.isCrashed || Self.status(address, in: store)?.count ?? 0 > 0
            }
            await first.settle()
            // Submit once without waiting or retrying, so that only the stored message can wake the run
            // later.
            first.submit(
                ActorRequest(target: address, operation: .action("post", input: Payload(#""now""#)))
            ) { _ in }
            await first.settle()
            first.abandon()
            let left = store.reopened()
            let partition = store.identity.ring.partition(of: address)
            guard let actor = left.actor(at: address, in: partition),
                !left.items(of: actor.id, in: partition, space: .message).isEmpty
            else { continue }
            isSeen = true
            let second = try Self.host(left)
            try await waitUntil("the stored result", every: nil) {
                let run = left.actor(at: address, in: partition)?.run
                return try run.map(RunRecord.decode)?.status == .completed
            }
            second.abandon()
        }
        #expect(isSeen, "no process has ended between the message and the run that takes it")
    }

    private static func host(_ store: MemoryStore) throws -> ActorHost {
        let kinds = try RegistryReader.kinds(
            of: Lab(EffectLog()) { workflow, _ in _ = try await workflow.next("wait", from: \.jobs) })
        let settings = HostSettings(shards: 1, idleOverride: .seconds(1_000_000_000))
        return ActorHost(
            kinds: kinds, store: store, clock: ManualClock(), settings: settings, logger: quietLogger()
        ) { _ in }
    }

    private static func status(_ address: ActorAddress, in store: MemoryStore) -> [UInt8]? {
        store.actor(at: address, in: store.identity.ring.partition(of: address))?.run
    }
}
