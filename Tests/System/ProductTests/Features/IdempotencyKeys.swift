import Apus
import NIOHTTP1

/// Repeated and reused idempotency keys. A retry has no second effect. A different request that reuses a key
/// fails with status 422 and has no effect.
struct IdempotencyKeys: Feature {
    enum Route: String, Codable, CaseIterable {
        case action, asyncAction, queue
        /// The same request as `action`, from a caller with another token name.
        case otherCaller
    }

    enum Operation: Codable {
        /// Sends `value` through `route` with the idempotency key `keys[key]`.
        case request(key: Int, route: Route, value: Int)
    }

    /// The idempotency keys. The last two are equal as Swift strings, but have different bytes.
    static let keys = ["order-7", "caf\u{E9}", "cafe\u{301}"]

    /// The body and route of the first request sent with each idempotency key.
    private var firstRequestByKey: [Int: String] = [:]
    private var expectedValues: [Int] = []

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let route: Route = dice.oneIn(2) ? .action : dice.pick(Route.allCases)
        return .request(key: dice.number(0...2), route: route, value: dice.oneIn(4) ? 2 : 1)
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        guard case .request(let key, let route, let value) = operation, actor.acceptsActions,
            route != .queue || !actor.hasEnded
        else { return }
        let call = try Call(Self.self, .request(key: key, route: .action, value: value)).json
        let (path, body) =
            switch route {
            case .action, .otherCaller: ("actions/perform", call)
            case .asyncAction: ("actions/performAsync", call)
            case .queue: ("queues/texts", #"{"body":"\#(value)"}"#)
            }
        var token = Deployment.operatorToken
        if route == .otherCaller {
            // Recreate the token for each request, to check that a caller is identified by the token's name.
            _ = try await actor.world.send(.DELETE, "/access/shop")
            token = try await actor.world.createToken(#"{"may":["call"],"name":"shop"}"#).secret
        }
        let response = try await actor.world.send(
            .POST, "\(actor.path)/\(path)", body, idempotencyKey: Self.keys[key], token: token)
        guard let first = firstRequestByKey[key] else {
            try verify(response.isSuccess, "a request under a new key is performed", "\(response)")
            firstRequestByKey[key] = body + route.rawValue
            if route != .queue { expectedValues.append(10 * key + value) }
            return
        }
        if first == body + route.rawValue {
            try verify(response.isSuccess, "a retry gets the recorded response", "\(response)")
        } else {
            try verify(response.status == 422, "another request under a known key gets 422", "\(response)")
        }
    }

    func check(_ actor: TestActor) async throws {
        try verify(
            actor.list(Self.name) == expectedValues, "each idempotency key has one effect",
            "\(actor.key) has \(actor.list(Self.name)), expected \(expectedValues)")
    }

    /// Clears the expected values when the actor is destroyed. Its idempotency keys remain in effect.
    mutating func handle(_ event: ActorEvent, _ actor: TestActor) {
        if event == .destroyed { expectedValues = [] }
    }

    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        expectedValues = backup.expectedValues
        if scope == .deployment { firstRequestByKey = backup.firstRequestByKey }
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        if case .request(let key, _, let value) = operation { turn.append(10 * key + value, to: name) }
    }
}
