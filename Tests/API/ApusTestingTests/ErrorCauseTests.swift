import Apus
import ApusClient
import ApusTesting
import Testing

private struct Declined: Error, Codable, Equatable { var cents: Int }
private struct Expired: Error, Codable { var cents: Int }

private enum Route: String, CaseIterable, Codable {
    case attempt, branch, race, deadline, child, compensatedChild
}

private enum Origin: String, CaseIterable, Codable { case step, turn, code }

/// Throws an error through a list of routes.
private struct Relay: DurableActor {
    struct Input: Codable, Sendable {
        var routes: [Route]
        var origin: Origin
        var isRejection: Bool
    }
    struct Queues: Declarations { let asks = CompletableQueue<Input, Int>() }

    static let rejection = ActorError("sold_out", "no seat is left", metadata: ["flight": "a-17"])
    let sightings: EffectList<String>

    func run(_ workflow: inout Workflow<Self>) async throws {
        guard let input = try workflow.input else {
            try await workflow.consume("asks", from: \.asks) { scope, ask in
                try await Self.fail(ask.body, &scope)
            }
        }
        guard workflow.key.parts[0] == "top" else {
            try await Self.fail(input, &workflow)
            return
        }
        do {
            try await Self.fail(input, &workflow)
        } catch  where !(error is RunClosed) {
            let isRight =
                error.cause(as: Expired.self) == nil
                && error.cause(as: Declined.self) == (input.isRejection ? nil : Declined(cents: 12))
                && error.cause(as: ActorError.self) == (input.isRejection ? Self.rejection : nil)
            sightings.add(isRight ? "right" : "\(input): \(error)")
            try await workflow.sleep("pause", for: .hours(1))
            throw error
        }
    }

    private static func fail(_ input: Input, _ workflow: inout Workflow<Self>) async throws {
        let error: any Error = input.isRejection ? rejection : Declined(cents: 12)
        let rest = Input(
            routes: Array(input.routes.dropFirst()), origin: input.origin, isRejection: input.isRejection)
        switch (input.routes.first, input.origin) {
        case (nil, .step): try await workflow.step("charge", retry: .never) { () -> Void in throw error }
        case (nil, .turn): try await workflow.turn("charge") { _ -> Void in throw error }
        case (nil, .code): throw error
        case (.attempt, _): try await workflow.attempt("attempt") { try await fail(rest, &$0) }.get()
        case (.branch, _):
            try await workflow.forEach("each", over: [1]) { branch, _ in try await fail(rest, &branch) }
        case (.race, _): _ = try await workflow.race("race", Branch("only") { try await fail(rest, &$0) })
        case (.deadline, _):
            try await workflow.withDeadline("deadline", in: .days(9)) { try await fail(rest, &$0) }
        case (.compensatedChild, _):
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
            } rollback: { _, _ in
            }
            fallthrough
        case (.child, _):
            let key = workflow.uuid()
            try await workflow.start("start", \Relays.relay, key, input: rest)
            try await workflow.awaitRun("end", \Relays.relay, key)
        }
    }
}

private struct Relays: Registry { var relay = Relay(sightings: EffectList()) }

@Suite("The original error", .timeLimit(.minutes(3)))
struct ErrorCauseTests {
    /// Every pair of routes, with the origins and the kinds of errors in turn.
    private static var inputs: [Relay.Input] {
        let pairs = Route.allCases.flatMap { outer in Route.allCases.map { [outer, $0] } }
        let lists: [[Route]] = [[], [], []] + Route.allCases.map { [$0] } + pairs
        return lists.enumerated().map { index, routes in
            Relay.Input(routes: routes, origin: Origin.allCases[index % 3], isRejection: index % 4 == 0)
        }
    }

    @Test("cause(as:) returns the original error through every route, in a replay and to a client")
    func causeSurvivesEveryRoute() async throws {
        let sightings = EffectList<String>()
        let node = try await TestNode(Relays(relay: Relay(sightings: sightings)), timeout: .seconds(60))
        for (index, input) in Self.inputs.enumerated() {
            try await node.client.relay("top", "\(index)").create(input)
        }
        try await node.settle()
        node.crash()
        try await node.advance(by: .hours(1))
        node.crash()
        #expect(sightings.all.count >= 2 * Self.inputs.count)
        #expect(Set(sightings.all) == ["right"])
        for (index, input) in Self.inputs.enumerated() {
            let failure = try await #require(throws: RunFailure.self) {
                try await node.client.relay("top", "\(index)").awaitRun()
            }
            #expect((failure.cause(as: Declined.self) == nil) == input.isRejection, "\(input)")
        }
    }

    @Test("A sender receives an ActorError through every route, and no other error")
    func senderReceivesRejection() async throws {
        let node = try await TestNode(Relays(), timeout: .seconds(60))
        let routes: [[Route]] = [[], [.attempt], [.branch], [.race, .deadline], [.deadline, .branch]]
        for (index, routes) in (routes + [[.branch, .child]]).enumerated() {
            for isRejection in [true, false] {
                let input = Relay.Input(
                    routes: routes, origin: Origin.allCases[index % 2], isRejection: isRejection)
                let error = try await #require(throws: ActorError.self) {
                    try await node.client.relay("desk").request(input, to: \.asks)
                }
                #expect(error == (isRejection ? Relay.rejection : .internalError), "\(input)")
            }
        }
    }
}
