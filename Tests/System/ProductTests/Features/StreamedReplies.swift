import Apus
import ApusCLI
import Foundation
import NIOHTTP1

/// Tests streaming actions, `onRequest` and queries with input. Each turn must receive the caller's identity
/// and take effect once, even if the client retries after a crash.
struct StreamedReplies: Feature {
    enum Operation: Codable {
        case appendOverHTTP(Int)
        case appendInStream(Int)
        case count(above: Int)
    }

    private var expectedValues: [Int] = []

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([.appendOverHTTP(id), .appendInStream(id), .count(above: id / 2)])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard actor.acceptsActions else { return }
        let call = try Call(Self.self, operation).json
        switch operation {
        case .appendOverHTTP(let id):
            let response = try await actor.world.send(.POST, "/v2\(actor.path)/request/perform", call)
            expectedValues.append(id)
            let found = response.body.array?.compactMap(\.integer)
            try verify(
                found == expectedValues || response.isSuccess && found == nil, "onRequest reads its own turn",
                "\(response), expected \(expectedValues)")
        case .appendInStream(let id):
            let wire = WireExchange(port: actor.deployment.ports[id % actor.deployment.ports.count])
            let key = "Idempotency-Key: \(UUID())"
            expectedValues.append(id)
            let events =
                ":\n\n" + expectedValues.map { "data: \($0)\n\n" }.joined() + "event: end\ndata: null\n\n"
            let route: String = "POST subject/\(actor.key)/actions/performAndList"
            let text = try await wire.send(route, call, headers: [key]).text
            try verify(text == events, "a stream reads its own turn", "\(text), expected \(expectedValues)")
            let retry = try await wire.send(route, call, headers: [key]).text
            try verify(retry.contains("action_interrupted"), "a stream with a turn never starts again", retry)
        case .count(let limit):
            let response = try await actor.post("actions/countAbove", "\(limit)")
            let count = expectedValues.count { $0 > limit }
            try verify(response.body["output"]?.integer == count, "a query receives its input", "\(response)")
        }
    }

    func check(_ actor: TestActor) async throws {
        try verify(
            actor.list(Self.name) == expectedValues, "the turn of a streamed reply takes effect once",
            "\(actor.key) has \(actor.list(Self.name)), expected \(expectedValues)")
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        switch operation {
        case .appendOverHTTP(let id), .appendInStream(let id):
            guard turn.caller?.name == "operator" else {
                throw ActorError("anonymous", "the caller is missing")
            }
            turn.append(id, to: name)
        case .count: break
        }
    }
}
