import Apus
import ApusProtocol
import ApusRuntime
import Foundation
import Testing

@testable import WorkflowTrials

/// Tests values that cannot be encoded as JSON, or that are nested too deeply to decode.
@Suite("Values that cannot be stored")
struct ValueTests {
    struct Program: Registry { let till = Till() }

    /// A value with a chosen nesting depth.
    indirect enum Nest: Codable, Sendable {
        case end
        case more(Nest)
        init(_ levels: Int) { self = (0..<levels).reduce(.end) { nest, _ in .more(nest) } }
    }

    struct Till: DurableActor {
        struct State: DurableState {
            var total: Decimal = 0
            var nest: [Nest] = []
        }
        struct Queues: Declarations {
            let amounts = Queue<Decimal>()
            let runs = Queue<Int>()
        }
        struct Events: Declarations { let changed = Event<Decimal>() }
        struct Actions: Declarations {
            let setDecimal = Action<NoInput, NoOutput> { turn, _ in turn.state.total = .nan }
            let tellDecimal = Action<NoInput, Decimal> { _, _ in .nan }
            let tellDouble = Action<NoInput, Double> { _, _ in .nan }
            let sendDecimal = Action<NoInput, NoOutput> { turn, _ in turn.send(Decimal.nan, to: \.amounts) }
            let broadcastDecimal = Action<NoInput, NoOutput> { turn, _ in turn.broadcast(\.changed, .nan) }
            let setNest = Action<Int, NoOutput> { (turn, levels) -> Void in turn.state.nest = [Nest(levels)] }
            let tellNest = Action<Int, Nest> { _, levels in Nest(levels) }
        }
        func run(_ workflow: inout Workflow<Self>) async throws {
            while true {
                let levels = try await workflow.next("run", from: \.runs).body
                _ = try await workflow.step("work", retry: .never) { levels == 0 ? Decimal.nan : 1 }
                return
            }
        }
    }

    @Test(
        "A14: a turn that produces a value without a JSON form fails and changes nothing",
        arguments: ["setDecimal", "tellDecimal", "tellDouble", "sendDecimal", "broadcastDecimal"])
    func unencodableValueFailsTurn(action: String) async throws {
        let (seen, _) = try await WorkflowHarness { _ in Program() }.run { node in
            try await node.create("till", "a")
            let refusal = try await node.errorCode("till", "a", .action(action, input: .null))
            let found = try await node.describe("till", "a")
            let list = try await node.host.list(kind: nil, after: nil, limit: 10)
            _ = try JSONScanner.validate(list.bytes.span)
            return [refusal ?? "accepted", found.state]
        }
        #expect(seen == ["internal.internal_error", #"{"nest":[],"total":0}"#])
    }

    @Test("A14: a step fails if its result cannot be encoded as JSON")
    func unencodableResultFailsStep() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Program() }.run { node in
            try await node.create("till", "a")
            try await node.send("till", "a", "runs", "0")
            try await node.waitFor("the end") { try await node.describe("till", "a").status == "failed" }
            _ = try JSONScanner.validate(Array(try await node.history("till", "a").utf8).span)
            return try await node.describe("till", "a").status
        }
        #expect(seen == "failed")
    }

    @Test(
        "A15: an excessively nested value is rejected with message.too_deep at any depth",
        arguments: ["setNest", "tellNest"])
    func deepValueIsRejected(action: String) async throws {
        let (seen, _) = try await WorkflowHarness { _ in Program() }.run { node in
            var seen: [String] = []
            // Each level adds an object. The innermost value is `{"end":{}}`.
            for levels in [27, 40, 100, 600] {
                do {
                    _ = try await node.call("till", "a", action, "\(levels)")
                    seen.append("fine")
                } catch let error as ActorError { seen.append("\(error.group).\(error.code)") }
                let found = try await node.describe("till", "a")
                _ = try JSONScanner.validate(Array(found.state.utf8).span)
            }
            return seen
        }
        #expect(seen == ["fine", "message.too_deep", "message.too_deep", "message.too_deep"])
    }

    @Test("A20: invalid JSON from an earlier release is shown as a string, and can be deleted")
    func invalidStoredJSONIsShownAsString() async throws {
        let (seen, _, _) = try await WorkflowHarness { _ in Program() }.run(.live) { node in
            try await node.create("till", "a")
            try await node.restart()
            node.store.overwriteStates(with: Array(#"{"nest":[],"total":NaN}"#.utf8))
            var seen = [try await node.describe("till", "a").state]
            let list = try await node.host.list(kind: nil, after: nil, limit: 10)
            _ = try JSONScanner.validate(list.bytes.span)
            seen.append(
                try await node.errorCode("till", "a", .action("setDecimal", input: .null)) ?? "accepted")
            seen.append(try await node.errorCode("till", "a", .destroy) ?? "destroyed")
            seen.append(try await node.errorCode("till", "a", .describe) ?? "there")
            return seen
        }
        #expect(
            seen == [
                #""{\"nest\":[],\"total\":NaN}""#, "actor.state_unreadable", "destroyed", "actor.not_found",
            ])
    }
}
