import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol

/// Interrupts the actions that are suspended in `ActionContext.wait`, so that a long poll does not delay a
/// graceful stop or a handover (A214).
struct WaitInterruption: ActorProcedure {
    let actor: LiveActor

    /// The actions for which a stop would otherwise wait. A started stream is ended in another way.
    private var actions: [RunningAction] { parts.actions.runningActions + parts.streaming.unstartedActions }

    var hasBusyAction: Bool { actions.contains { !$0.isWaiting } }

    /// Fails the waiting requests of clients with a retryable error, if the node is stopping. Stored calls
    /// and firings keep waiting until the host stops, and continue after its next start.
    func failRequestsIfStopping() {
        guard shard.gracefulStop.interruptsWaits, actor.lifecycle.isActive else { return }
        for action in actions where action.isWaiting && action.requests[0].request.hostKey == nil {
            owner(of: action).fail(action, .stopping, actor)
        }
    }

    /// Gives each waiting request without an identity an idempotency key, and stores its turns under that
    /// key, so that the partition's next owner can continue it.
    func forwardRequests() {
        for action in actions where action.isWaiting {
            guard let key = action.forwardingKey, let turns = action.progress.unstoredTurns else { continue }
            let operations = turns.map {
                parts.actions.recordedTurns.add($0.turn, named: $0.name, to: .key(key))
            }
            if !operations.isEmpty { actor.record(operations) {} }
            owner(of: action).fail(action, .moved(as: key), actor)
        }
    }

    private func owner(of action: RunningAction) -> any ActionOwner {
        action.stream == nil ? parts.actions : parts.streaming
    }
}

extension ActorHost {
    /// Begins a graceful stop by responding to the clients whose actions wait for a condition. Call it before
    /// waiting for the gateway's requests.
    package func interruptWaits() {
        // Every shard must expect the errors first, because an action can await an action of another shard.
        for shard in shards { shard.executor.post { shard.gracefulStop.interruptsWaits = true } }
        for shard in shards { shard.executor.post { shard.gracefulStop.interruptWaits(of: shard) } }
    }
}
