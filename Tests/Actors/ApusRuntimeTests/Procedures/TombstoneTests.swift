import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Testing

@testable import WorkflowTrials

@Suite("Tombstones of destroyed actors")
struct TombstoneTests {
    static let idleScript: LabActor.Script = { workflow, _ in
        _ = try await workflow.next("wait", from: \.jobs)
    }
    private static let session = SessionID(high: 5, low: 6)

    @Test("A13 A2: a retried destroy gets its original reply and does not affect a new actor")
    func retriedDestroyGetsOriginalReply() async throws {
        @Sendable func script(
            _ node: HarnessNode<Lab>, restart: () async throws -> Void
        ) async throws -> [String] {
            var seen: [String] = []
            for identity in [
                RequestIdentity.key("end"), .session(Self.session, sequence: 9, acknowledged: 8),
            ] {
                try await node.create("lab", "a", input: #"{"start":5}"#)
                seen.append("\(try await node.perform("lab", "a", .destroy, as: identity))")
                node.crash()
                seen.append("\(try await node.perform("lab", "a", .destroy, as: identity))")
                seen.append(try await node.errorCode("lab", "a", .describe) ?? "there")
                seen.append(try await node.errorCode("lab", "a", .destroy) ?? "destroyed")
                try await node.create("lab", "a", input: #"{"start":7}"#)
                seen.append("\(try await node.perform("lab", "a", .destroy, as: identity))")
                try await restart()
                seen.append("\(try await node.perform("lab", "a", .destroy, as: identity))")
                seen.append(try await node.call("lab", "a", "count"))
                _ = try await node.perform("lab", "a", .destroy)
            }
            return seen
        }
        let one = [
            "destroyed", "destroyed", "actor.not_found", "actor.not_found", "destroyed", "destroyed", "7",
        ]
        try await inAllModes(expecting: one + one, Self.idleScript) { node in
            try await script(node) { node.crash() }
        }
        try await withoutCrashes(expecting: one + one, Self.idleScript) { node in
            try await script(node) { try await node.restart() }
        }
    }

    @Test(
        "A13: a retried deletion that found no actor does not destroy a newer one",
        arguments: [ActorRequest.Operation.destroy, .delete(CommandCondition())])
    func retriedFailedDeletionSparesNewActor(deletion: ActorRequest.Operation) async throws {
        let round: [String?] =
            Array(repeating: "actor.not_found", count: 4) + ["[]", "actor.not_found", "actor.not_found", "7"]
        try await inAllModes(expecting: round + round, Self.idleScript) { node in
            var seen: [String?] = []
            // The second round begins with the tombstone of the first actor.
            for key in ["first", "second"] {
                for attempt in [key, key + "-other", key] {
                    seen.append(try await node.errorCode("lab", "a", deletion, as: .key(attempt)))
                }
                seen.append(try await node.errorCode("lab", "a", .describe))
                seen.append(try await node.host.list(kind: nil, after: nil, limit: 10)["actors"]?.text)
                try await node.create("lab", "a", input: #"{"start":7}"#)
                seen.append(try await node.errorCode("lab", "a", deletion, as: .key(key)))
                node.crash()
                seen.append(try await node.errorCode("lab", "a", deletion, as: .key(key + "-other")))
                seen.append(try await node.call("lab", "a", "count"))
                _ = try await node.perform("lab", "a", .destroy)
            }
            return seen
        }
    }

    @Test("A13: retrying an action that destroyed its actor does not recreate the actor")
    func retriedActionDoesNotRecreateActor() async throws {
        try await inAllModes(
            expecting: ["4", "null", "4", "null", "4", "null", "null", "7", "actor.not_found"] as [String?],
            Self.idleScript
        ) { node in
            let add = ActorRequest.Operation.action("add", input: Payload("4"))
            let end = ActorRequest.Operation.action("end", input: .null)
            let first = RequestIdentity.session(Self.session, sequence: 1, acknowledged: 0)
            let second = RequestIdentity.session(Self.session, sequence: 2, acknowledged: 0)
            var seen: [ActorReply] = []
            for _ in 0..<3 {
                seen.append(try await node.perform("lab", "a", add, as: first))
                seen.append(try await node.perform("lab", "a", end, as: second))
                node.crash()
            }
            let gone = try await node.errorCode("lab", "a", .describe)
            try await node.create("lab", "a", input: #"{"start":7}"#)
            seen.append(try await node.perform("lab", "a", end, as: second))
            seen.append(try await node.perform("lab", "a", .action("count", input: .null)))
            let outputs = seen.map { reply in
                if case .output(let payload) = reply { payload.text } else { "\(reply)" }
            }
            return outputs + [gone]
        }
    }

    @Test("A13: an asynchronous action that has committed a turn and failed does not run in a new actor")
    func failedActionDoesNotRunInNewActor() async throws {
        try await withoutCrashes(
            expecting: ["user.unlucky", "user.unlucky", "0"] as [String?], Self.idleScript
        ) {
            node in
            let slow = ActorRequest.Operation.action("slow", input: Payload("13"))
            #expect(try await node.errorCode("lab", "a", slow, as: .key("slow")) == "user.unlucky")
            _ = try await node.perform("lab", "a", .destroy)
            let afterDestruction = try await node.errorCode("lab", "a", slow, as: .key("slow"))
            try await node.create()
            let inNewActor = try await node.errorCode("lab", "a", slow, as: .key("slow"))
            return [afterDestruction, inNewActor, try await node.call("lab", "a", "count")]
        }
    }

    @Test("A13: a retried creation or waiting request of a destroyed actor gets actor.destroyed")
    func retriedCreationReportsDestruction() async throws {
        let gone: [String?] = Array(repeating: "actor.destroyed", count: 4)
        try await inAllModes(expecting: gone + [nil], Self.idleScript) { node in
            let ask = ActorRequest.Operation.request(
                queue: "asks", body: Payload(#""x""#), timeoutMillis: 0)
            _ = try await node.perform("lab", "a", .create(input: nil), as: .key("made"))
            _ = try await node.perform("lab", "a", ask, as: .key("asked"))
            _ = try await node.perform("lab", "a", .destroy)
            var seen: [String?] = []
            for _ in 0..<2 {
                seen.append(try await node.errorCode("lab", "a", .create(input: nil), as: .key("made")))
                seen.append(try await node.errorCode("lab", "a", ask, as: .key("asked")))
                node.crash()
            }
            return seen + [try await node.errorCode("lab", "a", .create(input: nil), as: .key("new"))]
        }
    }

    @Test("A13 A2: a tombstone exists only if needed, is never listed, and expires after 24 hours")
    func tombstoneExpiresAfterOneDay() async throws {
        try await withoutCrashes(expecting: "actor.not_found" as String?, Self.idleScript) { node in
            let address = ActorAddress(kind: try ActorKind("lab"), key: try ActorKey(["a"]))
            func isStored() -> Bool {
                let partition = node.store.identity.ring.partition(of: address)
                return node.store.actor(at: address, in: partition) != nil
            }
            func rest() async throws {
                for _ in 0..<20 { await node.host.waitUntilReady() }
            }
            // Bypass the harness, which would give these requests a session identity.
            _ = try await node.host.perform(ActorRequest(target: address, operation: .create(input: nil)))
            _ = try await node.host.perform(ActorRequest(target: address, operation: .destroy))
            try await rest()
            #expect(!isStored())
            try await node.create()
            _ = try await node.perform("lab", "a", .destroy, as: .key("end"))
            try await rest()
            #expect(isStored())
            let list = try await node.host.list(kind: nil, after: nil, limit: 10)
            #expect(list["actors"]?.text == "[]" && list["more"]?.boolean == false)
            node.clock.advance(by: .seconds(23 * 3_600))
            try await rest()
            #expect(isStored())
            node.crash()
            node.clock.advance(by: .seconds(2 * 3_600))
            try await node.waitFor("forgotten") {
                await node.host.waitUntilReady()
                return !isStored()
            }
            return try await node.errorCode("lab", "a", .destroy, as: .key("end"))
        }
    }
}
