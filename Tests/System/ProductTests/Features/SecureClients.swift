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
            let client = try Client(
                Program.self, nodes: ["wss://127.0.0.1:\(ports[id % ports.count])"],
                configuration: configuration)
            let input = Payload(try Call(Self.self, operation).json)
            var failure: ClientError?
            let model = await LiveState<Subject>()
            let subject = client.subject(actor.key)
            let following = Task { await model.follow(subject) }
            do { _ = try await client.connection.call(address, "perform", input) } catch { failure = error }
            client.connection.suspend()
            client.connection.resume()
            let isCurrent = await eventually(
                within: failure == nil ? .seconds(60) : .zero, every: .milliseconds(5)
            ) {
                await model.state?.lists[Self.name]?.last == id
            }
            await client.close()
            await following.value
            try verify(failure == nil, "an action runs over a secure WebSocket", "\(failure as Any)")
            try verify(isCurrent, "a live model is current after a reconnection", actor.key)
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
