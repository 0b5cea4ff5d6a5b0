import Synchronization

/// Drives a store without threads (`StoreConfiguration.isStepped`). All work and callbacks run inside these
/// calls on the caller's thread, so execution is deterministic.
///
/// Do not call these methods from a store callback.
extension PartitionStore {
    /// Performs the journal thread's next unit of work: a group commit, a read, or idle maintenance.
    /// - Returns: whether there was any work.
    package func stepJournal() -> Bool {
        requireStepped()
        guard case .worked = journalWriter.step() else { return false }
        return true
    }

    /// Performs the applier thread's next unit of work.
    /// - Parameter isRound: Whether to apply all committed records, instead of only those that are needed
    ///   immediately.
    /// - Returns: Whether there was any work.
    package func stepApplier(isRound: Bool) -> Bool {
        requireStepped()
        guard case .worked = applier.step(isRound ? .all : .none, isRound: isRound) else { return false }
        return true
    }

    /// Simulates a process crash: releases all files and the directory lock without committing or invoking
    /// callbacks. Writes in the operating system's cache survive.
    package func abandon() {
        requireStepped()
        lifecycle.withLock { $0.isClosed = true }
        snapshots.queue.abandon()
        snapshots.incoming.abandon()
        journalWriter.abandon()
        applier.storeSet.shutDown()
        lock.release()
    }

    private func requireStepped() {
        // Stepping would race with the store's own threads.
        precondition(isStepped, "the store runs its own threads and cannot be stepped")
    }
}
