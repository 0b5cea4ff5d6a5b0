import ApusExecutor
import ApusRuntime

/// Advances virtual time while the nodes are running or stopped.
struct Time: Feature {
    enum Operation: Codable {
        case advance(seconds: Int)
        case downtime(seconds: Int)
    }

    static var targets: [String] { [ActorKeys.deployment] }
    static var closingOperations: [Operation] { [.advance(seconds: 300)] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let seconds = dice.pick([1, 20, 100, 250])
        return dice.oneIn(6) ? .downtime(seconds: seconds) : .advance(seconds: seconds)
    }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        let deployment = actor.deployment
        switch operation {
        case .advance(let seconds): try await deployment.advance(by: .seconds(seconds))
        case .downtime(let seconds):
            await deployment.crash(deployment.nodes)
            deployment.clock.advance(by: .seconds(seconds))
            try await deployment.start(deployment.nodes)
        }
    }
}
