import ApusBase
import ApusProtocol

@testable import ApusExecutor
@testable import ApusRuntime

extension SteppedNode {
    /// Makes a series of slow turns begin directly after each management command, as on a busy actor.
    func followCommandsWithSlowTurns() {
        afterSubmit = { node, request in
            guard case .steer = request.operation else { return }
            SlowTurns(shard: node.host.shard(of: request.target).0, address: request.target).begin(count: 4)
        }
    }
}

/// Occupies an actor with turns that last several rounds, during which the shard continues.
private struct SlowTurns: Sendable {
    let shard: Shard
    let address: ActorAddress

    func begin(count: Int) {
        guard count > 0 else { return }
        shard.executor.post {
            guard let actor = shard.partition(of: address)?.actors[address], actor.isAwake, !actor.isInTurn
            else { return }
            actor.beginTurnWithoutThread(.action("slow"))
            end(actor, afterRounds: 3, remaining: count - 1)
        }
    }

    private func end(_ actor: LiveActor, afterRounds rounds: Int, remaining: Int) {
        shard.executor.postToNextRound {
            if rounds > 0 {
                end(actor, afterRounds: rounds - 1, remaining: remaining)
            } else {
                actor.endTurnWithoutThread { begin(count: remaining) }
            }
        }
    }
}
