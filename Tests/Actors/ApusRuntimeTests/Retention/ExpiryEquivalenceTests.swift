import Apus
import ApusBase
import ApusProtocol
import TestTiers
import Testing

@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

@Suite("Expiry without regard to hibernation and sweeps")
struct ExpiryEquivalenceTests {
    private enum Mode { case awake, hibernating, sweepsDelayed }

    private enum Event {
        case request(ActorRequest.Operation)
        case wait(Duration)
    }

    private static func randomEvent(_ number: Int, using random: inout SplitMix64) -> Event {
        func pick<Value>(_ values: Value...) -> Value {
            values[Int.random(in: values.indices, using: &random)]
        }
        let body = Payload("\(number)")
        switch Int.random(in: 0..<20, using: &random) {
        case 0..<5:
            let options = MessageOptions(
                delayMillis: pick(0, 0, 0, 80) * 3_600_000, deduplicationKey: pick("k", "k", nil))
            return .request(.send(queue: pick("jobs", "jobs", "brief"), body: body, options: options))
        case 5: return .request(pick(.send(queue: "jobs", body: Payload("-1")), .destroy))
        case 6..<9: return .request(.action(pick("note", "post", "post", "remind"), input: body))
        case 9..<12:
            let command: Steering.Command = pick(
                .pause(reason: ""), .resume, .resume, .keep, .unkeep, .unkeep, .recover, .restart(),
                .cancel(rollback: true), .purge(queue: "jobs:failed"), .redeliver(queue: "jobs"))
            return .request(.steer(Steering(command, by: "ada")))
        default: return .wait(.hours(pick(1, 2, 23, 23, 25, 48, 71, 73, 750)) + .seconds(1))
        }
    }

    /// Returns the response to each event, and the actor's deliveries, queues and expiry after it.
    private func observe(_ script: [Event], at path: String, _ mode: Mode) throws -> [String] {
        let node: SteppedNode = try .lockers(staysAwake: mode == .awake)
        var observations: [String] = []
        for event in script {
            if mode == .sweepsDelayed { try pauseSweeps(of: node, until: .max) }
            var response: String = ""
            switch event {
            case .wait(let duration): try node.run(for: duration)
            case .request(let operation): response = try respond(to: operation, at: path, node)
            }
            // Destruction is a turn, so it needs the sweep. Allow it only when the description demands it.
            if mode == .sweepsDelayed, try isOverdue(path, node) { try pauseSweeps(of: node, until: 0) }
            observations.append("\(event): \(response) \(try facts(of: path, node))")
        }
        return observations
    }

    private func pauseSweeps(of node: SteppedNode, until time: UInt64) throws {
        for shard in node.host.shards {
            shard.executor.post { shard.partitions.walks.pause(until: time, on: shard) }
        }
        try node.run()
    }

    private func isOverdue(_ path: String, _ node: SteppedNode) throws -> Bool {
        guard try node.exists(path), let time = try node.describe(path)["expiresAt"]?.string else {
            return false
        }
        return try #require(Instant(time)) <= Instant(micros: node.clock.reading().wall.rawValue)
    }

    /// Omits message numbers, which depend on the number of records.
    private func respond(
        to operation: ActorRequest.Operation, at path: String, _ node: SteppedNode
    ) throws -> String {
        do {
            guard case .output(let output) = try node.perform(operation, on: path) else { return "accepted" }
            return String(decoding: (output["changed"] ?? output).bytes, as: UTF8.self)
        } catch let error as ActorError {
            return error.code
        }
    }

    private func facts(of path: String, _ node: SteppedNode) throws -> [String] {
        guard try node.exists(path) else { return [] }
        let actor: Payload = try node.describe(path)
        let members: [Payload?] = ["state", "queues", "expiresAt", "expiryPreventedBy"].map { actor[$0] }
        return (members + [actor["run"]?["status"]]).map { String(decoding: $0?.bytes ?? [], as: UTF8.self) }
    }

    @Test(
        "A210: responses, deliveries and expiry times are equal awake, hibernating and with late sweeps",
        arguments: 0..<TestTier.choose(quick: 3, system: 45))
    func modesAreEquivalent(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        let script: [Event] = (1...50).map { Self.randomEvent($0, using: &random) }
        let path: String = ["locker/a", "locker/loop", "locker/pair"][seed % 3]
        let expected: [String] = try observe(script, at: path, .awake)
        for mode in [Mode.hibernating, .sweepsDelayed] {
            let actual: [String] = try observe(script, at: path, mode)
            guard let index = script.indices.first(where: { actual[$0] != expected[$0] }) else { continue }
            let context: String = expected[...index].suffix(4).joined(separator: "\n")
            Issue.record("event \(index) differs; awake:\n\(context)\n\(mode):\n\(actual[index])")
        }
    }
}
