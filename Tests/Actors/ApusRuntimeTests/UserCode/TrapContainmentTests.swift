#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Foundation
import Logging
import RogueActors
import Synchronization
import TestTiers
import Testing

@testable import WorkflowTrials

/// A faulty actor affects only itself: other actors on its shard continue if it traps or blocks.
@Suite("User code that traps or blocks", .systemTier, .serialized)
struct TrapContainmentTests {
    struct Rogues: Registry {
        let rogue: Rogue
        let lab: LabActor
        init() { self.init(Rogue.BugFix()) }
        init(_ bugFix: Rogue.BugFix) {
            rogue = Rogue(bugFix: bugFix)
            lab = LabActor(log: EffectLog()) { _, _ in }
        }
    }

    final class Node: Sendable {
        let bugFix = Rogue.BugFix()
        let host: ActorHost
        let faultyActor: ActorAddress
        let healthyActor: ActorAddress

        init(_ bug: Rogue.Bug) throws {
            let registry = Rogues(bugFix)
            Rogue.running.withLock { $0 = registry.rogue }
            var logger = Logger(label: "rogue")
            logger.logLevel = ProcessInfo.processInfo.environment["APUS_LOG"] == nil ? .critical : .debug
            if ProcessInfo.processInfo.environment["APUS_LOG"] == nil {
                logger.handler = SwiftLogNoOpLogHandler()
            }
            host = ActorHost(
                kinds: try RegistryReader.kinds(of: registry), store: MemoryStore(),
                settings: HostSettings(shards: 1), logger: logger
            ) { _ in }
            faultyActor = ActorAddress(kind: try ActorKind("rogue"), key: try ActorKey(["r"]))
            healthyActor = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["c"]))
        }

        func send(
            _ address: ActorAddress, _ operation: ActorRequest.Operation
        ) async -> Result<ActorReply, ActorError> {
            do throws(ActorError) {
                return .success(try await host.perform(ActorRequest(target: address, operation: operation)))
            } catch { return .failure(error) }
        }

        /// Returns the faulty actor's status, and checks that the shard's other actor still responds.
        func status() async throws -> String {
            #expect(try await send(healthyActor, .action("add", input: Payload("1"))).get() != .output(.null))
            guard case .success(.document(let text)) = await send(faultyActor, .describe) else {
                return "absent"
            }
            struct Reported: Decodable {
                struct Run: Decodable { var status: String }
                var run: Run
            }
            return try JSONDecoder().decode(Reported.self, from: Data(text.bytes)).run.status
        }

        func waitForStatus(_ wanted: Set<String>) async throws -> String {
            let clock = ContinuousClock()
            let end = clock.now + .seconds(20)
            while clock.now < end {
                let status = try await status()
                if wanted.contains(status) { return status }
                try await Task.sleep(for: .milliseconds(5))
            }
            return try await status()
        }
    }

    static let places: [Entrance] = TestTier.choose(quick: [.action], system: Entrance.allCases)
    static let faultCases = places.flatMap { place in
        Misdeed.survived.map { Rogue.Bug(place: place, deed: $0) }
    }

    @Test("A fault at any entry point affects only the faulting actor", arguments: faultCases)
    func faultAffectsOnlyFaultingActor(_ bug: Rogue.Bug) async throws {
        let node = try Node(bug)
        let input = Payload(Array(try JSONEncoder().encode(bug)))
        let created = await node.send(node.faultyActor, .create(input: input))
        if bug.place == .onCreate {
            #expect(throws: ActorError.self) { try created.get() }
            _ = await node.send(node.faultyActor, .create(input: input))
            _ = await node.send(node.faultyActor, .create(input: input))
            let last = await node.send(node.faultyActor, .create(input: input))
            #expect(throws: ActorError.self) { try last.get() }
            #expect(try await node.status() == "absent")
            node.bugFix.isDone.store(true, ordering: .relaxed)
            return node.host.abandon()
        }
        _ = try created.get()
        switch bug.place {
        case .action, .query, .asyncAction, .asyncActionTurn, .onDestroy, .decodedMessage:
            // Send just enough requests to cause a quarantine: one hang or three traps. A further destroy
            // request would succeed and delete the actor.
            for _ in 0..<(bug.deed.isHold ? 1 : 3) { _ = await node.send(node.faultyActor, request(bug)) }
        case .onWake:
            _ = try await node.send(node.faultyActor, .action("act", input: Payload("1"))).get()
            // Call the actor until it has hibernated once, after which `onWake` fails.
            while case .success = await node.send(node.faultyActor, .action("act", input: Payload("1"))) {
                try await Task.sleep(for: .milliseconds(100))
            }
        default: _ = try await node.send(node.faultyActor, .send(queue: "goes", body: Payload("1"))).get()
        }
        // A hung step or asynchronous action times out normally, without a quarantine.
        let ends: Set<String> =
            bug.deed.isHold && [.effect, .effectGroup].contains(bug.place)
            ? ["failed"]
            : bug.deed.isHold && bug.place == .rollback
                ? ["rollingBack"]
                : bug.deed.isHold && bug.place == .asyncAction ? ["waiting"] : ["quarantined"]
        #expect(ends.contains(try await node.waitForStatus(ends)), "\(bug)")
        node.bugFix.isDone.store(true, ordering: .relaxed)
        node.host.abandon()
    }

    private func request(_ bug: Rogue.Bug) -> ActorRequest.Operation {
        switch bug.place {
        case .action: .action("act", input: Payload("1"))
        case .query: .action("look", input: .null)
        case .onDestroy: .destroy
        case .decodedMessage: .send(queue: "values", body: Payload("\"\(bug.deed.rawValue)\""))
        default: .action("work", input: Payload("1"))
        }
    }
}
#endif
