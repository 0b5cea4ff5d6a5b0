import Synchronization
import TestSupport

@testable import ApusExecutor
@testable import ApusRuntime

extension ActorHost {
    /// Waits until the host has processed its queued work, by letting each shard run 20 rounds. On a busy
    /// machine, the watchdog may detach a slow thread from its shard. Counting then restarts once no thread
    /// is detached.
    func settle() async {
        var rounds = 0
        await eventually {
            await waitUntilReady()
            rounds =
                shards.allSatisfy { $0.executor.detachedThreads.withLock { $0.isEmpty } } ? rounds + 1 : 0
            return rounds == 20
        }
    }
}
