import Apus
import ApusBase
import ApusClient
import ApusProtocol
import TestSupport

/// Actions over HTTPS and secure WebSockets, which take effect once, as they do over plain text.
struct SecureClients: Feature {
    enum Operation: Codable { case https(Int), webSocket(Int) }

    private var expectedValues: [Int] = []

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([.https(id), .webSocket(id)])
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .https(let id):
            actor.world.usesTLS = true
            defer { actor.world.usesTLS = false }
            if try await actor.call(Self.self, operation) { expectedValues.append(id) }
        case .webSocket(let id):
            guard actor.acceptsActions, !actor.isParked,
                let address = ActorAddress(path: "subject/\(actor.key)")
            else { return }
            var configuration = ClientConfiguration()
            configuration.accessToken = Deployment.operatorToken
            configuration.caFile = try Deployment.certificate.get().file
            // Nodes advertise only plain-text ports, so the client stays on this node, which forwards the
            // request to the owner.
            let ports = actor.deployment.securePorts
            let client = try ApusConnection(
                nodes: ["wss://127.0.0.1:\(ports[id % ports.count])"], configuration: configuration)
            let input = Payload(try Call(Self.self, operation).json)
            var failure: ClientError?
            do { _ = try await client.call(address, "perform", input) } catch { failure = error }
            await client.close()
            try verify(failure == nil, "an action runs over a secure WebSocket", "\(failure as Any)")
            expectedValues.append(id)
        }
    }

    func check(_ actor: TestActor) async throws {
        try verify(
            actor.list(Self.name) == expectedValues, "an action over TLS takes effect once",
            "\(actor.key) has \(actor.list(Self.name)), expected \(expectedValues)")
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        switch operation {
        case .https(let id), .webSocket(let id): turn.append(id, to: name)
        }
    }
}
