extension Raft {
    /// Timeouts, in ticks, and size limits.
    package struct Settings: Hashable, Sendable {
        /// The election timeout. A follower campaigns after one to two timeouts without a leader. A leader
        /// steps down after one timeout without a quorum.
        package var electionTicks = 10
        /// The interval between the leader's heartbeats.
        package var heartbeatTicks = 1
        /// The longest time for which a slow disk may delay a write (D48). Syncs of one second delay it by up
        /// to 80 ticks, because it may wait for the previous transaction, and each transaction syncs twice.
        static let writeTicksMax: Int = 120

        package var commandBytesMax = 1 << 20
        /// The maximum total size of uncommitted entries. Further proposals are rejected.
        package var uncommittedBytesMax = 8 << 20
        /// The maximum size of the entries in one append. A larger entry is sent alone.
        package var appendBytesMax = 256 << 10
        /// The maximum number of unacknowledged appends per follower.
        package var appendsInFlightMax = 64

        /// The maximum size of a snapshot that is created or received.
        package var snapshotBytesMax = 256 << 20
        package var snapshotChunkBytes = 256 << 10
        /// Compaction is requested once this many bytes of entries have been applied since the last snapshot.
        package var compactionBytes = 4 << 20
        /// The number of compacted entries to retain, so that slightly lagging followers need no snapshot.
        package var retainedEntries = 1024

        /// The maximum number of messages that wait for a disk write. Further messages are dropped.
        package var heldMessagesMax = 4096

        package init() {}
    }
}
