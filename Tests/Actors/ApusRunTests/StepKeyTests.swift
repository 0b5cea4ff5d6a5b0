import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

/// Each test simulates a restore by repeating its scenario on a new node with the same identity.
@Suite("Idempotency keys after a restore")
struct StepKeyTests {
    /// A workflow that repeatedly receives an order in a race between two queues, and then runs a charge
    /// step.
    private static let checkout: LabActor.Script = { workflow, log in
        try await workflow.step("open") { log.record("open") }
        try await workflow.loop("orders") { loop in
            _ = try await loop.race(
                "first",
                Branch("order") { try await $0.next("take", from: \.jobs).body },
                Branch("never") { try await $0.next("take", from: \.chores).body })
            let number = loop.uuid()
            try await loop.step("charge") { log.record(number) }
        }
    }

    private func effects(
        input: Int = 0, _ orders: [String], key: String? = nil, requestKey: String? = nil,
        _ way: WorkflowHarness<Lab>.Mode = .live
    ) async throws -> [String] {
        try await WorkflowHarness { Lab($0, Self.checkout) }.run(way) { node -> [String] in
            try await node.create("lab", "a", input: #"{"start":\#(input)}"#)
            for (index, order) in orders.enumerated() {
                let send = ActorRequest.Operation.send(
                    queue: "jobs", body: Payload("\"\(order)\""),
                    options: MessageOptions(deduplicationKey: key))
                _ = try await node.perform("lab", "a", send, as: requestKey.map { .key($0) })
                try await node.waitFor("the charge") {
                    try await node.settledStatus() == "waiting"
                        && node.effects.distinctNames.count == index + 2
                }
            }
            let history = try await node.history("lab", "a")
            #expect(node.effects.entries.allSatisfy { history.contains($0.idempotencyKey) })
            var seen: Set<String> = []
            return node.effects.entries.flatMap { [$0.idempotencyKey, $0.name] }
                .filter { $0 != "open" && seen.insert($0).inserted }
        }.observation
    }

    @Test("W11: the same work keeps its keys and random values, awake, hibernated and after a crash")
    func sameWorkKeepsKeys() async throws {
        let expected = try await effects(["A", "B"])
        #expect(expected.count == 5)
        #expect(try await effects(["A", "B"], .hibernatedAtEveryWait) == expected)
        for records in 1..<12 {
            #expect(try await effects(["A", "B"], .crashedAfter(records: records)) == expected, "\(records)")
        }
    }

    @Test("W11: a message that a client sends again with a new idempotency key gets the same keys")
    func resentMessageKeepsKeys() async throws {
        #expect(try await effects(["A"], requestKey: "one") == effects(["A"], requestKey: "two"))
    }

    @Test("W11: another message or another input gets other keys and random values")
    func differentWorkGetsDifferentKeys() async throws {
        let before = try await effects(["A", "B"])
        let after = try await effects(["A", "C"])
        #expect(before.prefix(3) == after.prefix(3))
        #expect(Set(before.suffix(2)).isDisjoint(with: after))
        #expect(Set(try await effects(input: 1, ["A", "B"])).isDisjoint(with: before))
        let keyed = try await effects(["A"], key: "one")
        #expect(try await effects(["A"], key: "one", .hibernatedAtEveryWait) == keyed)
        #expect(Set(try await effects(["A"], key: "two").suffix(2)).isDisjoint(with: keyed))
    }
}
