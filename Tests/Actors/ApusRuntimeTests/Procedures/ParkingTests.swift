import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import ApusStorage
import Testing

@testable import WorkflowTrials

/// A version of `Banking` whose account actor cannot decode the state that `Account` stores.
private struct OtherBanking: Registry {
    let account = OtherAccount()
    let teller = Teller()
}

private struct OtherAccount: DurableActor {
    struct State: DurableState { var balance = "none" }
    struct Queues: Declarations { let deposits = Queue<Int>(capacity: 3) }
    struct Actions: Declarations {
        let balance = Query<String> { $0.state.balance }
        let withdraw = Action<Int, Int> { _, amount in amount }
        let deposit = Action<Int, Int> { _, amount in amount }
    }
}

@Suite("Parked actors")
struct ParkingTests {
    /// Returns a key in the same partition as account "a".
    private static func colocatedKey(in ring: HashRing) throws -> String {
        let home = ring.partition(of: try MovingNode.address("a", kind: "account"))
        for number in 0..<1_000
        where ring.partition(of: try MovingNode.address("n\(number)", kind: "account")) == home {
            return "n\(number)"
        }
        throw ConditionNotMet()
    }

    /// Sends account "a" a withdrawal and more deposits than its queue can hold. Then waits for a later
    /// deposit to reach another account in the same partition.
    private static func pay(_ node: HarnessNode<Banking>, _ neighbour: String) async throws {
        for _ in 0..<5 {
            _ = try await node.call("account", "b", "transfer", #"{"to":"a","amount":10}"#)
        }
        try await node.send("teller", "t", "orders", #"{"from":"a","to":"c","amount":7,"isSent":false}"#)
        _ = try await node.call("account", "b", "transfer", #"{"to":"\#(neighbour)","amount":1}"#)
        try await node.waitFor("what follows in the stream arrives") {
            node.clock.advance(by: .milliseconds(50))
            return try await node.call("account", neighbour, "balance") == "1"
        }
    }

    private static func settle(_ node: HarnessNode<Banking>) async throws -> [String] {
        try await node.waitFor("everything is done") {
            node.clock.advance(by: .milliseconds(50))
            let served = try await node.call("teller", "t", "served")
            let balance = try await node.call("account", "a", "balance")
            return served == "1" && balance == "143"
        }
        return [
            try await node.call("account", "a", "balance"), try await node.call("account", "c", "balance"),
        ]
    }

    @Test("W60: messages and calls to a parked actor wait without blocking other actors")
    func messagesToParkedActorWait() async throws {
        let (seen, _) = try await WorkflowHarness<Banking> { _ in Banking() }.run { node in
            let neighbour = try Self.colocatedKey(in: node.store.identity.ring)
            for key in ["a", "b"] { _ = try await node.call("account", key, "open", "100") }
            var seen = [
                try await node.manage("account", "a", .park(reason: "an audit")),
                try await node.manage("account", "a", .park(reason: "another")),
            ]
            seen.append(try await node.errorCode("account", "a", .action("balance", input: .null)) ?? "")
            seen.append(
                try await node.errorCode("account", "a", .send(queue: "deposits", body: Payload("1"))) ?? "")
            try await Self.pay(node, neighbour)
            node.crash()
            let parked = try await node.describe("account", "a")
            seen += [parked.status, parked.reason, parked.state, try await node.queuedCount("account", "a")]
            seen.append(try await node.manage("account", "a", .release))
            seen += try await Self.settle(node)
            return seen + [try await node.manage("account", "a", .release)]
        }
        #expect(
            seen == [
                "done", "nothing to do", "actor.parked", "actor.parked", "parked",
                "parked by ada: an audit", #"{"balance":100}"#, "5", "done", "143", "7", "nothing to do",
            ])
    }

    @Test("An actor with undecodable state is parked until compatible code is deployed")
    func undecodableStateParksActor() async throws {
        let seen = try await WorkflowHarness<Banking> { _ in Banking() }.run(.hibernatedAtEveryWait) { node in
            let neighbour = try Self.colocatedKey(in: node.store.identity.ring)
            for key in ["a", "b", neighbour] { _ = try await node.call("account", key, "open", "100") }
            // Deploy code that cannot decode the existing accounts, and create one account in the new format.
            try node.deploy(OtherBanking())
            _ = try await node.perform("account", "later", .getOrCreate(input: nil))
            var seen = [try await node.errorCode("account", "a", .action("balance", input: .null)) ?? ""]
            try await node.send("teller", "t", "orders", #"{"from":"a","to":"new","amount":7,"isSent":true}"#)
            try await node.send("teller", "u", "orders", #"{"from":"x","to":"a","amount":9,"isSent":true}"#)
            try await node.waitFor("the deposit is there") {
                node.clock.advance(by: .milliseconds(50))
                return try await node.queuedCount("account", "a") == "1"
            }
            let parked = try await node.describe("account", "a")
            seen += [parked.status, parked.state, try await node.manage("account", "a", .release)]
            let history = try await node.history("account", "a")
            seen.append("\(history.contains("entries"))")
            _ = try await node.perform("account", "b", .destroy)
            seen.append(try await node.errorCode("account", "b", .describe) ?? "")
            try node.deploy(Banking())
            // The pending work wakes the actor without a client request.
            try await node.waitFor("the deposit and the withdrawal are done") {
                node.clock.advance(by: .milliseconds(50))
                return try await node.describe("account", "a").state == #"{"balance":102}"#
            }
            return seen
        }.observation
        #expect(
            seen == [
                "actor.state_unreadable", "parked", #"{"balance":100}"#, "actor.state_unreadable", "true",
                "actor.not_found",
            ])
    }

    @Test("W13 W81: a quarantined actor rejects requests until it is recovered")
    func quarantinedActorRejectsRequests() async throws {
        let (seen, effects, _) = try await WorkflowHarness {
            Lab($0) { workflow, log in
                try await workflow.step("work") { log.record("work") }
                let job = try await workflow.next("wait", from: \.jobs).body
                try await workflow.turn("note") { $0.state.notes = [job] }
            }
        }.run(.live) { node in
            try await node.create()
            _ = try await node.settledStatus()
            await node.host.quarantine(try MovingNode.address("a"), "turn \"add\" trapped")
            var seen = [try await node.errorCode("lab", "a", .action("add", input: Payload("1"))) ?? ""]
            try await node.restart()
            let parked = try await node.describe("lab", "a")
            seen += [parked.status, parked.reason, "\(parked.isAwake)"]
            seen.append(try await node.manage("lab", "a", .recover))
            try await node.send("lab", "a", "jobs", #""go""#)
            seen += [try await node.settledStatus(), try await node.notes()]
            return seen
        }
        #expect(
            seen == [
                "actor.quarantined", "quarantined", "turn \"add\" trapped", "false", "done", "completed",
                #"["go"]"#,
            ])
        #expect(effects.map(\.name) == ["work"])
    }

    @Test("A parked actor can be destroyed, and a waiting call then reaches its successor")
    func parkedActorCanBeDestroyed() async throws {
        let (seen, _) = try await WorkflowHarness<Banking> { _ in Banking() }.run { node in
            _ = try await node.call("account", "a", "open", "100")
            _ = try await node.manage("account", "a", .park(reason: ""))
            try await node.send("teller", "t", "orders", #"{"from":"b","to":"a","amount":0,"isSent":false}"#)
            _ = try await node.perform("account", "a", .destroy)
            try await node.waitFor("the call is answered") {
                node.clock.advance(by: .milliseconds(50))
                return try await node.call("teller", "t", "served") == "1"
            }
            return try await node.call("account", "a", "balance")
        }
        #expect(seen == "0")
    }

    @Test("W81: parking and release survive failovers", arguments: [1, 2, 3] as [UInt64])
    func parkingSurvivesFailover(seed: UInt64) async throws {
        let nodes = try TwoNodes(Banking(), idle: .seconds(1), seed: seed)
        let partition = nodes.base.identity.ring.partition(of: try MovingNode.address("a", kind: "account"))
        func steer(_ command: Steering.Command) async throws -> Bool? {
            let reply = try await nodes.perform("account", "a", .steer(Steering(command)))
            return if case .output(let output) = reply { SteeringOutcome(output)?.changed } else { nil }
        }
        for key in ["a", "b"] { _ = try await nodes.call("account", key, "open", "100") }
        #expect(try await steer(.park(reason: "")) == true)
        for round in 0..<4 {
            _ = try await nodes.call("account", "b", "transfer", #"{"to":"a","amount":10}"#)
            nodes.move(partition)
            await #expect(throws: ActorError.self, "round \(round)") {
                _ = try await nodes.call("account", "a", "balance")
            }
        }
        #expect(try await steer(.release) == true)
        nodes.move(partition)
        try await nodes.runUntil("all deposits have come") {
            try await nodes.call("account", "a", "balance") == "140"
        }
    }
}
