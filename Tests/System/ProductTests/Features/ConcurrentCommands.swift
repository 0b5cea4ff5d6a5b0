import ApusProtocol
import NIOHTTP1

/// A conditional deletion that races with another operator's command. Exactly one of them takes effect.
/// The feature also gives commands to a `Kiosk`.
struct ConcurrentCommands: Feature {
    enum Operation: Codable {
        case keep, restart, park
        case kiosk(KioskLedger.Operation)
    }

    private var kiosk: KioskLedger = KioskLedger()

    static var targets: [String] { [ActorKeys.deployment] }
    static var closingOperations: [Operation] {
        ([.order(remainder: 0)] + KioskLedger.closingOperations).map(Operation.kiosk)
    }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        dice.oneIn(3) ? dice.pick([.keep, .restart, .park]) : .kiosk(dice.pick(KioskLedger.operations))
    }

    func check(_ actor: TestActor) async throws { try await kiosk.check(in: actor.world) }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        let world = actor.world
        if case .kiosk(let step) = operation {
            try await kiosk.perform(step, in: world)
            return
        }
        let path = "/v2/actors/ticket/contested"
        _ = try await world.send(.PUT, path)
        try await actor.deployment.settle()
        let run = try await world.get(path).body["run"]?["id"]?.string
        let condition = Payload.object(["ifRun": run, "ifMatch": "status=completed"]).text
        // Either request may win, so bypass `World.send`, which expects the same responses as in the
        // reference run.
        let ports = actor.deployment.ports
        async let deletion = Self.post("delete", condition, port: ports[0])
        let other = try await Self.post("\(operation)", "", port: ports[ports.count - 1])
        let deleted = try await deletion
        let exists = try await world.get(path).isSuccess
        try verify(
            deleted.didChange != other.didChange && exists == other.didChange,
            "a deletion never overtakes an acknowledged command", "\(deleted) and \(other)")
        _ = try await Self.post("delete", #"{"includeKept":true}"#, port: ports[0])
    }

    private static func post(_ command: String, _ body: String, port: Int) async throws -> Response {
        let wire = WireExchange(port: port)
        let key = "Idempotency-Key: \(UInt64.random(in: 0...UInt64.max))"
        for _ in 0..<500 {
            let reply = try await wire.send("POST ticket/contested/" + command, body, headers: [key])
            if reply.status != 503 { return Response(status: reply.status, body: try JSONValue(reply.body)) }
            try await Task.sleep(for: .milliseconds(20))
        }
        throw Violation("the deployment is available", command)
    }
}
