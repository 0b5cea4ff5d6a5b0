#if SYSTEM_TIER
import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Foundation
import TestTiers
import Testing

@testable import WorkflowTrials

@Suite("Bursts of messages to slow consumers", .systemTier)
struct MessageBurstTests {
    struct Burst: Codable, Sendable {
        var target: String
        var numbers: Range<Int>
        /// Whether to call an action that queues the number, instead of sending it to the queue.
        var usesCall: Bool
    }

    /// Sends bursts to other stations, and takes a minute for each number that it receives.
    struct Station: DurableActor {
        struct State: DurableState { var received: [Int] = [] }
        struct Queues: Declarations { let numbers: Queue<Int> = Queue(capacity: 2) }
        struct Actions: Declarations {
            let received: Query<[Int]> = .init { $0.state.received }
            let enqueue: Action<Int, NoOutput> = .init { turn, number in turn.send(number, to: \.numbers) }
            let send: Action<Burst, NoOutput> = .init { turn, burst in
                for number in burst.numbers {
                    if burst.usesCall {
                        turn.call(\Stations.station, burst.target) { $0.enqueue(number) }
                    } else {
                        turn.send(number, to: \.numbers, of: \Stations.station, burst.target)
                    }
                }
            }
        }

        let options: ActorOptions = ActorOptions(creation: .explicit)

        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.loop("numbers") { loop in
                let number = try await loop.next("take", from: \.numbers).body
                try await loop.turn("note") { $0.state.received.append(number) }
                try await loop.sleep("work", for: .seconds(61))
            }
        }
    }

    struct Stations: Registry { let station: Station = Station() }

    private struct Scenario {
        static let keys: [String] = ["a", "b", "c", "e"]
        /// The station that is created only after all messages to it have returned.
        static let lateKey: String = "late"

        let nodes: TwoNodes
        var random: SplitMix64
        var bursts: [(sender: String, burst: Burst)] = []

        mutating func pick(_ count: Int) -> Int { Int(random.next() % UInt64(count)) }

        mutating func performRandomOperation() async throws {
            let key = Self.keys[pick(Self.keys.count)]
            switch pick(9) {
            case 0, 1: nodes.move(PartitionID(pick(4)))
            case 2: try await command(.pause(reason: ""), key)
            case 3: try await command(.resume, key)
            case 4: nodes.clock.advance(by: pick(2) == 0 ? .days(1) : .seconds(61))
            default:
                let targets = Self.keys + [Self.lateKey]
                let first = bursts.last?.burst.numbers.upperBound ?? 0
                let burst = Burst(
                    target: targets[pick(targets.count)], numbers: first..<first + 1 + pick(12),
                    usesCall: pick(3) == 0)
                let input = String(decoding: try JSONEncoder().encode(burst), as: UTF8.self)
                _ = try await nodes.call("station", key, "send", input)
                bursts.append((key, burst))
            }
        }

        func command(_ command: Steering.Command, _ key: String) async throws {
            _ = try await nodes.perform("station", key, .steer(Steering(command)))
        }

        func sent(by sender: String, to target: String) -> [Int] {
            bursts.filter { $0.sender == sender && $0.burst.target == target }.flatMap(\.burst.numbers)
        }

        func received(by key: String) async throws -> [Int] {
            let output = try await nodes.call("station", key, "received")
            return try JSONDecoder().decode([Int].self, from: Data(output.utf8))
        }

        func reportedCount(of key: String) async throws -> Int {
            struct Description: Decodable {
                struct Undelivered: Decodable { var count: Int }
                var undelivered: Undelivered?
            }
            guard case .document(let found) = try await nodes.perform("station", key, .describe) else {
                throw Oops("\(key) has no description")
            }
            return try JSONDecoder().decode(Description.self, from: Data(found.bytes)).undelivered?.count ?? 0
        }

        /// Waits until each message is received or reported, and checks what the stations have received.
        func expectArrival(at targets: [String]) async throws {
            let sentCount = bursts.last?.burst.numbers.upperBound ?? 0
            try await nodes.runUntil("sent equals received plus reported", roundsMax: 2_500) {
                // Counting costs more than the stations' work, so let several minutes pass between counts.
                for _ in 0..<8 {
                    nodes.clock.advance(by: .seconds(61))
                    for _ in 0..<3 { await nodes.advanceSimulation() }
                }
                var count = 0
                for key in targets { count += try await received(by: key).count + reportedCount(of: key) }
                return count >= sentCount
            }
            for target in targets {
                let numbers = try await received(by: target)
                for sender in Self.keys {
                    let expected = sent(by: sender, to: target)
                    #expect(numbers.filter(expected.contains) == expected, "from \(sender) to \(target)")
                }
            }
        }
    }

    @Test(
        "W60: each message arrives once and in order, or is reported and arrives when it is resent",
        arguments: 1...UInt64(TestTier.choose(quick: 2, system: 36)))
    func sentEqualsReceivedPlusReported(seed: UInt64) async throws {
        // Half of the seeds page their queues, and half hibernate between messages.
        let nodes = try TwoNodes(
            Stations(), idle: seed % 4 < 2 ? .seconds(1) : .days(999), seed: seed,
            windowBytesMax: seed % 2 == 0 ? 1_000 : nil)
        var scenario = Scenario(nodes: nodes, random: SplitMix64(seed: seed))
        for key in Scenario.keys { _ = try await nodes.perform("station", key, .getOrCreate(input: nil)) }
        for _ in 0..<40 { try await scenario.performRandomOperation() }
        for key in Scenario.keys { try await scenario.command(.resume, key) }
        try await scenario.expectArrival(at: Scenario.keys)

        _ = try await nodes.perform("station", Scenario.lateKey, .getOrCreate(input: nil))
        for key in Scenario.keys {
            let returned = scenario.sent(by: key, to: Scenario.lateKey)
            #expect(try await scenario.reportedCount(of: key) == returned.count)
            try await scenario.command(.resendUndelivered, key)
            nodes.move(PartitionID(scenario.pick(4)))
        }
        try await scenario.expectArrival(at: Scenario.keys + [Scenario.lateKey])
    }

    @Test("W60: actors that fill each other's queues delay neither each other nor their partitions")
    func fullQueuesDelayNothing() async throws {
        // In the system tier, each actor sends more than a queue and an outbox hold together.
        try await runLive { workflow, _ in
            guard workflow.key.parts != ["c"] else { return }
            let other = workflow.key.parts == ["a"] ? "e" : "a"
            for round in 0..<TestTier.choose(quick: 1, system: 6) {
                try await workflow.turn("send \(round)") { turn in
                    for _ in 0..<1_000 { turn.send("job", to: \.jobs, of: \Lab.lab, other) }
                }
            }
            _ = try await workflow.call("neighbor", \Lab.lab, "c") { $0.add(1) }
            try await workflow.turn("own") { $0.send("job", to: \.jobs) }
            _ = try await workflow.next("never", from: \.numbers)
        } _: { node in
            try await node.create()
            let count = TestTier.choose(quick: 1_001, system: 6_001)
            for key in ["a", "e"] {
                try await node.waitFor("\(key) has all messages") {
                    node.clock.advance(by: .milliseconds(50))
                    return try await MessageTests.description(node, key).contains(#""jobs":\#(count)"#)
                }
            }
            return true
        }
    }
}
#endif
